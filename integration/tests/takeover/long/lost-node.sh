# During a return, the loss of a node that has only another service of the stack, with or without data, does not keep a database down.
source "$(dirname "$0")/../prelude.sh"

stack=(--label com.docker.stack.namespace=duo --stop-signal TERM --stop-grace-period 3s)
start duo_db "${stack[@]}" --constraint node.hostname==n1 --mount src=duo_rows,dst=/data web:1 sleep 999
for mount in type=tmpfs src=duo_logs; do
    start duo_agent "${stack[@]}" --mode global --mount "$mount,dst=/logs" web:1 sleep 999
    swarm_runs duo_db
    swarm_runs duo_agent 2
    migrate move duo >&2

    begin back duo
    reports 'removing the services'
    daemon kill n2
    eventually in_swarm n1 duo_db true
    daemon start n2
    wait $command
    await_nodes
    swarm service rm duo_agent >/dev/null
    for node in n1 n2; do eventually prints '' swarm_container $node duo_agent; done
done
prints '*going on without duo_agent*' cat progress
