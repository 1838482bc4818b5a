# What the scenarios of the takeover share. Each node runs both netd and dockerd, and n1 is the manager of both clusters.
# `docker`, `netctl` and the functions of the clients' prelude lead to netd, and `swarm` leads to dockerd.
source "$(dirname "${BASH_SOURCE[0]}")/../clients/prelude.sh"
export NETCTL_DOCKER_SOCKET="$PWD/swarm/{name}.sock"
NODES=($(basename --multiple --suffix .sock swarm/*.sock))

# A job that is left, and above all a suspended one, would keep the test from ending.
end_jobs() {
    local status=$?
    kill -KILL $(jobs -p) 2>/dev/null || true
    ((status == 0)) || cat progress >&2
}
trap end_jobs EXIT
: >progress

swarm() {
    on swarm/n1 "$@"
}

# in_node NODE COMMAND...: runs a command in the network of a node.
in_node() {
    nsenter "--net=/run/netns/$LAB-$1" "${@:2}"
}

# swarm_container NODE SERVICE
swarm_container() {
    on "swarm/$1" ps -q -l -f status=running -f "label=com.docker.swarm.service.name=$2"
}

# in_swarm NODE SERVICE COMMAND...: runs a command in a task of the swarm.
in_swarm() {
    on "swarm/$1" exec "$(swarm_container "$1" "$2")" "${@:3}"
}

# swarm_service NAME TEMPLATE
swarm_service() {
    swarm service inspect --format "$2" "$1"
}

# with_volume NODE VOLUME COMMAND...: runs a command in a container of dockerd that has a volume at /data.
with_volume() {
    on "swarm/$1" run --rm --network none -v "$2:/data" web:1 "${@:3}"
}

# image NAME VOLUME COMMAND: gives dockerd the image NAME:1, which declares a volume and has the results of a command.
image() {
    swarm run --name "$1" --network none web:1 sh -c "$3"
    swarm commit --change "VOLUME $2" --change 'CMD ["sleep", "999"]' "$1" "$1:1" >/dev/null
    swarm rm "$1" >/dev/null
}

# start NAME ARGUMENT...: a service of the swarm whose tasks end and return quickly. Does not wait for them.
start() {
    local monitor=(--update-monitor 100ms --rollback-monitor 100ms)
    # Jobs take no settings for updates.
    [[ $* != *-job* ]] || monitor=()
    swarm service create -d --no-resolve-image --stop-signal KILL --restart-delay 100ms "${monitor[@]}" --name "$@" >/dev/null
}

# swarm_runs SERVICE [NUMBER]: waits until the swarm's manager knows that these tasks run, and has no update under way.
swarm_runs() {
    is_steady() {
        [[ $(swarm service ps -f desired-state=running --format '{{.CurrentState}}' "$1" | grep -c ^Running) == "$2" ]] &&
            [[ $(swarm_service "$1" '{{json .UpdateStatus}}') != *@(updating|rollback_started)* ]]
    }
    eventually is_steady "$1" "${2:-1}"
}

# has_socket NODE SERVICE PATTERN: waits until a task of the swarm has a connection whose line in `netstat` matches.
has_socket() {
    eventually in_swarm "$1" "$2" sh -c 'netstat -tn | grep "$0"' "$3"
}

# listens NODE SERVICE PORT
listens() {
    eventually prints "*:$3 *" in_swarm "$1" "$2" netstat -ltn
}

# unused VOLUME: waits until netd has cleaned up the tasks that had a volume.
unused() {
    eventually prints 0 netctl volume inspect -f '{{len .UsedBy}}' "$1"
}

# handover SERVICE: the state of its ports in netd.
handover() {
    service "$1" '{{index .Spec.Labels "netd.handover"}}'
}

# Waits until the manager of each cluster has all nodes.
await_nodes() {
    has_all() {
        [[ $("$1" node ls --format '{{.Status}}' | grep -c Ready) == "${#NODES[@]}" ]]
    }
    reaches_all() {
        [[ $(migrate plan || true) != *'blocked: node '* ]]
    }
    eventually has_all swarm
    eventually has_all docker
    eventually reaches_all
}

# Only scenarios with open requests need a drain, and they state one.
MIGRATE=("$PROGRAMS/netctl" --socket n1.sock migrate --drain 100ms)

migrate() {
    timeout --foreground $((2 * PATIENCE)) "${MIGRATE[@]}" "$@" 2>&1
}

# begin ARGUMENT...: starts `netctl migrate` as the process $command, with its output in the file `progress`.
begin() {
    : >progress
    "${MIGRATE[@]}" "$@" &>progress &
    command=$!
}

# reports TEXT: returns as soon as that command has printed a text.
reports() {
    timeout "$PATIENCE" grep -q "$1" <(tail -n +1 -f -s 0.1 --pid $command progress 2>&1) || fail "netctl has not reported '$1'"
}

# ends_badly [PATTERN]: waits until that command has failed, with a text in its output.
ends_badly() {
    wait $command && fail 'netctl has succeeded'
    prints "*${1-}*" cat progress
}

# keep_requesting PORT: sends one request after the other. Each is open for a while, so that some span a switch of ports.
keep_requesting() {
    request() {
        outside bash -c "exec 3<>/dev/tcp/$NODE/$1; sleep 0.2; printf 'GET / HTTP/1.0\r\n\r\n' >&3; timeout 10 cat <&3" | grep 'from an image'
    }
    until [[ -e stop ]]; do request "$1" || date '+failed at %T'; done &>answers &
    client=$!
}

no_request_has_failed() {
    touch stop
    wait $client
    prints 'from an image' sort -u answers
}

# The command of a task that ends at SIGTERM. With a file /linger it ends only when it is killed, which holds a move at its stop.
LINGERING='trap "while test -e /linger; do sleep 0.1; done; exit" TERM; sleep 999 & wait'

# Starts the stack `half` in the swarm: a client that can linger, and a server with the same volume.
deploy_half() {
    cat >half.yml <<END
version: "3.9"
x-deploy: &deploy {endpoint_mode: dnsrr, update_config: {monitor: 100ms}}
services:
  client: {image: "web:1", command: [sh, -c, '$LINGERING'], stop_grace_period: 2m, volumes: ["data:/data"], deploy: *deploy}
  server: {image: "web:1", stop_signal: SIGKILL, volumes: ["data:/data"], deploy: *deploy}
volumes: {data: {}}
END
    swarm stack deploy --resolve-image never -c half.yml half >&2
    swarm_runs half_client
    swarm_runs half_server
    in_swarm n1 half_server touch /data/file
}

# Starts the services `store` and `writer` in the swarm. When the writer stops, it adds the row `last` by the store's host port.
start_store_and_writer() {
    local common=(--network rows --endpoint-mode dnsrr --stop-signal TERM)
    swarm network create -d overlay rows >/dev/null
    start store "${common[@]}" --constraint 'node.hostname == n1' -p mode=host,target=5432,published=5432 --mount src=store,dst=/data web:1 \
        sh -c 'trap "exit 0" TERM; nc -ll -p 5432 -e sh -c "head -1 >>/data/rows" & wait'
    start writer "${common[@]}" --mount src=writer,dst=/data web:1 \
        sh -c 'trap "echo last | nc -w 5 $0 $1; exit 0" TERM; httpd -p 80; while :; do nc -w 1 $0 $1 </dev/null; sleep 2; done & wait' "$NODE" 5432
    swarm_runs store
    swarm_runs writer
    eventually in_swarm n1 store ls /data/rows
    listens n1 writer 80
    has_socket n1 writer ':5432 *TIME_WAIT'
}

# Starts the service `db` on n2 of the swarm, with a file in the volume `named` and another in an unnamed one.
start_db() {
    swarm node update --label-add disk=fast n2 >/dev/null
    start db --constraint node.labels.disk==fast --constraint "node.id==$(swarm node inspect -f '{{.ID}}' n2)" \
        --mount src=named,dst=/data --mount dst=/data/unnamed web:1
    swarm_runs db
    in_swarm n2 db sh -c 'echo 1 | tee /data/file /data/unnamed/file' >/dev/null
}

# start_site NAME PORT [OPTION]...: a server without data on n1 of the swarm, with a host port.
start_site() {
    start "$1" --constraint node.hostname==n1 --publish "published=$2,target=8080,mode=host" "${@:3}" web:1
    swarm_runs "$1"
    listens n1 "$1" 8080
}

# Starts the service `loose` in the swarm: a server with a host port on any node, and on the network `near`.
start_loose() {
    swarm network create -d overlay --attachable --subnet 10.77.0.0/24 --gateway 10.77.0.254 near >/dev/null
    start loose --network near --endpoint-mode dnsrr --publish published=8081,target=8080,mode=host web:1
    swarm_runs loose
    listens "$(swarm service ps --format '{{.Node}}' loose)" loose 8080
}

for node in "${NODES[@]}"; do on "swarm/$node" load -q -i web.tar >/dev/null; done
await_nodes
