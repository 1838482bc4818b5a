# The history of a manager with two workers, and tasks on other nodes.
source "$(dirname "$0")/prelude.sh"
need docker
exec >/dev/null

create web --constraint node.hostname==n2 --mount type=tmpfs,dst=/scratch --health-cmd true --health-interval 500ms web:1
create sick --constraint node.hostname==n3 --restart-condition none --health-cmd 'echo "disk $((40 + 2)) is full"; exit 1' \
    --health-interval 500ms --health-retries 1 web:1
runs web 1
task=$(running web '{{.ID}}')

prints 'from an image' netctl exec "$task" cat /www/index.html
prints piped netctl exec -i "$task" cat <<<piped
prints '*httpd -f*' netctl top "$task"
prints '*web.1 *% *B *' netctl stats web.1
prints '*web:1*' netctl task inspect "$task"
prints '*healthy*' netctl task inspect "$task"
prints '*/scratch*' netctl task inspect "$task"

docker run --detach --name local --stop-signal KILL --network none web:1
docker exec local echo sesame
prints '*user *: exec local*' netctl events --all --type request

eventually prints '*task sick.1 on n3 has failed*disk 42 is full*' netctl events --service sick --warnings
netctl service scale web=0
netctl service rm sick
"$PROGRAMS/netd-lab" kill --name "$LAB" n3
eventually prints '*node n3 is down: ?*' netctl events --node n3

# The log has these events, and no routine.
prints 1 grep -c 'task sick.1 on n3 has failed' n1.log
prints 1 grep -c 'node n3 is down' n1.log
refuses '' grep 'topology applied' n1.log

# All of it survives a crash, also one in the midst of a line.
"$PROGRAMS/netd-lab" kill --name "$LAB" n1
for file in $(find . -path '*n1*/history/*.jsonl'); do printf '{"Time":"20' >>"$file"; done
[[ $file ]] || fail 'no history files'
"$PROGRAMS/netd-lab" start --name "$LAB" n1
eventually prints '*user *: create service web*web.1 on n2 runs*scaled from 1 to 0*its service is scaled down*' \
    netctl events --since 24h --service web
prints '*disk 42 is full*' netctl events --service sick
prints 2 count grep 'has started' <(netctl events --node n1)
prints '*service create*name=sick*' docker events --since 10m --until 0s --filter type=service
prints '*task*failed*' docker events --since 10m --until 0s --filter type=task
prints '*exec_start: echo sesame*' docker events --since 10m --until 0s --filter type=container
prints 1 count grep 'state.new=down' <(docker events --since 10m --until 0s --filter type=node)

# A new manager gets the earlier changes from the log, and records them with their own time.
sleep 1
now=$(date --utc +%FT%T.%NZ)
netctl node promote n2
eventually prints '*node n3 is down*' "$PROGRAMS/netctl" --socket n2.sock events --node n3
refuses '' grep 'n3 is down' <(netctl events --since "$now")
prints 1 count grep 'node n3 is down' <(netctl events)
