# A published port and a process of a host meet the same rules of nftables, ufw and iptables-legacy, with the same results.
source "$(dirname "$0")/prelude.sh"
need iptables-legacy
unpacked ufw

# chain NODE FAMILY HOOK RULES: replaces the node's table. The cluster's own traffic always passes.
chain() {
    at "$1" nft "add table inet own; delete table inet own; add table netdev own; delete table netdev own
        table $2 own { chain rules { type filter hook $3; ip saddr $NODE accept; iif lo accept; meta l4proto ipv6-icmp accept; $4; }; }"
}
stateful='ct state invalid drop; ct state established,related accept'
rules open chain inet 'input priority 0' counter
notices nftables
rules silent chain inet 'input priority 0; policy drop' "$stateful"
command='nft insert rule inet own rules tcp dport 7000 accept'
prints "*7000/tcp: refused*$command*" ask n2 status
prints "*host-firewall*$command*" eval 'ask n2 drop ls 2>&1'
prints "*$command*" eval "ask n2 trace $CLIENT n2:7000 || true"
rules open chain inet 'input priority 0; policy drop' "$stateful; th dport 7000 accept"
refuses '' grep refused <<<"$(ask n2 status)"
rules refused chain inet 'input priority 0' 'th dport 7000 reject'
rules silent chain inet 'prerouting priority raw' 'th dport 7000 drop'
rules silent chain netdev 'ingress device eth0 priority 0' 'th dport 7000 drop'

# The node of the task asks, too, but not about the clients of other nodes.
rules open chain inet 'input priority 0' counter
chain n1 inet 'input priority 0' 'th dport 7000 drop'
eventually is silent n1
is open n2

# A firewall that appears while netd is away holds, and an admitted client gets through.
at n2 nft delete table inet own
eventually refuses '' eval 'ask n2 status | grep Firewall'
daemon kill n2
chain n2 inet 'input priority 0' 'th dport 7000 drop'
eventually is silent n2
rules open chain inet 'input priority 0' counter
daemon start n2
is open n2

ufw() {
    packaged "$1" sh -ec '[ -e /etc/ufw/ufw.conf ] || { cp /usr/share/ufw/iptables/* /usr/share/ufw/ufw.conf /etc/ufw/; }; ufw "$@"' - "${@:2}"
}
for node in n2 n3; do
    at $node nft delete table inet own
    ufw $node allow from "$NODE" >&2
done
rules silent ufw --force enable
notices ufw
prints '*ufw allow 7000/udp*' ask n2 status
rules open ufw allow 7000
# A firewall that denies by default, and allows what netd needs, is no fault.
ufw n2 allow 4789/udp >&2
refuses '' grep 'by UDP port 4789\|drops received' <<<"$(ask n2 status; ask n2 doctor || true)"
rules silent ufw deny 7000
for node in n2 n3; do
    ufw $node --force disable >&2
    at $node nft flush ruleset
done

legacy() {
    at "$1" iptables-legacy "${@:2}"
    at "$1" ip6tables-legacy "${@:2}"
}
rules open legacy -A INPUT -i lo -j ACCEPT
notices iptables-legacy
for node in n2 n3; do
    legacy $node -A INPUT -p udp --dport 7000 -j DROP
done
rules silent legacy -A INPUT -p tcp --dport 7000 -j DROP

# With two firewalls, the advice opens both.
chain n2 inet 'input priority 0' counter
notices 'nftables with iptables-legacy'
prints '*nft insert rule*&& iptables-legacy -I INPUT -p tcp --dport 7000 -j ACCEPT*' ask n2 status
