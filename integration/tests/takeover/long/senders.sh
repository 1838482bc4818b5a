# A return would cut off a sender of the node. A task on the network `host` sees the sockets of dockerd's proxies, and need not have those.
source "$(dirname "$0")/../prelude.sh"

stack=(--label com.docker.stack.namespace=logs --constraint node.hostname==n1)
start logs "${stack[@]}" --publish published=12201,target=80,protocol=udp,mode=host --publish published=12202,target=8080,mode=host web:1
start exporter "${stack[@]}" --network host web:1 sleep 999
swarm_runs logs
swarm_runs exporter
listens n1 logs 8080

migrate move logs --stop-order exporter,logs >&2
refuses 'processes of n1*12201/udp' in_node n1 bash -c 'exec 3>/dev/udp/127.0.0.1/12201; "$@"' - "${MIGRATE[@]}" back logs
migrate back logs >&2
