# Port 7000 is published on n1 and n2, with its task on n1. n3 is in no cluster, and a process of the host has that port there.
source "$(dirname "${BASH_SOURCE[0]}")/../prelude.sh"
need python3
python=$(python3 -c 'import sys; print(sys.executable)')
probe=("$python" -IS "$HERE/firewall/probe.py")

# addresses NODE: one of each family.
addresses() {
    ip -n "$LAB-$1" -o address show eth0 scope global | sed 's/.* inet6\? \([^/]*\).*/\1/' | paste --serial --delimiters ' '
}

# at NODE COMMAND...
at() {
    nsenter --net="/run/netns/$LAB-$1" "${@:2}"
}

# ask NODE ARGUMENT...: netctl on that node.
ask() {
    timeout --foreground "$PATIENCE" "$PROGRAMS/netctl" --socket "$1.sock" "${@:2}"
}

# is open|refused|silent NODE... : what clients outside find at PORT.
is() {
    local node all=()
    for node in "${@:2}"; do
        all+=($(addresses "$node"))
    done
    outside "${probe[@]}" "$1" "${PORT:-7000}" "${all[@]}"
}

# rules EXPECTED COMMAND...: runs the command for n2 and n3, which is its first argument. Clients find the same at both.
rules() {
    "$2" n2 "${@:3}" >&2
    "$2" n3 "${@:3}" >&2
    is "$1" n2 n3
}

# notices NAME: waits until netd on n2 knows this firewall.
notices() {
    eventually prints "*Firewall: $1 decides*" ask n2 status
}

# packaged NODE COMMAND...: runs a command on a node that has the packages in $TOOLS, and an /etc of its own.
packaged() {
    mkdir -p "$1.host/"{etc,work,run}
    at "$1" unshare --mount --propagation slave sh -ec '
        mount -t overlay overlay -o "lowerdir=$TOOLS/etc:/etc,upperdir=$0/etc,workdir=$0/work" /etc
        mount -t overlay overlay -o "lowerdir=$TOOLS/usr:/usr" /usr
        # The bus must start no service of the machine.
        [ ! -d /usr/share/dbus-1/system-services ] || mount -t tmpfs empty /usr/share/dbus-1/system-services
        cd /
        mount --bind "$0/run" /run
        PATH=/usr/sbin:/usr/bin:/sbin:/bin exec "$@"' "$PWD/$1.host" "${@:2}"
}

docker swarm init --advertise-addr "$NODE" >/dev/null
on n2 swarm join --token "$(docker swarm join-token -q worker)" "$NODE:2377" >/dev/null
nsenter --net="/run/netns/$LAB-n3" "${probe[@]}" serve 7000 &>/dev/null &
servers=($!)
trap 'kill "${servers[@]}"' EXIT

# publish NAME OPTIONS: a service on n1 with port 7000, unless the options have another.
publish() {
    netctl service create --detach --on-host --name "$1" --constraint node.hostname==n1 --stop-signal KILL \
        --publish "published=7000,target=7000${2:-}" --publish "published=7000,target=7000,protocol=udp${2:-}" -- "${probe[@]}" serve 7000
}

publish web >&2
eventually is open n1 n2 n3
read -r CLIENT _ <<<"$(addresses client)"
