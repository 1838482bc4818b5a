# The volume of an image is no reason for a deploy to replace a task, and outlasts a deploy that does.
source "$(dirname "$0")/../prelude.sh"

image nested /app/../data/inner true
echo '{version: "3.9", services: {db: {image: "nested:1", stop_signal: SIGKILL, deploy: {endpoint_mode: dnsrr}}}}' >kept.yml
swarm stack deploy --resolve-image never -c kept.yml kept >&2
swarm_runs kept_db
in_swarm n1 kept_db touch /data/inner/file
migrate move kept >&2

before=$(running kept_db '{{.ID}}')
docker stack deploy --resolve-image never -c kept.yml kept >&2
netctl stack deploy -c kept.yml kept >&2
prints "$before" running kept_db '{{.ID}}'

sed -i 's/stop_signal/environment: [A=1], &/' kept.yml
task=$(running kept_db '{{.ID}}')
docker stack deploy --resolve-image never -c kept.yml kept >&2
eventually prints "!($task|)" running kept_db '{{.ID}}'
inside kept_db ls /data/inner/file >&2
