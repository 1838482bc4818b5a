# The node with the data restarts during a move. The undo waits for it, and does not start the task on an old copy.
source "$(dirname "$0")/../prelude.sh"

with_volume n1 quiet touch /data/stale
start quiet --constraint node.hostname==n2 --mount src=quiet,dst=/data web:1
swarm_runs quiet
in_swarm n2 quiet touch /data/current

begin move quiet --ignore unused
reports 'stopping the swarm'
daemon kill n2
sleep 2
daemon start n2
# The move may also outlast the restart.
wait $command || prints '*undoing the move*' cat progress
await_nodes
migrate back quiet >&2
prints current in_swarm n2 quiet ls /data
