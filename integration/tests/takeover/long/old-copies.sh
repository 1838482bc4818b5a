# Until the return, neither an old copy nor the volume of a stopped container can be mounted or pruned.
source "$(dirname "$0")/../prelude.sh"

start_db
migrate move db >&2
migrate back db --ignore unnamed >&2
returned=$(swarm_service db '{{(index .Spec.TaskTemplate.ContainerSpec.Mounts 1).Source}}')
swarm run --name exited --network none -v named:/data web:1 touch /data/stale
on swarm/n2 run --name exited --network none -v named:/data web:1 true

migrate move db --ignore unused >&2
refuses 'has not moved' create other --mount "src=$returned,dst=/data" web:1
for node in n1 n2; do
    on swarm/$node system prune --volumes -f >/dev/null
    refuses 'too many l' with_volume $node named true
done
migrate back db --ignore unnamed >&2
prints stale with_volume n1 named ls /data

# The undo of a move finds the same files.
netctl node update --label-add disk=slow n2 >/dev/null
refuses 'undoing the move*the swarm runs these services again' migrate move db --ignore labels,unused
prints '1 1' sorted in_swarm n2 db cat /data/file /data/unnamed/file
