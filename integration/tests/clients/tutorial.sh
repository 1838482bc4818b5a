# examples/https gets its certificates from Debian's pebble, and keeps them through a drain.
source "$(dirname "$0")/prelude.sh"
need openssl
install_once from_debian pebble usr/bin/pebble usr/bin/pebble-challtestsrv

ca=$(outside_address)
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -addext "subjectAltName=IP:$ca" \
    -keyout pebble.key -out pebble.pem 2>/dev/null
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "pebble.pem",
    "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
# They end with the lab's namespaces.
outside "$TOOLS/usr/bin/pebble-challtestsrv" -defaultIPv4 "$NODE" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' &>dns.log &
outside env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 "$TOOLS/usr/bin/pebble" -config pebble.json -dnsserver 127.0.0.1:8053 &>pebble.log &
eventually outside curl -fsS --noproxy '*' --cacert pebble.pem "https://$ca:15000/roots/0" -o root.pem

netctl image load traefik.tar >/dev/null
cat >test.yaml <<END
services:
  proxy:
    environment:
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_CASERVER: https://$ca:14000/dir
      TRAEFIK_GLOBAL_CHECKNEWVERSION: "false"
      LEGO_CA_CERTIFICATES: /pebble.pem
    volumes: ["$PWD/pebble.pem:/pebble.pem:ro"]
    deploy: {update_config: {monitor: 100ms}}
  blog: {image: "web:1", stop_signal: KILL, command: "sh -c 'echo blog >index.html; exec httpd -f'"}
  docs: {image: "web:1", stop_signal: KILL, command: "sh -c 'echo docs >index.html; exec httpd -f'"}
END
DOMAIN=example.test netctl stack deploy sites -c "$HERE/../../../examples/https/compose.yaml" -c test.yaml >&2

site() {
    outside curl -fsSL --noproxy '*' --max-time 5 --cacert root.pem --connect-to "::$NODE:" "http://$1.example.test/"
}
certificate() {
    outside openssl s_client -connect "$NODE:443" -servername blog.example.test </dev/null 2>/dev/null | openssl x509 -noout -serial
}
eventually prints blog site blog
eventually prints docs site docs
before=$(certificate) node=$(running sites_proxy '{{.Node}}')
netctl node update --availability drain "$node" >&2
eventually prints blog site blog
eventually prints docs site docs
prints "$before" certificate
[[ $(running sites_proxy '{{.Node}}') != "$node" ]]
