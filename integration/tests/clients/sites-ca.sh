# Starts Debian's pebble beside the client, for the sites of the examples. It has the directory $ACME, which `pebble-ca.pem` verifies,
# and finds all names at n1. `curl` trusts its certificates, and dials the address $THROUGH, or else n1.
need openssl
unpacked pebble

ca=$(outside_address)
ACME=https://$ca:14000/dir
new_certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "$@" 2>/dev/null; }
# rustls takes no CA's certificate as a server's.
new_certificate -subj /CN=pebble-ca -keyout pebble-ca.key -out pebble-ca.pem
new_certificate -subj /CN=pebble -keyout pebble.key -out pebble.pem -CA pebble-ca.pem -CAkey pebble-ca.key \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$ca"
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "pebble.pem",
    "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
# They end with the lab's namespaces.
outside "$TOOLS/usr/bin/pebble-challtestsrv" -defaultIPv4 "$NODE" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' &>dns.log &
# With several threads, pebble before 2.10.2 can deadlock when a client polls an order while it is signed.
outside env GOMAXPROCS=1 PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 "$TOOLS/usr/bin/pebble" -config pebble.json \
    -dnsserver 127.0.0.1:8053 &>pebble.log &
eventually outside curl -fsS --noproxy '*' --cacert pebble-ca.pem "https://$ca:15000/roots/0" -o root.pem

# A later `--retry` replaces that of the manual, which suits an idle machine. The script defines `proxy_state`, for a failure.
curl() {
    outside curl -sS --noproxy '*' --cacert root.pem --connect-to "::${THROUGH:-$NODE}:" --max-time 10 "$@" \
        --retry "$((PATIENCE / 2))" 2>curl.log && return
    fail "curl $*: $(tail -n 6 curl.log; tail -n 10 pebble.log; proxy_state 2>&1 | tail -n 10)"
}

# answers SITE: the site answers with its name, after some time.
answers() {
    prints "$1" curl --fail --retry-delay 2 --retry-all-errors "https://$1.example.test/"
}

# The serial number of the certificate of `blog`.
certificate() {
    outside openssl s_client -connect "${THROUGH:-$NODE}:443" -servername blog.example.test </dev/null 2>/dev/null |
        openssl x509 -noout -serial
}

# Stand-ins for the images of the two sites, as lines below `services:`.
STAND_INS=$(for site in blog docs; do
    echo "  $site: {image: 'web:1', stop_signal: KILL, command: \"sh -c 'echo $site >index.html; exec httpd -f'\"}"
done)
