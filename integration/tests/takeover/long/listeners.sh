# A move is undone unless netd's task listens where the swarm's clients have found it.
source "$(dirname "$0")/../prelude.sh"

# A server may bind the address of its host name, but ports do not lead to that of its default route.
bound() {
    start "$1" --publish "published=$2,target=50051,mode=host" --restart-condition none web:1 sh -c "httpd -h /www -p $3:50051; sleep 999"
    swarm_runs "$1"
    eventually page "$2"
}
bound named 8093 '$(hostname -i)'
bound first 8094 '$(ip route get 192.0.2.1 | sed -n "s/.* src \([0-9.]*\).*/\1/p")'
migrate move named --ignore reruns,ipv6 >&2
page 8093 >&2
refuses 'first does not listen on port 50051' migrate move first --timeout 15s --ignore reruns,ipv6

# A high port is awaited if another service names it. This server gets none in netd.
start rpc --label com.docker.stack.namespace=rpc web:1 sh -c 'grep -q swarm/n1 /proc/self/mountinfo && httpd -p 50051; sleep 999'
start caller --label com.docker.stack.namespace=rpc --replicas 0 --env TARGET=rpc:50051 web:1
swarm_runs rpc
listens n1 rpc 50051
refuses 'rpc does not listen on port 50051' migrate move rpc --timeout 15s
