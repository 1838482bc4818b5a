# Starts a cluster for the scripts of this directory.
source "$(dirname "$0")/../prelude.sh"

# address NODE
address() {
    ip -n "$LAB-$1" -4 -o address show eth0 | sed -n '1s/.* inet \([^/]*\).*/\1/p'
}

# pid SERVICE: the first process of its task.
pid() {
    local node task
    read -r node task <<<"$(running "$1" '{{.Node}} {{.ID}}')"
    on "$node" inspect --format '{{.State.Pid}}' "$(on "$node" ps -q --filter "label=com.docker.swarm.task.id=$task")"
}

# beside PID COMMAND...: runs a program of the host in the network namespace of a process.
beside() {
    nsenter --net --target "$1" "${@:2}"
}

# own_address PID FAMILY: that of a task on its first network; FAMILY is 4 or 6.
own_address() {
    beside "$1" ip "-$2" -o address show eth0 scope global | sed -n '1s/.* inet6\? \([^/]*\).*/\1/p'
}

# deploy NAME [OPTION]...: a stack from the Compose file in the input.
deploy() {
    cat >"$1.yml"
    netctl stack deploy "$1" --quiet --file "$1.yml" "${@:2}" >&2
}

make_cluster
