# A bypass holds for one name and one number, until a command ends it.
source "$(dirname "$0")/prelude.sh"

at n2 nft 'table inet own { chain rules { type filter hook input priority 0; iifname eth0 th dport 7000-7001 drop; }; }'
notices nftables
is silent n2
refuses 'no service publishes 7001/tcp' netctl port firewall bypass 7001
refuses 'manager' ask n2 port firewall bypass 7000
netctl port firewall bypass 7000 7000/udp >&2
eventually is open n2
prints '*7000/tcp*bypass*' ask n2 port ls
prints '*web bypasses nftables*tcp dport 7000 accept*netctl port firewall obey 7000/tcp*' eval 'ask n2 doctor || true'

# Another name gets no bypass, and is told of the firewall. The first name gets its bypass back.
netctl service rm web >&2
reminded() {
    netctl service rm other &>/dev/null || true
    publish other 2>&1 | grep 'clients reach 7000/tcp, 7000/udp only if .* n2 (nftables)'
}
eventually reminded
eventually is open n1
eventually prints '*other*obey*' ask n2 port ls
is silent n2
netctl service rm other >&2
publish web >&2
eventually is open n2
netctl port firewall obey 7000 7000/udp >&2
eventually is silent n2

# Each node keeps the bypasses of its containers, also through a restart.
prints 'Loaded image: web:1' on n2 load -q -i web.tar
read -r address _ <<<"$(addresses n2)"
reaches() {
    outside curl --silent --noproxy '*' --max-time "$1" "http://$address:7001/" >/dev/null
}
container() {
    on n2 run --detach --name "$1" --publish 7001:8080 web:1 >/dev/null
    eventually at n2 curl --silent --noproxy '*' http://127.0.0.1:7001/
}
container site
refuses '' reaches 0.5
ask n2 port firewall bypass 7001 >&2
eventually reaches 1
on n2 rm --force site >/dev/null
daemon kill n2
daemon start n2
container guest
refuses '' reaches 0.5
on n2 rm --force guest >/dev/null
container site
reaches "$PATIENCE"
# A renamed container keeps its bypass.
on n2 rename site shop
on n2 restart -t 0 shop >/dev/null
eventually reaches 1
on n2 rm --force shop >/dev/null
