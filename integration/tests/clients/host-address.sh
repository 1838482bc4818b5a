# An address serves the one task of a port in host mode through an update, and follows it from a node without netd.
source "$(dirname "$0")/prelude.sh"
make_cluster
address=${NODE%.*}.50
netctl address create "$address" --constraint node.hostname==n2 --constraint node.labels.edge!=no >&2
eventually refuses 'no other node can hold' docker node update --label-add edge=no n2
refuses 'no other node can hold' on n2 swarm leave
netctl address rm "$address" >&2

# Only n1 has the interface.
ip -n "$LAB-n1" link add edge0 up type veth peer edge1
ip -n "$LAB-n1" link set edge1 up
netctl address create 198.19.61.50 --interface edge0 --constraint node.labels.edge!=no >&2
eventually prints '*n2: it has no interface*n3: it has no interface*' netctl address ls --no-trunc
refuses 'no other node can hold' docker node update --label-add edge=no n1
netctl address rm 198.19.61.50 >&2
ip -n "$LAB-n1" link delete edge0

# Servers that it cannot follow.
docker run -d --name solo --stop-signal KILL -p 8300:8080 web:1 >&2
create bare --network host --constraint node.hostname==n1 web:1
runs bare 1
netctl address create "$address" --port none --constraint node.labels.edge!=no >&2
is_warned() {
    netctl address move "$address" n1 && netctl address move "$address" n2 2>&1 | grep 'does not follow bare, solo'
}
eventually is_warned
netctl address move "$address" n1 >&2
refuses 'does not follow bare, solo' docker node update --label-add edge=no n1
prints n1 docker node update --availability drain n1
netctl node update --availability active n1 >&2
docker rm -f solo >&2
netctl service rm bare >&2
netctl address rm "$address" >&2

# A port for the node itself attracts no address, and a node with a competitor needs netctl.
create front --constraint node.hostname==n2 --publish published=80,target=8080,mode=host web:1
create admin --constraint node.hostname==n3 --publish published=443,target=8080,mode=host web:1
runs front 1
runs admin 1
netctl node update --label-add front=yes n2 >&2
netctl address create "$address" --constraint node.labels.front==yes >&2
refuses 'only one of admin and front' docker node update --label-add front=yes n3
update admin --label-add netd.ports.from=127.0.0.0/8
is_unoffered() { [[ $(netctl address ls --no-trunc) != *'no task for 443'* ]]; }
eventually is_unoffered
netctl node update --label-add front=yes n3 >&2
eventually prints 'n2 n3' netctl address ls --format '{{range .Holders}}{{.}}{{end}} {{range .Standbys}}{{.}}{{end}}'
refuses 'would not stay' netctl address move "$address" n3
netctl service rm front admin >&2
netctl address rm "$address" >&2

# It returns after the restart of a proxy on all nodes.
create proxy --mode global --publish published=443,target=8080,mode=host web:1
runs proxy 3
netctl address create "$address" --constraint node.labels.edge!=no >&2
for node in n1 n2 n3; do
    [[ -z $(ip -n "$LAB-$node" address show to "$address") ]] || home=$node
done
netctl service restart proxy >&2
eventually prints "$home" netctl address ls --format '{{range .Holders}}{{.}}{{end}}'
update proxy --constraint-add "node.hostname==$home"
runs proxy 1
eventually refuses 'loses proxy' docker node update --label-add edge=no "$home"
netctl address rm "$address" >&2
netctl address create "$address" --constraint "node.hostname==$home" >&2
update proxy --constraint-rm "node.hostname==$home" --constraint-add node.labels.proxy!=no
runs proxy 3
eventually refuses 'loses proxy' docker node update --label-add proxy=no "$home"
netctl service rm proxy >&2
netctl address rm "$address" >&2

create web --constraint node.hostname!=n1 --publish published=80,target=8080,mode=host --update-order start-first web:1
runs web 1
netctl address create "$address" >&2
eventually page 80 "$address"
until [[ -e stop ]]; do
    page 80 "$address" || echo failed
    sleep 0.2
done &>answers &
trap "kill $!" EXIT
netctl service restart web >&2
runs web 1
touch stop
wait $!
trap - EXIT
# The move resets an open connection.
(($(grep -c failed answers) <= 1)) || fail "$(uniq -c answers)"

lost=$(running web '{{.Node}}')
other=$(printf '%s\n' n2 n3 | grep -v "$lost")
daemon kill "$lost"
has_moved() {
    netctl address ls | grep "one  *$other " && page 80 "$address"
}
eventually has_moved
prints '' ip -n "$LAB-$lost" address show to "$address"

# With no other node for its task, the port keeps the address through a long stop of netd.
is_kept() {
    ip -n "$LAB-$other" address show to "$address" | grep -E 'valid_lft [0-9]{3}sec'
}
eventually is_kept
shows_loss() {
    netctl node ls | grep "$lost.* [Dd]own"
}
eventually shows_loss
daemon kill "$other"
# n1 may have that note before gossip has lost the holder.
is_refused() {
    netctl address ls --no-trunc | grep 'one  *- .*n1: the address is in use'
}
eventually is_refused
refuses "start netd on*$other" netctl address move "$address" n1
netctl service rm web 2>&1 | grep "node $lost does not answer" >&2
