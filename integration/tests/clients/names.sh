# The first tasks of a network on their node find its names at once.
source "$(dirname "$0")/prelude.sh"
make_cluster
for network in a b c; do
    netctl network create $network >&2
    create far-$network --network $network --constraint node.hostname==n2 web:1
    runs far-$network 1
done
# Once this one answers, gossip has brought all of them to n1.
create last --publish 8000:8080 --constraint node.hostname==n2 web:1
eventually page 8000
for network in a b c; do
    netctl service create --on-host --name early-$network --constraint node.hostname==n1 --mode replicated-job --replicas 6 \
        --restart-condition none --network $network -- getent ahostsv4 far-$network >&2
done
