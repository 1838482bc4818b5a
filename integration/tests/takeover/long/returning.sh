# A return drops no update, lets no container keep its volumes, and does not end at a passing fault of dockerd.
source "$(dirname "$0")/../prelude.sh"

deploy_half
migrate move half --stop-order half_client,half_server >&2
inside half_client touch /linger
task=$(docker ps -q -f name=half_client)

begin back half
reports 'removing the services'
kill -STOP $command
docker kill "$task" >/dev/null
refuses 'half_server is half moved' docker service update -d --env-add NEW=1 half_server
refuses 'volume half_data is returning' docker run --rm -v half_data:/data web:1 true
refuses 'volume half_data is returning' create late --mount src=half_data,dst=/data web:1

mv swarm/n1.sock hidden.sock
kill -CONT $command
reports 'trying again'
mv hidden.sock swarm/n1.sock
wait $command
in_swarm n1 half_server ls /data/file >&2
prints '*is in the swarm already' migrate back half
