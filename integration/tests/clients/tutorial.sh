# The commands of docs/start/tutorial.md. The proxy gets its certificates from Debian's pebble, and the sites outlast the loss of a node.
source "$(dirname "$0")/prelude.sh"
need openssl restic
source "$HERE/s3.sh"
source "$HERE/packages.sh"
source "$HERE/sites-ca.sh"
proxy_state() { netctl route ls; netctl certificate ls; }

cat >test.yaml <<END
services:
$STAND_INS
  db: {image: "web:1", stop_signal: KILL, command: "sh -c 'test -e /data/row || hostname >/data/row; exec sleep 1d'"}
END

mkdir store
serve_s3 8350

# The reader's values, which are the first block. `sites-ca.sh` has set ACME.
N1=n1 N2=n2 N3=n3 PACKAGE=$(echo v1/*) REPOSITORY=s3:http://$ca:8350/backups CREDENTIALS=keys PASSWORD_FILE=password
export DOMAIN=example.test COMPOSE_FILE=$HERE/../../../examples/https/compose.yaml:test.yaml
awk '/^```$/ { file = "" } file { print >file } /^```sh$/ { file = "block" ++count }' "$HERE/../../../docs/start/tutorial.md"
prints 'block1 block2 block3 block4 block5 block6 block7' echo block*
netctl() {
    [[ ${*:1:2} != 'proxy create' ]] || set -- "$@" --acme-root pebble-ca.pem
    "$PROGRAMS/netctl" "$@"
}
address() { ip -n "$LAB-$1" -4 -o address show dev eth0 | awk -F '[ /]+' 'NR == 1 { print $4 }'; }
switch_off() {
    stop "$1"
    "$PROGRAMS/netd-lab" fault --name "$LAB" --from "$1" down >/dev/null
}
switch_on() {
    "$PROGRAMS/netd-lab" fault --name "$LAB" clear >/dev/null
    daemon start "$1"
    eventually prints 'Ready Ready Ready' sorted docker node ls --format '{{.Status}}'
}
# Both sites answer through a node, with the certificate of the beginning.
serves() {
    local THROUGH
    THROUGH=$(address "$1")
    answers blog
    answers docs
    eventually prints "$before" certificate
}

for node in n1 n2 n3; do stop $node; done
source block2 >&2
netctl image load web.tar >/dev/null
source block3 >&2
eventually prints docs curl -L http://docs.example.test/
before=$(certificate)
eventually inside sites_db test -s /data/row
row=$(inside sites_db cat /data/row)
source block4 >&2
[[ $(running sites_db '{{.Node}}') != "$node" ]]
source block5 >&2
source block6 >&2
prints "$row" cat $(find . -path '*/volumes/rehearsal/_data/row') /dev/null
stop_s3

switch_off n3
eventually prints down netctl node inspect n3 --format '{{.State}}'
source block7 >&2
for node in n1 n2; do serves $node; done
switch_on n3
# n1 has created the cluster, and is the node at which the CA has checked the names.
switch_off n1
for node in n2 n3; do serves $node; done
switch_on n1
