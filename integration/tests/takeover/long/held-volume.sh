# A volume does not leave a container that has started during the move, and the undo does not wait for that container.
source "$(dirname "$0")/../prelude.sh"

deploy_half
in_swarm n1 half_client touch /linger
begin move half --stop-order half_client,half_server
eventually prints 0 swarm_service half_client '{{.Spec.Mode.Replicated.Replicas}}'
swarm run -d --name reader --network none --stop-signal KILL -v half_data:/data:ro web:1 >/dev/null
swarm kill "$(swarm_container n1 half_client)" >/dev/null
ends_badly 'the swarm runs these services again'

swarm rm -f reader >/dev/null
swarm_runs half_client
swarm_runs half_server
migrate move half --stop-order half_client,half_server >&2
inside half_server ls /data/file >&2
