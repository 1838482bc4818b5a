# During a takeover netd refuses the names, ports, networks, volumes and node IDs that the swarm has, also the latest ones.
source "$(dirname "$0")/../prelude.sh"

for node in n1 n2; do with_volume $node twice touch /data/file; done
start_site web 8080
keep_requesting 8080
migrate move web --drain 4s >&2
migrate back web --drain 4s >&2

refuses 'ID of a node in the swarm' create other --constraint "node.id!=$(swarm node inspect -f '{{.ID}}' n2)" web:1
refuses 'service web has not moved' create web web:1
refuses 'port 8080/tcp has not moved' create other --publish 8080:80 web:1
refuses 'volume twice has not moved' create other --mount src=twice,dst=/data web:1

swarm run -d --name solo --stop-signal KILL -p 8090:8080 -v slot1:/data web:1 sh -c 'touch /data/file; sleep 999' >/dev/null
eventually swarm exec solo ls /data/file
migrate prepare >&2
refuses 'port 8090/tcp has not moved' create other --publish 8090:80 web:1
refuses 'volume slot1 has not moved' create other --mount 'src=slot{{.Task.Slot}},dst=/data' web:1
swarm rm -f solo >/dev/null
netctl volume import --node n1 slot1 -i web.tar >&2
create imported --replicas 0 --mount src=slot1,dst=/data web:1

# No `prepare` has seen these.
start newer --replicas 0 --mount src=fresh,dst=/data web:1
refuses 'service newer has not moved' create newer web:1
refuses 'volume fresh has not moved' create other --mount src=fresh,dst=/data web:1
with_volume n2 late touch /data/file
refuses 'volume late has not moved' create other --mount src=late,dst=/data web:1
refuses 'volume twice has not moved' on n2 run --rm -v twice:/data web:1 true
no_request_has_failed
