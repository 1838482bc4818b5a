# The commands of docs/start/tutorial.md. examples/https gets its certificates from Debian's pebble, and keeps them through a drain.
source "$(dirname "$0")/prelude.sh"
need openssl restic
source "$HERE/s3.sh"
source "$HERE/packages.sh"
TOOLS=$TOOLS/pebble
install_once from_debian pebble usr/bin/pebble usr/bin/pebble-challtestsrv

ca=$(outside_address)
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -addext "subjectAltName=IP:$ca" \
    -keyout pebble.key -out pebble.pem 2>/dev/null
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "pebble.pem",
    "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
# They end with the lab's namespaces.
outside "$TOOLS/usr/bin/pebble-challtestsrv" -defaultIPv4 "$NODE" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' &>dns.log &
# With several threads, pebble before 2.10.2 can deadlock when a client polls an order while it is signed. Traefik would not ask again.
outside env GOMAXPROCS=1 PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 "$TOOLS/usr/bin/pebble" -config pebble.json \
    -dnsserver 127.0.0.1:8053 &>pebble.log &
eventually outside curl -fsS --noproxy '*' --cacert pebble.pem "https://$ca:15000/roots/0" -o root.pem

cat >test.yaml <<END
services:
  proxy:
    environment:
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_CASERVER: https://$ca:14000/dir
      # The search for an RSA key of 4,096 bits can take long on a busy machine.
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_KEYTYPE: EC256
      TRAEFIK_GLOBAL_CHECKNEWVERSION: "false"
      LEGO_CA_CERTIFICATES: /pebble.pem
    volumes: ["$PWD/pebble.pem:/pebble.pem:ro"]
    deploy: {update_config: {monitor: 100ms}}
  blog: {image: "web:1", stop_signal: KILL, command: "sh -c 'echo blog >index.html; exec httpd -f'"}
  docs: {image: "web:1", stop_signal: KILL, command: "sh -c 'echo docs >index.html; exec httpd -f'"}
END

mkdir store
serve_s3 8350

# The reader's values, which are the first block.
N1=n1 N2=n2 N3=n3 PACKAGE=$(echo v1/*) REPOSITORY=s3:http://$ca:8350/backups CREDENTIALS=keys PASSWORD_FILE=password
export DOMAIN=example.test COMPOSE_FILE=$HERE/../../../examples/https/compose.yaml:test.yaml
awk '/^```$/ { file = "" } file { print >file } /^```sh$/ { file = "block" ++count }' "$HERE/../../../docs/start/tutorial.md"
prints 'block1 block2 block3 block4 block5 block6' echo block*
netctl() { "$PROGRAMS/netctl" "$@"; }
# A later `--retry` replaces that of the tutorial, which suits an idle machine.
curl() {
    outside curl -sS --noproxy '*' --cacert root.pem --connect-to "::$NODE:" "$@" --retry "$((PATIENCE / 2))" 2>curl.log && return
    fail "curl $*: $(tail -n 6 curl.log; tail -n 15 pebble.log; netctl stack logs sites proxy 2>&1 | tail -n 10)"
}
certificate() {
    outside openssl s_client -connect "$NODE:443" -servername blog.example.test </dev/null 2>/dev/null | openssl x509 -noout -serial
}

for node in n1 n2 n3; do stop $node; done
source block2 >&2
for image in traefik web; do netctl image load $image.tar >/dev/null; done
source block3 >&2
eventually prints docs curl -L http://docs.example.test/
before=$(certificate)
source block4 >&2
prints "$before" certificate
[[ $(running sites_proxy '{{.Node}}') != "$node" ]]
source block5 >&2
source block6 >&2
grep -qr blog.example.test $(find . -path '*/volumes/rehearsal/_data') /dev/null
stop_s3
