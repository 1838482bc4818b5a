# Multicast and broadcast reach the tasks of the sender's network on all nodes, and no others.
source "$(dirname "$0")/prelude.sh"
need python3
docker network create --driver overlay --ipv6 plain >&2
docker network create --driver overlay --ipv6 --opt encrypted secret >&2
docker network create --driver overlay --ipv6 other >&2
for task in sender:plain:n1 near:plain:n1 far:plain:n2 whisperer:secret:n2 confidant:secret:n3 stranger:other:n2; do
    IFS=: read -r name network node <<<"$task"
    create "$name" --network "$network" --constraint "node.hostname==$node" web:1
done
create guarded --network plain --constraint node.hostname==n2 --label netd.allow.from=near web:1
for name in sender near far whisperer confidant stranger guarded; do
    runs $name 1
done
group() {
    beside "$(pid "$1")" python3 "$HERE/network/group.py" "${@:2}"
}
all='broadcast fragments ipv4 ipv6'

group sender send 8 &
for name in far near; do
    prints "$all" group $name listen 6
done
for name in stranger guarded; do
    prints '' group $name listen 1
done
wait
eventually inside whisperer wget -qO- confidant:8080
group whisperer send 3 &
prints "$all" group confidant listen 3
wait
