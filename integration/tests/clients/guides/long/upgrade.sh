# docs/operate/upgrade.md: each node gets the package, the leader last, and no task is replaced. Both packages have the programs of
# this build; `cargo xtask test upgrade` covers the change of the format.
source "$(dirname "$0")/../prelude.sh"
source "$HERE/packages.sh"

for node in n1 n2 n3; do ssh "root@$node" dpkg --install "$PWD"/v1/* >&2; done
eventually prints 'ready ready ready' sorted netctl node ls --format '{{.State}}'
create web --replicas 3 web:1
runs web 3
tasks=$(sorted running web '{{.ID}}')
rm installed

netctl() {
    timeout --foreground $((3 * PATIENCE)) "$PROGRAMS/netctl" --host ssh://root@n1 "$@"
}

follow operate/upgrade.md 's|netd_[0-9.]*_amd64.deb|--yes --ssh ssh://root@{name} v2/*|'
upto 'cluster backup'
[[ -s before-upgrade.json ]] || fail 'there is no backup'
upto --dry-run
[[ ! -e installed ]] || fail 'the dry run has installed a package'
upto 'cluster upgrade'
awaiting 'cluster inspect'
finish
prints 'n[23] n[23] n1' paste --serial --delimiters ' ' installed
eventually prints "$tasks" sorted running web '{{.ID}}'
