# A published port obeys Debian's ufw on n1, unless the port has a bypass.
source "$(dirname "$0")/../prelude.sh"
need iptables python3
unpacked ufw
mkdir -p host/{etc,work}

# Runs in n1's network, with an /etc of its own.
ufw() {
    nsenter --net="/run/netns/$LAB-n1" unshare --mount --propagation slave sh -ec '
        mount -t overlay overlay -o "lowerdir=$0/etc:/etc,upperdir=host/etc,workdir=host/work" /etc
        mount -t overlay overlay -o "lowerdir=$0/usr:/usr" /usr
        cd /
        mount -t tmpfs empty /run
        [ -e /etc/ufw/ufw.conf ] || cp /usr/share/ufw/iptables/* /usr/share/ufw/ufw.conf /etc/ufw/
        PATH=/usr/sbin:/usr/bin:/sbin:/bin exec ufw "$@"' "$TOOLS" "$@"
}

# The managers learn of a node's firewall a little later than the node does.
is_known() {
    netctl service create --detach --name probe --replicas 0 --publish 8099:80 --image nginx:stable 2>&1
    netctl service rm probe
}

stand_in nginx:stable
for node in 2 3; do ufw allow from "${NODE%1}$node" >&2; done
ufw --force enable >&2
eventually prints '*n1 (ufw)*' is_known
follow network/firewall.md

failing curl
awaiting 'netctl status'
awaiting curl 200
ufw delete allow 8080/tcp >&2
upto 'firewall bypass'
eventually prints nginx:stable page 8080
awaiting 'netctl doctor'
awaiting 'port ls'
finish
refuses 'timed out' page 8080
