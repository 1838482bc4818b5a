# A return remembers the nodes of the tasks that it has removed, and starts no second writer while one of them is silent.
source "$(dirname "$0")/../prelude.sh"

mkdir shared
start writer --mode global --stop-signal TERM --stop-grace-period 5s --mount "type=bind,src=$PWD/shared,dst=/shared" web:1 sleep 999
swarm_runs writer 2
migrate move writer >&2

begin back writer
reports 'removing the services'
eventually prints '' docker service ls -q -f name=writer
kill -KILL $command
daemon kill n2

begin back writer --force
reports 'waiting: .*writer may still write on n2'
for node in n1 n2; do prints '' swarm_container $node writer; done
daemon start n2
wait $command
swarm_runs writer 2
