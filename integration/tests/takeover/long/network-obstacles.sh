# The nodes notice the servers, senders and connections that a move would cut off.
source "$(dirname "$0")/../prelude.sh"

touch docker.sock

with_volume n1 outer true
start inner --publish published=8083,target=80,mode=host \
    --mount "src=inner,dst=/data,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=$(swarm volume inspect -f '{{.Mountpoint}}' outer)" \
    web:1 httpd -f -p 0.0.0.0:80
swarm_runs inner
listens n1 inner 80
refuses 'port 8083 would refuse IPv6*it binds*outer' migrate plan

swarm run -d --name owner --stop-signal KILL -p 8084:8080 web:1 >/dev/null
start taker --replicas 0 --publish published=8084,target=80,mode=host web:1
refuses 'another server has its port 8084 on n1' migrate move taker

start logs --replicas 0 --publish published=12201,target=80,protocol=udp,mode=host web:1
refuses 'processes of n1*12201/udp' in_node n1 bash -c 'exec 3>/dev/udp/127.0.0.1/12201; "$@"' - "${MIGRATE[@]}" move logs

swarm network create -d overlay ring >/dev/null
start ring --replicas 2 --network ring --endpoint-mode dnsrr web:1 sh -c 'nc -ll -p 80 -e sleep 999 & while :; do nc tasks.ring 80 -e sleep 999; sleep 0.2; done'
nsenter --net="/run/netns/$LAB-n1" python3 -c 'import socket, time; server = socket.create_server(("", 2525)); time.sleep(999)' &>/dev/null &
start client web:1 sh -c 'while :; do nc $0 2525 -e sleep 999; sleep 0.2; done' "$NODE"
swarm run -d --name router --network none --stop-signal KILL -v "$PWD/docker.sock:/socket" web:1 >/dev/null
swarm_runs ring 2
swarm_runs client
has_socket n1 ring ESTABLISHED
has_socket n1 client "$NODE:2525 *ESTABLISHED"
refuses "router has Docker's socket*it uses $NODE:2525, a server of a node*connected to each other" migrate move client ring
prints '' netctl service ls -q
