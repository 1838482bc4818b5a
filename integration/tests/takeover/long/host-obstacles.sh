# The nodes notice the settings of their hosts that netd would bypass, and a refused move changes nothing.
source "$(dirname "$0")/../prelude.sh"

echo swarm | swarm secret create name - >/dev/null
start_site web 8080 --secret name

filter() { in_node n1 iptables -t raw "$1" PREROUTING -s 203.0.113.9 -j DROP; }
filter -A
refuses 'rules of its own in PREROUTING' migrate move web
filter -D

ip -n "$LAB-n1" route add unreachable 203.0.113.9
refuses 'such as `unreachable 203.0.113.9`' migrate move web
ip -n "$LAB-n1" route del 203.0.113.9

# Clients of dockerd's TCP port would miss the moved services.
nsenter --net="/run/netns/$LAB-n1" busybox nc -l -p 2375 &
eventually prints '?*' in_node n1 ss -Hltn 'sport = 2375'
refuses "port of Docker's API*--ignore hosts" migrate plan
kill $!

start meshed --replicas 0 --publish 8085:80 web:1
eventually prints 1 swarm_service meshed '{{len .Endpoint.VirtualIPs}}'
ip -n "$LAB-n1" address add 2001:db8:9::1/128 dev lo
refuses 'answer on the public IPv6 addresses of n1' migrate move meshed
ip -n "$LAB-n1" address del 2001:db8:9::1/128 dev lo
swarm service rm meshed >/dev/null
prints '' netctl service ls -q
prints '' netctl secret ls -q

echo other | netctl secret create name - >/dev/null
netctl node update --availability pause n2 >/dev/null
refuses 'n2 stays "pause"*secret name has other data' migrate prepare
