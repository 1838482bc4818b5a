# The fault of a node without a part in it does not keep a returning service down. Its clients get its last words.
source "$(dirname "$0")/../prelude.sh"

start alone --constraint node.hostname==n1 --stop-signal TERM --publish published=8095,target=80,mode=host --mount src=alone,dst=/data web:1 \
    sh -c 'mkfifo /out; busybox nc -l -p 80 </out & exec 3>/out; echo hello >&3; trap "sleep 2; echo bye >&3; sleep 1; exit" TERM; sleep 999 & wait'
swarm_runs alone
listens n1 alone 80
in_swarm n1 alone touch /data/file
migrate move alone >&2

outside timeout "$PATIENCE" bash -c "head -n 2 </dev/tcp/$NODE/8095" >words &
listener=$!
eventually prints '*ESTABLISHED*' inside alone busybox netstat -tn
begin back alone
reports 'removing the services'
daemon kill n2
eventually in_swarm n1 alone ls /data/file
daemon start n2
wait $command
wait $listener
prints 'hello bye' xargs <words
