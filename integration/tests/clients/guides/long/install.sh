# docs/start/install.md: machines without netd become a cluster over SSH, and then once more by hand.
source "$(dirname "$0")/../prelude.sh"
source "$HERE/packages.sh"

leave() {
    local node
    for node in n3 n2 n1; do ON=$node netctl cluster leave --force >/dev/null; done
}

netctl() {
    local socket=(--socket "${ON:-n1}.sock")
    [[ -z ${NETD_HOST:-} ]] || socket=()
    timeout --foreground $((3 * PATIENCE)) "$PROGRAMS/netctl" "${socket[@]}" "$@"
}

stand_in nginx:stable
leave
for node in n1 n2 n3; do stop $node; done
cp v1/* .

follow start/install.md '/n2# /s/SWMTKN-1-…/"$(on n1 swarm join-token -q worker)"/'
awaiting 'node ls'
awaiting curl nginx:stable
upto 'service rm'

unset NETD_HOST
leave
finish
eventually prints 'ready ready' sorted netctl node ls --format '{{.State}}'
