# Of two copies of a volume, the swarm gets that of the last task.
source "$(dirname "$0")/../prelude.sh"

start pair --replicas 2 --replicas-max-per-node 1 --mount src=pair,dst=/data web:1
swarm_runs pair 2
for node in n1 n2; do in_swarm $node pair touch /data/old; done
migrate move pair >&2

docker service scale -d pair=1 >/dev/null
runs pair 1
last=$(running pair '{{.Node}}')
for node in n1 n2; do [[ $node == "$last" ]] || eventually prints '' on $node ps -q -f name=pair; done
migrate back pair --ignore pair >&2
in_swarm "$last" pair ls /data/old >&2
prints 0 swarm_service pair '{{len .Spec.TaskTemplate.Placement.Constraints}}'
