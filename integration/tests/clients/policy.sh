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
# netd saves the names a moment after a change.
fetch_without_netd() {
    local status=0
    sleep 1
    daemon kill n1
    nsenter -t "$pid" -n -m -r wget -qO- http://web:8080 || status=$?
    daemon start n1
    return $status
}
eventually fetch_without_netd

# A deploy drops no restriction, however often it is repeated. A new name gets what its file says.
eventually update shop_web --label-add netd.allow.to=none
for _ in 1 2; do refuses 'would lose the restriction netd.allow.to' deploy web; done
prints none service shop_web '{{index .Spec.Labels "netd.allow.to"}}'
deploy site >&2
eventually fetch site

netctl network update --allow-from-add '*:9100' front 2>&1 | grep 'shop_api finds shop_site on network front' >&2

# A guarded task keeps its target and its networks through a release that cannot start.
create edge --network front --publish 8000:8080 --update-order start-first web:1
eventually page 8000
update edge --publish-rm 8080 --publish-add 8000:7777 --network-rm front --reserve-memory 900T
eventually prints '*7777*' netctl port ls
for _ in {1..5}; do page 8000 >&2; done
netctl policy ls | grep -E '^edge +from +front' >&2
netctl service update --detach --env-add A=1 edge 2>&1 | grep 'still serve port 8000 on 8080' >&2

# A restricted target gets no more clients that way.
create admin --label netd.ports.from=203.0.113.9 --publish 8001:8080 --update-order start-first web:1
runs admin 1
update admin --label-add netd.ports.from=any --publish-rm 8080 --publish-add 8001:7778 --reserve-memory 900T
eventually prints '*7778*' netctl port ls
refuses '' page 8001

echo '{services: {idle: {image: "web:1", deploy: {replicas: 0}}}, networks: {default: {external: true, name: front, labels: [netd.allow.from=none]}}}' >external.yml
netctl stack deploy -c external.yml guest 2>&1 | grep 'netd.allow.from.*the network is external' >&2

docker network create -d overlay -o com.docker.network.bridge.enable_icc=false apart >&2
netctl network update --allow-from-rm none apart >&2
prints '' docker network inspect -f '{{index .Options "com.docker.network.bridge.enable_icc"}}' apart

# An automatic port stays one when a restriction names its number.
create auto --replicas 0 --publish 8080 web:1
eventually prints 30000 service auto '{{(index .Endpoint.Ports 0).PublishedPort}}'
for from in 192.0.2.7 any; do netctl service update -d --publish-add published=30000,target=8080,from=$from auto &>said; done
prints '*open to all*' cat said
prints 0 service auto '{{range .Spec.EndpointSpec.Ports}}{{.PublishedPort}}{{end}}'
