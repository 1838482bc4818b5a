# What the scripts here share. They run in the directory of a lab of three nodes, with LAB (its name), NODE (the address
# of n1), PROGRAMS (the directory of netd) and CLIENTS (that of clients.sh) in the environment.
set -Eeuo pipefail
trap 'echo "${BASH_SOURCE[0]##*/}:$LINENO: status $?: $BASH_COMMAND" >&2' ERR

HERE=$(dirname "${BASH_SOURCE[0]}")
DOCKER=docker
unset "${!DOCKER_@}"
export DOCKER_HOST=unix://$PWD/n1.sock DOCKER_CONFIG=$PWD/docker LC_ALL=C.UTF-8
# Seconds that one step may take.
export PATIENCE=$((60 * ${NETD_TEST_SLOWNESS:-1}))

fail() {
    local frame=0
    echo "failed: $*" >&2
    while caller $((frame++)) >&2; do :; done
    exit 1
}

skip() {
    echo "SKIPPED: $*"
    exit 0
}

need() {
    local program
    for program; do
        type -P "$program" >/dev/null || skip "$program is not installed"
    done
}

# unpacked NAME: sets TOOLS to the directory of a program of integration/clients.sh.
unpacked() {
    export TOOLS=$CLIENTS/$1
    [[ -f $TOOLS/installed ]] || skip "needs $1, which setup has not unpacked"
}

# on NODE ARGUMENT...: the docker command line.
on() {
    DOCKER_HOST=unix://$PWD/$1.sock timeout --foreground --kill-after 5 "$PATIENCE" "$DOCKER" "${@:2}"
}

docker() {
    on n1 "$@"
}

netctl() {
    timeout --foreground "$PATIENCE" "$PROGRAMS/netctl" --socket n1.sock "$@"
}

# api NODE PATH [OPTION OF CURL]...
api() {
    curl --silent --show-error --noproxy '*' --max-time "$PATIENCE" --unix-socket "$1.sock" "${@:3}" "http://localhost$2"
}

# page PORT [ADDRESS]: what a client outside the cluster gets.
page() {
    ip netns exec "$LAB-client" curl --silent --show-error --noproxy '*' --max-time 5 "http://${2:-$NODE}:$1/"
}

# prints PATTERN COMMAND...: the command succeeds, and all its output matches the pattern of the shell.
prints() {
    local output
    output=$(trap - ERR && "${@:2}") || fail "${*:2}: status $?: $output"
    [[ $output == $1 ]] || fail "${*:2}: expected '$1', got '$output'"
}

# refuses TEXT COMMAND...: the command fails, and says so.
refuses() {
    local output status=0
    output=$(trap - ERR && "${@:2}" 2>&1) || status=$?
    ((status != 0)) || fail "${*:2}: expected the error '$1', got success: $output"
    # The status of timeout(1).
    ((status != 124)) || fail "${*:2}: expected the error '$1', but the command has not ended: $output"
    [[ $output == *$1* ]] || fail "${*:2}: expected the error '$1', got '$output'"
}

eventually() {
    local output deadline=$((SECONDS + PATIENCE))
    until output=$(trap - ERR && "$@" 2>&1); do
        ((SECONDS < deadline)) || fail "after $PATIENCE s: $*: $output"
        sleep 0.2
    done
}

# The lines that a command prints, sorted, in one line.
sorted() {
    "$@" | sort | paste --serial --delimiters ' '
}

count() {
    "$@" | wc --lines
}

load_image() {
    local node
    for node in n1 n2 n3; do
        prints '*Loaded image*' api $node /images/load --header 'Content-Type: application/x-tar' --data-binary @web.tar
    done
}

# Makes n1 the manager of n2 and n3 with the docker command line.
make_cluster() {
    local node
    prints 'Swarm initialized*docker swarm join --token SWMTKN-1-*' docker swarm init --advertise-addr "$NODE"
    for node in n2 n3; do
        prints 'This node joined a swarm as a worker.' on $node swarm join --token "$(docker swarm join-token -q worker)" "$NODE:2377"
    done
    for node in n1 n2 n3; do
        prints 'Loaded image: web:1' on $node load -q -i web.tar
    done
    eventually prints 'Ready Ready Ready' sorted docker node ls --format '{{.Status}}'
}

# create NAME ARGUMENT...: a service whose tasks end and return quickly. Does not wait for them.
create() {
    docker service create --detach --no-resolve-image --stop-signal KILL --restart-delay 100ms --update-monitor 100ms \
        --rollback-monitor 100ms --name "$@" >/dev/null
}

# update NAME ARGUMENT...: does not wait for the tasks.
update() {
    docker service update --detach "${@:2}" "$1" >/dev/null
}

# service NAME TEMPLATE
service() {
    docker service inspect --format "$2" "$1"
}

# running SERVICE TEMPLATE: a line for each task that runs.
running() {
    docker service ps --no-trunc --format "{{.CurrentState}}|$2" "$1" | sed -n 's/^Running[^|]*|//p'
}

# runs SERVICE NUMBER: waits for this number of tasks.
runs() {
    eventually prints "$2" count running "$1" '{{.ID}}'
}

# inside SERVICE COMMAND...: runs a command in a task, on whichever node that is.
inside() {
    local node task
    read -r node task <<<"$(running "$1" '{{.Node}} {{.ID}}')"
    on "$node" exec "$(on "$node" ps -q --filter "label=com.docker.swarm.task.id=$task")" "${@:2}"
}

# outside COMMAND...: runs a command beside the client, whose address `outside_address` prints.
outside() {
    nsenter --net="/run/netns/$LAB-client" "$@"
}

outside_address() {
    outside ip -4 -o route get "$NODE" | sed 's/.* src \([^ ]*\).*/\1/'
}

# daemon kill|start NODE
daemon() {
    "$PROGRAMS/netd-lab" "$1" --name "$LAB" "$2" >/dev/null
}

# leads_on CODE OBJECT [ARGUMENT]...: waits for a problem, and runs its next command on the node that the problem names, or else on
# $MANAGER or n1. A command that reports a fault may exit with 1, but none may fail with an error.
leads_on() {
    local node next status=0 manager=${MANAGER:-n1}
    local template="{{if and (eq .Code \"$1\") (eq .Object \"$2\")}}{{or .NextOn \"$manager\"}} {{.Next}}{{end}}"
    # The list exits with 1.
    find_problem() { { "$PROGRAMS/netctl" --socket "$manager.sock" problems --format "$template" || true; } | grep . >next.line; }
    (eventually find_problem) || fail "no problem $1 of $2: $("$PROGRAMS/netctl" --socket "$manager.sock" problems 2>&1)"
    read -r node next <next.line
    NETD_HOST=$PWD/$node.sock PATH=$PROGRAMS:$PATH timeout "$PATIENCE" sh -c "$next ${*:3}" &>next.out || status=$?
    ((status <= 1)) && ! grep -q '^netctl: error' next.out || fail "$1: $next: status $status: $(<next.out)"
}
