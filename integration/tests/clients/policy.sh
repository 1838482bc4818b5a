# Policies of a stack that Docker's client deploys.
source "$(dirname "$0")/prelude.sh"
docker swarm init --advertise-addr "$NODE" >&2
docker load -q -i web.tar >&2
netctl network create --allow-from traefik front >&2
deploy() {
    docker stack deploy --prune --resolve-image never -c - shop <<END
version: "3.8"
services:
  api: {image: "web:1", stop_signal: KILL, networks: [default, front], command: [sleep, "999"]}
  $1: {image: "web:1", stop_signal: KILL, networks: [default, front]}
networks: {front: {external: true}}
END
}
fetch() { inside shop_api wget -qO- "http://$1:8080"; }

# Names lead to the network that admits the client, also while netd restarts.
deploy web >&2
eventually fetch web
refuses refused fetch web.front
pid=$(docker inspect -f '{{.State.Pid}}' "$(docker ps -q -f name=shop_api)")
sleep 2
daemon kill n1
eventually nsenter -t "$pid" -n -m -r wget -qO- http://web:8080
daemon start n1

# A rename keeps the service up, and restricted.
eventually update shop_web --label-add netd.allow.to=none
refuses 'runs with the restrictions' deploy site
eventually fetch site
prints none service shop_site '{{index .Spec.Labels "netd.allow.to"}}'
deploy site 2>&1 | grep 'loses the restriction' >&2

netctl network update --allow-from-add '*:9100' front 2>&1 | grep 'shop_api finds shop_site on network front' >&2

# A guarded task keeps its target and its networks through a release that cannot start.
create edge --network front --publish 8000:8080 --update-order start-first web:1
eventually page 8000
update edge --publish-rm 8080 --publish-add 8000:7777 --network-rm front --reserve-memory 900T
eventually prints '*7777*' netctl port ls
for _ in {1..5}; do page 8000 >&2; done
netctl policy ls | grep -E '^edge +from +front' >&2
