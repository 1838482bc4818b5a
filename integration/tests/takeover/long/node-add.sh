# `node add` keeps off the swarm's ports, and its cluster takes a service over.
source "$(dirname "$0")/../prelude.sh"

# The lab's daemons have another port for gossip already, and no systemd.
PATH=$PWD/bin:$PATH
source "$HERE/sshd.sh"
mkdir -p bin etc/n1 etc/n2 scratch/n1 scratch/n2
ln -s /bin/true bin/systemctl
cat >machine <<END
set -e
mount -t overlay -o lowerdir=/etc,upperdir=$PWD/etc/\$1,workdir=$PWD/scratch/\$1 overlay /etc
export SETUP="mkdir -p /run/netd; ln -s $PWD/\$1.sock /run/netd/netd.sock"
exec sh $PWD/server -i -q
END
ssh_through "nsenter --net=/run/netns/$LAB-%h unshare --mount sh $PWD/machine %h"
for node in n2 n1; do
    on $node swarm leave --force >/dev/null
    daemon kill $node
    daemon start $node
done
for node in n1 n2; do "$PROGRAMS/netctl" --host ssh://root@n1 node add --interface eth0 ssh://root@$node >&2; done
prints '*gossip_port = 7950' cat etc/n2/netd/netd.toml

await_nodes
start_db
migrate move db >&2
prints '1 1' sorted inside db cat /data/file /data/unnamed/file
