# A task with data keeps its room on its node, and its volume outlives a prune in netd.
source "$(dirname "$0")/../prelude.sh"

most=$(($(swarm info -f '{{.MemTotal}}') * 3 / 5))
large() { start "$1" --label com.docker.stack.namespace=large --reserve-memory "$most" "${@:2}" web:1; }
large store --constraint node.hostname==n1 --mount src=store,dst=/data
swarm_runs store
in_swarm n1 store touch /data/file
large app
swarm_runs app

# dockerd cannot make a guard in place of a file.
touch swarm/n2/volumes/store
refuses 'large runs in netd, but dockerd may still*mount' migrate move large
rm swarm/n2/volumes/store
prints '*has moved before*' migrate move large

netctl service rm store >&2
eventually prints '' docker ps -aq -f name=store
DOCKER_API_VERSION=1.41 docker volume prune -f >&2
migrate back large --ignore store >&2
in_swarm n1 store ls /data/file >&2
