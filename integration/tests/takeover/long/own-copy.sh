# Replicas return to their copy of a volume, and not to the empty one of a reader on another node.
source "$(dirname "$0")/../prelude.sh"

swarm node update --availability pause n1 >/dev/null
start both --replicas 2 --read-only --mount src=both,dst=/data web:1
swarm_runs both 2
swarm node update --availability active n1 >/dev/null

migrate move both >&2
refuses 'Read-only' netctl exec both.1 sh -c 'echo >>/etc/hosts'
docker volume create both >&2
migrate back both >&2
prints '' swarm ps -q -f name=both
prints '' docker volume ls -q -f name=both
