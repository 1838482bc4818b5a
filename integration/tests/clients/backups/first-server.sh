# Runs in two labs of one node, which share only the directory `store`: a usual Compose file is backed up, and then returns.
source "$(dirname "$0")/../prelude.sh"
need restic buildah

store=$(realpath store)
rows() { inside shop_db cat /data/rows /built; }
if netctl node ls &>/dev/null; then
    mkdir -p "$store/shop/db"
    tar -xOf web.tar layer.tar >"$store/shop/db/root.tar"
    printf 'FROM scratch\nADD root.tar /\nCOPY Dockerfile /built\nCMD ["sleep", "1d"]\n' >"$store/shop/db/Dockerfile"
    cat >"$store/shop/compose.yaml" <<END
services:
  db: {build: db, restart: always, stop_signal: KILL, volumes: ["./data:/data"]}
END
    netctl stack deploy shop -c "$store/shop/compose.yaml" >&2
    inside shop_db sh -c 'echo row >/data/rows'
    netctl token create pipeline --role admin >/dev/null
    echo sesame | netctl secret create password - >/dev/null
    netctl backup enable --repository "$store/repository" --password-secret password >&2
else
    rm -r "$store/shop"
    prints '*no API token is restored*(pipeline)*' sh -c "echo sesame | $PROGRAMS/netctl --socket n1.sock cluster restore --from $store/repository --password-file - 2>&1"
    eventually prints 'row*FROM scratch*' rows
    runs shop_db 1
    prints '' netctl token ls -q
    netctl backup now >&2
fi
