# Scheduled jobs and rebalancing, with netctl and the docker command line.
source "$(dirname "$0")/prelude.sh"

refuses 'never matches' netctl service create --on-host --name bad --schedule '0 0 30 2 *' true
refuses 'a step is longer' netctl service create --on-host --name bad --schedule '*/90 * * * *' true
refuses 'is ambiguous' netctl service create --on-host --name bad --schedule '0 0 */2 * 1' true
refuses 'unknown time zone' netctl service create --on-host --name bad --schedule @daily --timezone Mars/Olympus true
refuses 'only a job' create bad --label netd.schedule=@daily web:1

# Docker's client does not wait for the first run.
timeout 30 docker service create --quiet --name idle --mode replicated-job --label netd.schedule=manual web:1 true >&2
docker service rm idle >&2

deploy() {
    echo "services: {job: {image: 'web:1', command: [sh, -c, 'exit $1'], labels: [netd.schedule=0 0 29 2 *]}}" >compose.yaml
    netctl stack deploy night >&2
}
deploy 0
deploy 7
prints 0 count netctl service ps -q night_job
netctl service run night_job || status=$?
((status == 7))
prints '*failed * ago, next in *' netctl service ls
refuses 'the run has failed' netctl service restart night_job
deploy 7
netctl stack rollback night >&2
prints 2 count netctl service ps -q night_job
netctl service run night_job >/dev/null
sed -i 's/, labels: .*]//' compose.yaml
refuses 'would run at once' netctl stack deploy night

netctl service create --on-host --name hung --schedule manual --run-timeout 300ms sleep 600 >&2
refuses 'exceeded its time limit of 300ms' netctl service run hung
netctl service rm hung >/dev/null

netctl service create --name tick --schedule '* * * * * *' --image web:1 --mount type=bind,src="$PWD",dst=/lab \
    sh -c 'echo start >>/lab/ticks; sleep 1.5; echo end >>/lab/ticks' >&2
eventually prints 'start end start end*' paste -sd ' ' ticks
netctl service rm tick >/dev/null

# A corrected job gets its waiting run, and its volume counts as used between runs.
netctl service create --name keeper --schedule manual --image web:1 --mount src=kept,dst=/data --constraint node.hostname==none true >&2
netctl service run --detach keeper >/dev/null
eventually prints 1 count netctl service ps -q keeper
netctl service update keeper --constraint-rm node.hostname==none --constraint-add node.role==worker >&2
eventually prints '*keeper*succeeded*night_job*' netctl service ls
owner=$(netctl service ps keeper --format '{{.Node}}')
refuses 'scheduled job' on "$owner" volume rm kept
netctl node update --availability drain "$owner" >&2
eventually test -d "$(tr 23 32 <<<"$owner")/volumes/kept"

netctl node update --availability pause n2 n3 >/dev/null
create web --replicas 3 web:1
create single web:1
runs web 3
netctl node update --availability active n2 n3 >/dev/null
prints 'n2 n3' sorted netctl service rebalance --dry-run --format '{{.To}}'
prints 'n1 n1 n1' sorted running web '{{.Node}}'
refuses 'updates stop-first' netctl service rebalance single
netctl service rebalance >&2
eventually prints 'n1 n2 n3' sorted running web '{{.Node}}'
prints '' netctl service rebalance -q
