# A node joins, a drain moves a volume with its files, and a manager is removed.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
ON=n3 netctl cluster leave >/dev/null
eventually netctl node rm n3

follow operate/nodes.md "s/SWMTKN-1-…/$(netctl cluster token --quiet worker)/"
awaiting 'node ls' '*n3 *'

create web --replicas 3 nginx:stable
create db --constraint node.hostname==n2 --mount src=data,dst=/data nginx:stable
runs web 3
runs db 1
netctl service update --constraint-rm node.hostname==n2 db >/dev/null
inside db sh -c 'echo order >/data/row'
upto 'drain n2'
runs db 1
prints 'n[13]' running db '{{.Node}}'
prints order inside db cat /data/row
awaiting 'volume ls'

awaiting 'node ls' '*reachable*reachable*'
awaiting 'node rm'
finish
prints 'n1 n2' sorted docker node ls --format '{{.Hostname}}'
runs db 1
prints order inside db cat /data/row
