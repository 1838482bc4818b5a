# A service with data stops last, and may empty its volume then.
source "$(dirname "$0")/../prelude.sh"

stopping() {
    start "$1" --label com.docker.stack.namespace=spool --stop-signal TERM "${@:3}" web:1 sh -c "$2; sleep 600 & wait"
    swarm_runs "$1"
}
stopping spool 'trap "rm /data/lock; exit" TERM; echo 1 >/data/lock' --mount src=spool,dst=/data
stopping spooler 'trap "sleep 3; exit" TERM'
eventually in_swarm n1 spool ls /data/lock

migrate move spool >&2
ends() {
    swarm events --since 1h --until "$(date +%s)" -f event=die --format '{{index .Actor.Attributes "com.docker.swarm.service.name"}}' | grep spool | xargs
}
eventually prints '* *' ends
prints 'spooler spool' ends
migrate back spool >&2
