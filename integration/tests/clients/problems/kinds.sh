# Causes each kind of problem, and runs its next command in that state. The scripts about backups and volumes have their own kinds.
source "$(dirname "$0")/../prelude.sh"
need python3
make_cluster
prints 'No problems.' netctl problems

create waiting --constraint node.labels.disk==ssd web:1
create looping --entrypoint sh web:1 -c 'echo last words'
netctl service create --detach --name once --mode replicated-job --restart-condition none --image web:1 false >/dev/null
create paused --constraint node.hostname==n1 --update-monitor 1m --restart-condition none web:1
runs paused 1
update paused --entrypoint false
leads_on tasks-missing waiting
grep -q 'constraints not satisfied' next.out
leads_on tasks-failing looping
grep -q 'last words' next.out
netctl service rm looping >/dev/null
refuses '[tasks-missing]' netctl problems
prints '*netd_problem_start_time_seconds{problem="service/waiting",code="tasks-missing"*' api n1 /metrics
leads_on job-failed once
leads_on update-paused paused --detach
netctl service rm waiting once paused >/dev/null

# A process has the port of a service, on a node whose disk fills.
mkdir -p n2/volumes
mount -t tmpfs -o size=16m small n2/volumes
nsenter --net="/run/netns/$LAB-n2" python3 -m http.server 8080 &>server.out &
trap "umount --lazy $PWD/n2/volumes; kill $!" EXIT
eventually outside curl --silent --noproxy '*' --output /dev/null "http://${NODE%1}2:8080/"
create db --constraint node.hostname==n3 --mount src=data,dst=/data --publish 8080:80 web:1
leads_on disk-full n2
prints '*netd_disk_bytes 16777216*netd_problems{code="disk-full"} 1*' api n2 /metrics
prints '*disk *warn *n2/volumes has 16 MiB of 16 MiB free*' eval '"$PROGRAMS/netctl" --socket n2.sock doctor || true'
leads_on node-fault n2
grep -q 8080 next.out
create web --replicas 4 web:1
runs web 4
prints 'n1 n1 n3 n3' sorted running web '{{.Node}}'

netctl service create --name nightly --schedule manual --stop-grace-period 1h --constraint node.hostname==n3 --image web:1 sleep 1d >/dev/null
netctl service run --detach nightly >/dev/null
runs nightly 1
runs db 1
netctl node update --detach --availability drain n3 >&2
leads_on volume-stuck data
netctl node update --availability active n3 >&2
netctl address create "${NODE%.*}.50" --constraint node.hostname==n3 >&2

# The job's task ignores the signal, so the node loses its power while it shuts down.
nsenter --net="/run/netns/$LAB-n3" "$PROGRAMS/netd" shutdown --socket "$PWD/n3.sock" --instance "$LAB-n3" --state-dir "$PWD/n3" &
leads_on node-not-ready n3
kill $!
daemon kill n3
leads_on node-down n3
leads_on address-fault "${NODE%.*}.50"
leads_on job-late nightly --detach
eventually prints '*Node n3 is down*  - Service db lacks tasks*volume data on n3, and it has no backup*' eval 'netctl problems || true'
leads_on tasks-missing db
netctl address rm "${NODE%.*}.50" >&2

on n2 swarm leave >&2
leads_on node-left n2
prints 'n1 n3' sorted docker node ls --format '{{.Hostname}}'
