# Gives netd the gossip port $1.
set -e
file=/etc/netd/netd.toml
if ! grep -qs '^ *gossip_port' $file; then
    mkdir -p /etc/netd
    printf '\ngossip_port = %s\n' "$1" >>$file
fi
grep -qw "^ *gossip_port *= *$1" $file || { echo "$file sets a gossip_port other than $1: correct the setting" >&2; exit 1; }
systemctl restart netd
