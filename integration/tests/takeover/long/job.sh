# The returned volume of a job outlives a prune, although no task has it.
source "$(dirname "$0")/../prelude.sh"

start dump --mode replicated-job --mount src=dumps,dst=/data web:1 touch /data/file
eventually prints 'Complete*' swarm service ps --format '{{.CurrentState}}' dump
migrate move dump >&2
migrate back dump >&2
swarm system prune --volumes -f >/dev/null
ls swarm/n1/volumes/dumps/_data/file >&2
