# Prints NAME=VALUE for each fact of this machine. $1 is the socket of netd.
echo
echo "user=$(id -u)"
test "$(id -u)" = 0 || echo "sudo=$(sudo -n true 2>&1 | tail -n 1)"
echo "hostname=$(uname -n)"
echo "addresses=$(hostname -I)"
echo "kernel=$(uname -r)"
echo "architecture=$(dpkg --print-architecture)"
dpkg-query --show --showformat '${db:Status-Status}=${Version}\n' netd
if test -d /run/systemd/system; then echo init=systemd; fi
if test -S "$1"; then echo "socket=$1"; fi
for file in /var/lib/netd/cluster/node.json /var/lib/netd/*/cluster/node.json; do
    if test -e "$file"; then echo "state=${file%/cluster/node.json}"; fi
done
if ss -Hlunp sport = :7946 | grep -q dockerd; then echo swarm=yes; fi
