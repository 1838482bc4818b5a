# The trace keeps the client's address, and only the client's node counts a connection to a VIP.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
stand_in busybox:stable
follow network/follow-a-packet.md 's|ssh://root@\(n[123]\)|\1.sock|g'

# active NODE: the connections to the VIP that this node counts.
active() {
    ON=$1 netctl vip ls --service web | awk '$2 == "web" { print $NF }'
}

awaiting 'port ls' '* via * 2 *'
awaiting curl 200
awaiting 'vip ls' '* rr * 2 *'
awaiting 'dns query'
awaiting 'vip inspect'
awaiting 'netctl trace' '*deliver: into web.* as tcp 203.0.113.7:40000 -> *:80'
awaiting 'flow ls' "* $(outside_address):*"
awaiting --send
upto 'sleep 60'
eventually prints 1 active n1
for node in n2 n3; do prints 0 active $node; done
awaiting 'netctl traffic'
upto 'service rm'
eventually prints '' netctl endpoint ls --network app --quiet
finish
