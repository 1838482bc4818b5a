# A prune between the stop of a task and the move of its volume deletes nothing.
source "$(dirname "$0")/prelude.sh"

# The image is that of a task, with its labels.
start model web:1
swarm_runs model
swarm commit --change 'VOLUME /data/' "$(swarm_container n1 model)" slow:1 >/dev/null
start slow --stop-signal TERM --stop-grace-period 2m --mount src=slow,dst=/data slow:1 sh -c "$LINGERING"
swarm_runs slow
in_swarm n1 slow touch /data/file /linger
task=$(swarm_container n1 slow)

begin move slow
eventually prints 0 swarm_service slow '{{.Spec.Mode.Replicated.Replicas}}'
kill -KILL $command
swarm kill "$task" >/dev/null
eventually prints '' swarm ps -aq -f "id=$task"
swarm system prune --volumes -f >/dev/null

migrate move slow --force >&2
inside slow ls /data/file >&2
prints '' swarm ps -q -f label=netd.migrate.holds
