# The ports in host mode of the services that an address names answer on it, wherever their tasks run. Others never do.
source "$(dirname "$0")/prelude.sh"
make_cluster
address=${NODE%.*}.50
# Nodes do without an ingress network, but no port does.
docker network rm ingress <<<y >&2
create plain --mode global web:1
runs plain 3
netctl service create -d --name closed --replicas 0 --publish published=8200,target=80,mode=host --image web:1 2>&1 | grep 'stay closed' >&2
netctl address create "$address" 2>&1 | grep 'no published port answers' >&2
netctl address rm "$address" >&2
docker network create -d overlay --ingress ingress >&2
refuses 'because service' docker network rm ingress <<<y
netctl service rm plain closed >&2

netctl address create "$address" --constraint node.hostname==n2 --constraint node.labels.edge!=no >&2
eventually refuses 'no other node can hold' docker node update --label-add edge=no n2
refuses 'no other node can hold' on n2 swarm leave
deploy() {
    docker stack deploy --prune --resolve-image never -c - shop <<END
version: "3.8"
services:
  $1: {image: "web:1", ports: [{published: 8200, target: 80, mode: $2}], deploy: {replicas: 0, placement: {constraints: [node.hostname==n3]}}}
END
}
deploy web ingress >&2
deploy web host 2>&1 | grep 'does not forward 8200/tcp to shop_web' >&2
netctl address rm "$address" >&2

# Only n1 has the interface.
ip -n "$LAB-n1" link add edge0 up type veth peer edge1
ip -n "$LAB-n1" link set edge1 up
netctl address create 198.19.61.50 --interface edge0 --constraint node.labels.edge!=no >&2
eventually prints '*n2: it has no interface*n3: it has no interface*' netctl address ls --no-trunc
refuses 'no other node can hold' docker node update --label-add edge=no n1
netctl address rm 198.19.61.50 >&2
ip -n "$LAB-n1" link delete edge0

# Servers that it cannot forward to.
docker run -d --name solo --stop-signal KILL -p 8300:8080 web:1 >&2
create bare --network host --constraint node.hostname==n1 web:1
runs bare 1
netctl address create "$address" --constraint node.labels.edge!=no --forward late >&2
is_warned() {
    netctl address move "$address" n1 && netctl address move "$address" n2 2>&1 | grep 'does not reach bare, solo'
}
eventually is_warned
docker create -p 8301:8080 web:1 2>&1 | grep 'only while it is on this node' >&2
netctl address move "$address" n1 >&2
refuses 'does not reach bare, solo' docker node update --label-add edge=no n1
prints n1 docker node update --availability drain n1
netctl node update --availability active n1 >&2
# The container keeps its port against a later service.
create late --constraint node.hostname==n2 --publish published=8300,target=81,mode=host web:1
runs late 1
eventually netctl address move "$address" n1
eventually prints '*n1: it has another server on 8300/tcp than late*' netctl address ls --no-trunc
eventually page 8300 "$address"
netctl service rm late >&2
docker rm -f solo >&2
netctl service rm bare >&2
netctl address rm "$address" >&2

# Services on different nodes share it, and one that it does not name stays private on any holder.
on_host() {
    create "$1" --publish "published=$2,target=8080,mode=host" "${@:3}" web:1
}
on_host front 80 --constraint node.hostname==n2
on_host admin 443 --constraint node.hostname==n3
on_host twin 80 --constraint node.hostname==n3
on_host proxy 8443 --mode global
runs front 1
runs admin 1
runs twin 1
runs proxy 3
netctl node update --label-add edge=no n3 >&2
refuses 'names no service' netctl address create "$address" --forward all
refuses 'published by front, twin' netctl address create "$address" --forward 80
netctl address create "$address" --constraint node.labels.edge!=no --forward front,8443 2>warned >/dev/null
grep 'ports of admin, shop_web, twin in host mode do not answer' warned >&2
netctl address move "$address" n1 >&2
eventually page 80 "$address"
refuses 'connect' page 80
refuses 'connect' page 443 "$address"
docker node update --label-rm edge n3 >&2
eventually netctl address move "$address" n3
eventually page 80 "$address"
page 443 "$(ip -n "$LAB-n3" -4 -o address show eth0 | awk '{sub("/.*", "", $4); print $4; exit}')" >&2
refuses 'connect' page 443 "$address"
netctl service rm twin >&2
netctl address update "$address" --forward front,proxy,admin >&2
eventually page 443 "$address"
netctl address update "$address" --forward front,proxy &>said
prints '*no longer forwards admin:443/tcp*' cat said
eventually refuses 'connect' page 443 "$address"
netctl address move "$address" n1 >&2

# No request fails while the proxy of each node restarts, or netd on the node of a task.
until [[ -e stop ]]; do
    { page 80 "$address" && page 8443 "$address"; } || echo failed
    sleep 0.2
done &>answers &
trap "kill $!" EXIT
netctl service restart proxy >&2
daemon kill n2
daemon start n2
eventually prints 'n? n?n?' netctl address ls --format '{{range .Holders}}{{.}}{{end}} {{range .Standbys}}{{.}}{{end}}'
touch stop
wait $!
trap - EXIT
[[ $(<answers) != *failed* ]] || fail "$(uniq -c answers)"

# A list holds though the node of the task does not hear of it.
daemon kill n2
update front --label-add netd.ports.from=192.0.2.0/24
eventually refuses 'connect' page 80 "$address"
for node in n1 n3; do eventually refuses 'connect' nsenter "--net=/run/netns/$LAB-$node" curl -sSm 5 "$address"; done
eventually prints '*n2*[Dd]own*' netctl node ls
netctl service rm front 2>&1 | grep 'node n2 does not answer' >&2
