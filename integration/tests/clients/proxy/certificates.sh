# Certificates from Debian's pebble with real validations, through a change of the leader; added ones; a failed order.
source "$(dirname "$0")/../prelude.sh"
need openssl python3
unpacked pebble
make_cluster
netctl node promote n2 n3 >/dev/null

# self_signed NAME SUBJECT-ALTERNATIVE-NAME
self_signed() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -addext "subjectAltName=$2" \
        -keyout "$1.key" -out "$1.pem" 2>/dev/null
}
# resolve HOST ADDRESS
resolve() {
    outside curl -fsS --noproxy '*' --data "{\"host\": \"$1\", \"addresses\": [\"$2\"]}" http://127.0.0.1:8055/add-a
}
# state NAME: n2 answers, because n1 is killed.
state() {
    "$PROGRAMS/netctl" --socket n2.sock certificate ls --format '{{.Name}} {{.State}}' | sed -n "s/^$1 //p"
}
# serves HOST ROOT
serves() {
    outside curl -fsS --noproxy '*' --max-time 5 --cacert "$2" --connect-to "::$NODE:" "https://$1/"
}

ca=$(outside_address)
self_signed pebble "IP:$ca"
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "pebble.pem",
    "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443}}' >pebble.json
# They end with the lab's namespaces. With several threads, pebble before 2.10.2 can deadlock.
outside "$TOOLS/usr/bin/pebble-challtestsrv" -defaultIPv4 "$NODE" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' &>dns.log &
outside env GOMAXPROCS=1 PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 "$TOOLS/usr/bin/pebble" -config pebble.json \
    -dnsserver 127.0.0.1:8053 &>pebble.log &
eventually outside curl -fsS --noproxy '*' --cacert pebble.pem "https://$ca:15000/roots/0" -o root.pem
eventually resolve held.test "$ca"

# The first order fails, since nothing listens on the CA's own port 80. It also creates the account.
netctl proxy create --acme "https://$ca:14000/dir" --acme-root pebble.pem --acme-email ops@shop.test >&2
refuses 'netctl proxy update' netctl proxy create
create shop --label netd.http=held.test=80 --entrypoint sh web:1 -c 'echo shop >index.html; exec httpd -f'
leads_on certificate-fails held.test
grep -q 'held.test.*connection' next.out
thumbprint=$(netctl proxy inspect --format '{{.Thumbprint}}')
eventually prints "token.$thumbprint" outside curl -fsS --noproxy '*' --max-time 5 --connect-to "::$NODE:" \
    http://held.test/.well-known/acme-challenge/token

update shop --label-add netd.http=shop.test=80
eventually prints shop serves shop.test root.pem
refuses 'would be ordered again' netctl certificate rm shop.test
# The record of the failure would delay the next order. It goes by itself after its pause.
netctl certificate rm held.test >&2 || true
prints '' state held.test

# This relay holds the validation until the leader is dead. The next leader finishes the same order.
outside python3 -c '
import http.client, http.server, os, sys, time
class Relay(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/":
            open("asked", "w").close()
            while not os.path.exists("killed"):
                time.sleep(0.05)
        proxy = http.client.HTTPConnection(sys.argv[1])
        proxy.request("GET", self.path, headers={"Host": "held.test"})
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + proxy.getresponse().read())
http.server.ThreadingHTTPServer(("", 80), Relay).serve_forever()' "$NODE" &>relay.log &
eventually page 80 "$ca"
orders=$(grep --count 'Added order' pebble.log)
prints leader netctl node inspect --format '{{.ManagerStatus}}' n1
update shop --label-add netd.http=shop.test=80,held.test=80
eventually test -e asked
daemon kill n1
touch killed
eventually prints valid state held.test
prints $((orders + 1)) grep --count 'Added order' pebble.log
daemon start n1
eventually prints shop serves held.test root.pem
eventually netctl proxy inspect

# An added certificate wins, and the ordered one returns after it.
self_signed own DNS:shop.test
refuses 'does not match' netctl certificate add own --cert own.pem --key pebble.key
openssl ec -in own.key 2>/dev/null | cat - own.pem | sed 's/$/\r/' >both.pem
netctl certificate add own --cert both.pem >/dev/null
eventually prints shop serves shop.test own.pem
prints unused state shop.test
netctl certificate rm own >/dev/null
eventually prints shop serves shop.test root.pem

# A certificate near its end. Only `openssl ca` can state the dates.
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\ncopy_extensions=copy\npolicy=any\n[any]\ncommonName=supplied\n' >ca.conf
touch index
openssl req -new -key own.key -subj /CN=old -addext subjectAltName=DNS:shop.test -out old.csr
openssl ca -batch -config ca.conf -selfsign -keyfile own.key -in old.csr -startdate 20200101000000Z -days 1 -out old.pem 2>/dev/null
netctl certificate add old --cert old.pem --key own.key >/dev/null
leads_on certificate-expires old

# Without its service the proxy is gone, and a new one has the certificates.
netctl service rm netd-proxy >/dev/null
refuses 'netctl proxy create' netctl proxy inspect
netctl proxy create --detach >&2
eventually prints shop serves held.test root.pem
netctl proxy rm >/dev/null

netctl certificate ls --format json >answers.log
netctl events --all >>answers.log
refuses '' grep 'PRIVATE KEY' ./*.log
