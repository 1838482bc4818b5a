# Runs in two labs, which share only the files of an S3 server: a cluster that is backed up, and then new machines.
source "$(dirname "$0")/prelude.sh"
need restic
source "$HERE/s3.sh"

address=$(outside_address)
repository=s3:http://$address:8340/backups
echo sesame >password
serve_s3 8340
eventually outside curl -sS --noproxy '*' "http://$address:8340/"

if netctl node ls &>/dev/null; then
    netctl node update --label-add disk=fast n2 >/dev/null
    cat >compose.yaml <<END
services:
  db:
    image: web:1
    volumes: ["data:/data"]
    secrets: [password]
    deploy: {placement: {constraints: [node.labels.disk == fast]}}
  reader: {image: "web:1", volumes: ["data:/data:ro"], deploy: {mode: global}}
secrets: {password: {file: password}}
volumes: {data: }
END
    netctl secret create password password >/dev/null
    netctl secret create keys keys >/dev/null
    netctl backup enable --repository "$repository" --password-secret password --credentials-secret keys >&2
    netctl stack deploy shop >&2
    inside shop_db sh -c 'echo row >/data/rows'
    netctl backup enable --schedule '*/5 * * * * *' >&2
    eventually prints '*shop_data' netctl backup ls --format '{{.Name}}' shop_data
    netctl backup enable --schedule @yearly >&2
    netctl backup now >&2
else
    refuses 'password does not open' netctl cluster restore --from "$repository" --password-file keys --credentials-file keys
    netctl cluster restore --from "$repository" --password-file password --credentials-file keys >&2
    refuses 'shop_data*waits for a node' netctl backup status
    refuses 'awaits its restore' netctl backup disable
    refuses 'awaits its restore' netctl backup enable --repository "$PWD/other" --credentials-secret ''
    for node in n2 n3; do
        on $node swarm join --token "$(docker swarm join-token -q worker)" "$NODE:2377" >/dev/null
    done
    eventually prints 'row sesame' sorted inside shop_db cat /data/rows /run/secrets/password
    eventually prints 'n1 n2 n3' sorted netctl node ls --format '{{.Name}}'
    netctl backup now >&2
fi
refuses '' grep -l 'sesame\|swordfish' n?*.log
stop_s3
