# A container of dockerd and a moved task reach each other by published ports, and not by their own addresses.
source "$(dirname "$0")/../prelude.sh"

start_site web 8080
migrate move web >&2
swarm run -d --name lone --stop-signal KILL -p 8091:8080 web:1 >/dev/null
eventually page 8091

prints 'from an image' inside web timeout 5 wget -qO- "$NODE:8091"
prints 'from an image' inside web sh -c 'timeout 5 wget -qO- "$(ip route | awk "/default/ {print \$3}"):8091"'
prints 'from an image' swarm exec lone timeout 5 wget -qO- "$NODE:8080"

lone=$(swarm inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' lone)
prints '' inside web sh -c "timeout 1 wget -qO- $lone:8080 2>/dev/null || true"
prefix=$(ip -n "$LAB-n1" -4 -o route | awk '/dev ni/ {split($1, bytes, "."); print bytes[1] "." bytes[2] "."; exit}')
ingress=$(inside web ip -4 -o address | awk -v prefix="$prefix" 'index($4, prefix) == 1 {print $4}')
prints 'from an image' in_node n1 curl -sm 5 "${ingress%/*}:8080"
prints '' swarm exec lone sh -c "timeout 1 wget -qO- ${ingress%/*}:8080 2>/dev/null || true"
