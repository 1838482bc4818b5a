# Routes on every node: the choice of tasks, the client's address, restrictions, and the loss of the manager.
source "$(dirname "$0")/prelude.sh"
netctl network create app >/dev/null
serve web --replicas 2 --network app --constraint 'node.hostname!=n1' --route http://shop.test=8080 2>created.out
grep -q 'the cluster has no proxy' created.out
netctl proxy create >&2
refuses 'no node meets' netctl proxy update --constraint node.labels.edge==true
serve api --constraint node.hostname==n3 --route http://shop.test/api=8080 --route secure.test=8080
refuses '[route-taken]' serve other --route http://shop.test/api=80

for VIA in "${NODES[@]}"; do
    eventually prints '5 web.1 5 web.2' tally 2 'http://shop.test/[1-10]'
    eventually prints "1 api.1 $(outside_address) /api/x" get http://shop.test/api/x --header 'X-Forwarded-For: 192.0.2.1'
done
unset VIA
prints 404 status http://other.test/
prints 308 status http://secure.test/
prints '*shop.test/api *api *8080 *1*' netctl route ls
prints '*shop.test/api*' netctl traffic --http

# The proxy has no privileges, and no task reaches another one through its namespace.
pid=$(nsenter --net="/run/netns/$LAB-n1" sh -c 'pgrep --ns $$ --nslist net --exact netd-proxy')
prints $'Uid:\t65534\t*CapEff:\t0000000000000000' grep -e ^Uid -e ^CapEff "/proc/$pid/status"

# A running service gets its first route, which a policy does not close and a list does.
serve admin --network app --label netd.allow.from=none
refuses '[open-port]' netctl service update --route-add http://admin.test=8080 admin
netctl service update --route-add http://admin.test=8080 --label-add "netd.ports.from=$(outside_address)" admin >&2
for VIA in "${NODES[@]}"; do
    eventually prints '1 admin.1 *' get http://admin.test/
done
netctl service update --label-add netd.ports.from=192.0.2.0/24 admin >&2
for VIA in "${NODES[@]}"; do
    eventually prints 403 status http://admin.test/
done
netctl service rm admin >/dev/null
eventually prints 404 status http://admin.test/

# Without any manager, a restarted netd finds its proxy, and backends follow gossip.
VIA=${NODES[1]}
daemon kill n1
daemon kill n2
prints '5 web.1 5 web.2' tally 2 'http://shop.test/[1-10]'
daemon start n2
daemon kill n3
eventually prints '10 web.?' tally 2 'http://shop.test/[1-10]'
