# `network_mode: service:NAME`: two tasks have one namespace, and move together.
source "$(dirname "$0")/prelude.sh"
mkdir log
deploy box <<END
services:
  vpn:
    image: web:1
    command: [sh, -c, 'trap "echo vpn >>/log/ends; exit" TERM; sleep 600 & wait']
    volumes: ["$PWD/log:/log"]
    ports: ["8000:8080"]
    healthcheck: {test: test ! -e /sick, interval: 200ms, retries: 1}
    deploy: {labels: {netd.scope: node}, restart_policy: {delay: 100ms}}
  app:
    image: web:1
    command: [sh, -c, 'trap "sleep 0.5; echo app >>/log/ends; exit" TERM; httpd -f -p 8080 -h /www & wait']
    volumes: ["$PWD/log:/log", "data:/data"]
    network_mode: service:vpn
    restart: "no"
    deploy: {labels: {netd.scope: node}}
volumes:
  data:
END
are_together() {
    local vpn app
    vpn=$(readlink "/proc/$(pid box_vpn)/ns/net") && app=$(readlink "/proc/$(pid box_app)/ns/net")
    [[ -n $vpn && $vpn == "$app" && $vpn != "${1-}" ]] && page 8000 && echo "$vpn" >namespace
}
eventually are_together
inside box_app nslookup -type=a vpn. >&2
inside box_vpn sh -c 'echo "# from the VPN" >>/etc/resolv.conf'
prints '*from the VPN' inside box_app cat /etc/resolv.conf
prints "$(inside box_vpn hostname -i)" inside box_app hostname -i
refuses 'has the network of box_vpn' docker stack deploy --resolve-image never -c box.yml box
refuses 'shared-network' netctl service scale box_vpn=2

update box_vpn --force
eventually are_together "$(<namespace)"
prints 'app vpn' xargs -a log/ends

rm log/ends
inside box_vpn touch /sick
eventually are_together "$(<namespace)"
prints 'app vpn' xargs -a log/ends

kill -KILL "$(pid box_vpn)"
eventually are_together "$(<namespace)"

node=$(running box_vpn '{{.Node}}')
docker node update --availability drain "$node" >&2
eventually are_together "$(<namespace)"
[[ $(running box_app '{{.Node}}') != "$node" ]] || fail "the tasks are still on $node"

# The provider follows a constraint of its guest.
docker node update --availability active "$node" >&2
update box_app --constraint-add "node.hostname==$node"
eventually are_together "$(<namespace)"
eventually prints "$node" running box_vpn '{{.Node}}'

docker service rm box_vpn >&2
eventually prints '*waiting for a running task of service box_vpn*' docker service ps --no-trunc box_app
runs box_app 0
