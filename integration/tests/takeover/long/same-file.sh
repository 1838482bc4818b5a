# A deploy of the unchanged file replaces no task, and leaves the way back. The manager's copy of the image is outdated.
source "$(dirname "$0")/../prelude.sh"

mkdir shared
echo 1 >config
cat >same.yml <<END
version: "3.9"
services:
  app:
    image: 127.0.0.1:1/same:1
    cap_drop: [ALL]
    configs: [one, another]
    extra_hosts: ["z:192.0.2.1", "a:192.0.2.2"]
    healthcheck: {test: "true", interval: 1s}
    ports: [{target: 81, published: 8092, mode: host}, {target: 80, published: 8091, mode: host}]
    stop_signal: SIGKILL
    volumes: ["./shared:/data"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}}
configs: {one: {file: config}, another: {file: config}}
END
for node in n1 n2; do on swarm/$node tag web:1 127.0.0.1:1/same:1; done
docker load -q -i <(swarm save 127.0.0.1:1/same:1) >&2
on swarm/n2 commit "$(on swarm/n2 create --network none web:1)" 127.0.0.1:1/same:1 >&2
swarm stack deploy --resolve-image never -c same.yml same >&2
swarm_runs same_app

migrate move same >&2
refuses 'No such image' docker image inspect 127.0.0.1:1/same:1
task=$(running same_app '{{.ID}}')
sed 's/cap_drop: .*/privileged: true/' same.yml >other.yml
refuses 'of same_app: by your edit*Nothing has changed' netctl stack deploy -c other.yml same
docker stack deploy --resolve-image never -c same.yml same >&2
refuses 'of same_app: by your edit*Nothing has changed' netctl stack deploy -c other.yml same
netctl stack deploy -c same.yml same >&2
prints "$task" running same_app '{{.ID}}'
migrate back same >&2
prints 1 swarm_service same_app '{{len .Spec.TaskTemplate.Placement.Constraints}}'

# Without its node, the swarm would start it on another node's files.
swarm_runs same_app
migrate move same >&2
daemon kill n2
refuses '@(may still write on n2|node n2 is needed)' migrate back same --ignore nodes
daemon start n2
