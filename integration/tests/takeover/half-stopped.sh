# The undo of a move that has stopped only the client leaves the server alone. A refused deploy is not in the way.
source "$(dirname "$0")/prelude.sh"

migrate prepare >&2
deploy_half
refuses 'has not moved' docker stack deploy --resolve-image never -c half.yml half
in_swarm n1 half_client touch /linger
server=$(swarm_container n1 half_server)

begin move half --stop-order half_client,half_server
eventually prints 0 swarm_service half_client '{{.Spec.Mode.Replicated.Replicas}}'
kill -STOP $command
swarm kill "$(swarm_container n1 half_client)" >/dev/null
refuses 'half_server is half moved' docker service update -d --env-add NEW=1 half_server
migrate back half --force >&2

# The displaced move does not go on.
kill -CONT $command
ends_badly
prints "$server" swarm_container n1 half_server
in_swarm n1 half_client ls /data/file >&2
