# For `bench migrate`: prints the milliseconds of an installation by ssh and apt alone, and those of `node add`.
source "$(dirname "$0")/prelude.sh"
# The packages carry the programs, to a directory that each node has for itself.
install --strip -D -t package/var/cache/apt/netd "$PROGRAMS"/{netd,netd-shim,netd-proxy,netctl}
source "$HERE/packages.sh"

measure() {
    for node in n1 n2 n3; do
        stop $node
        rm -rf root-$node
    done
    local start=${EPOCHREALTIME/./}
    "$@" >&2
    echo $(((${EPOCHREALTIME/./} - start) / 1000))
}
measure xargs -P 3 -I {} sh -c "ssh root@{} 'cat >{}.deb && apt-get install --yes ./{}.deb' <$(echo v1/*)" <<<$'n1\nn2\nn3'
measure "$PROGRAMS/netctl" --host ssh://root@n1 node add --manager --interface eth0 --package v1/* ssh://root@n{1,2,3}
