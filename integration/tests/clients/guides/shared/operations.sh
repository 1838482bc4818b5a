# A node reports its state, and `netd check` accepts the guide's settings, but no unknown key.
source "$(dirname "$0")/../prelude.sh"

netd() {
    "$PROGRAMS/netd" "$@" --config netd.toml
}

follow operate/operations.md
awaiting 'netctl status'
finish
echo 'flow_capacty = 1' >>netd.toml
refuses flow_capacty netd check
rm netd.toml
