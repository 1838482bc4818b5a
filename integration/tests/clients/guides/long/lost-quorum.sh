# One of three managers continues alone with its services, and the others return as workers.
source "$(dirname "$0")/../prelude.sh"

managers() {
    sorted docker node ls --filter role=manager --format '{{.ManagerStatus}}'
}

stand_in nginx:stable
create web --constraint node.hostname==n1 --publish 8080:80 nginx:stable
runs web 1
netctl node promote n2 n3 >/dev/null
eventually prints 'Leader Reachable Reachable' managers
daemon kill n2
daemon kill n3

follow repair/lost-quorum.md
awaiting 'node ls'
awaiting '--stale' '*unreachable*unreachable*'
eventually prints nginx:stable page 8080
awaiting 'node ls' '*down*down*'
prints Leader managers
runs web 1

for node in n2 n3; do
    daemon start $node
    eventually prints ready docker node inspect --format '{{.Status.State}}' $node
    ON=$node eventually prints '*Role: *worker*' netctl cluster inspect
done
finish
eventually prints 'Leader Reachable Reachable' managers
