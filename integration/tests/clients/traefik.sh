# examples/traefik gets its certificates from Debian's pebble, and keeps them through a drain.
source "$(dirname "$0")/prelude.sh"
source "$HERE/sites-ca.sh"
proxy_state() { netctl stack logs sites proxy; }

cat >test.yaml <<END
services:
  proxy:
    environment:
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_CASERVER: $ACME
      # The search for an RSA key of 4,096 bits can take long on a busy machine.
      TRAEFIK_CERTIFICATESRESOLVERS_ACME_ACME_KEYTYPE: EC256
      TRAEFIK_GLOBAL_CHECKNEWVERSION: "false"
      LEGO_CA_CERTIFICATES: /pebble-ca.pem
    volumes: ["$PWD/pebble-ca.pem:/pebble-ca.pem:ro"]
    deploy: {update_config: {monitor: 100ms}}
$STAND_INS
END
export DOMAIN=example.test COMPOSE_FILE=$HERE/../../../examples/traefik/compose.yaml:test.yaml

netctl image load traefik.tar >/dev/null
netctl stack deploy sites >&2
answers blog
answers docs
before=$(certificate)
node=$(running sites_proxy '{{.Node}}')
netctl node update --availability drain "$node" >&2
answers blog
prints "$before" certificate
[[ $(running sites_proxy '{{.Node}}') != "$node" ]]
