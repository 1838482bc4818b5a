# A port can have one address, a port on all addresses leaves other loopback addresses alone, and a network can state its outbound address.
source "$(dirname "$0")/prelude.sh"
second=${NODE%.*}.77
ip -n "$LAB-n1" address add "$second/24" dev eth0
on_node() {
    ip netns exec "$LAB-n1" "$@"
}
local_page() {
    on_node curl --silent --show-error --noproxy '*' --max-time 5 "http://$1/"
}
deploy shop <<END
services:
  web:
    image: web:1
    stop_signal: KILL
    deploy: {placement: {constraints: [node.hostname==n1]}}
    ports: ["$second:8001:8080", "127.0.0.1:8001:8080", "8002:8080", "127.0.0.2:8003:8080"]
networks:
  default:
    driver_opts: {com.docker.network.host_ipv4: $second}
END
eventually prints 'from an image' page 8001 "$second"
refuses 'connect' page 8001
for place in 127.0.0.1:8001 127.0.0.1:8002 127.0.1.1:8002 127.0.0.2:8003; do
    prints 'from an image' local_page $place
done
for place in 127.0.0.53:8002 127.0.0.1:8003; do
    refuses 'connect' local_page $place
done
on_node python3 -c 'import socket; socket.create_server(("127.0.0.53", 8002))'

# The address outlives an update by Docker's client, which cannot state it.
update shop_web --env-add A=1
eventually prints completed service shop_web '{{.UpdateStatus.State}}'
refuses 'connect' page 8001
netctl port open 8001 >&2
eventually prints 'from an image' page 8001

outside python3 -c '
import socket
socket.setdefaulttimeout(60)
client, (address, _) = socket.create_server(("", 8025)).accept()
client.send(address.encode())' &
eventually prints "$second" inside shop_web nc "$(outside_address)" 8025
wait
ip -n "$LAB-n1" address delete "$second/24" dev eth0
eventually prints "*outbound address $second, which the node lacks*" api n1 /netd/v1/status
refuses 'is not a unicast address' docker network create --driver overlay --opt com.docker.network.host_ipv4=::1 wrong
