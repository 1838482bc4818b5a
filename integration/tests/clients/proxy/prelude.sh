# What the scripts about routes and canaries share: a cluster with the proxy, and services that say who has answered.
source "$(dirname "${BASH_SOURCE[0]}")/../prelude.sh"
need python3
PYTHON=$(python3 -c 'import sys; print(sys.executable)')
NODES=("$NODE" "${NODE%1}2" "${NODE%1}3")
make_cluster

# serve NAME [OPTION]...: a service of release 1. Its tasks count as ready before they listen.
serve() {
    netctl service create --name "$1" --on-host --env RELEASE=1 --hostname '{{.Service.Name}}.{{.Task.Slot}}' \
        --update-monitor 100ms --stop-grace-period 1m "${@:2}" "$PYTHON" "$HERE/proxy/server.py" >&2
}

# get URL [OPTION OF CURL]...: what a client outside gets from the node with the address in $VIA, or from n1.
get() {
    outside curl --silent --show-error --noproxy '*' --max-time "$PATIENCE" --connect-to "::${VIA:-$NODE}:" "$@"
}

status() {
    get --output /dev/null --write-out '%{http_code}' "$@"
}

# tally FIELD URL [OPTION OF CURL]...: how often each value of a field of the answers has come.
tally() {
    get "${@:2}" | cut --delimiter ' ' --fields "$1" | sort | uniq --count | xargs
}
