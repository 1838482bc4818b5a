# A server with a published port outlasts a client without one, so the client's last write arrives in a move and in a return.
source "$(dirname "$0")/prelude.sh"

start_store_and_writer
migrate move store writer >&2
prints last inside store cat /data/rows
migrate back store writer >&2
prints 'last last' sorted cat swarm/n1/volumes/store/_data/rows
prints 1 swarm_service store '{{len .Spec.TaskTemplate.Placement.Constraints}}'
