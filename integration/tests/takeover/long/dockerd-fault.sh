# A fault of dockerd ends a return before netd's task stops, and the guard of its volume stays.
source "$(dirname "$0")/../prelude.sh"

start db --mount src=rows,dst=/data web:1
swarm_runs db
in_swarm n1 db touch /data/file
migrate move db >&2
task=$(running db '{{.ID}}')

mv swarm/n1/containers containers
touch swarm/n1/containers
refuses 'db: still runs in netd' migrate back db
rm swarm/n1/containers
mv containers swarm/n1
refuses 'too many l' with_volume n1 rows true
prints "$task" running db '{{.ID}}'

migrate back db >&2
in_swarm n1 db ls /data/file >&2
