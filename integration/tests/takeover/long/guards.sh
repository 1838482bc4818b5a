# A moved service has only its own constraints, and another `move` repairs the swarm's lock and dockerd's guards.
source "$(dirname "$0")/../prelude.sh"

start_db
migrate move db >&2
prints 2 service db '{{len .Spec.TaskTemplate.Placement.Constraints}}'

swarm service update -d --replicas 1 --config-rm service-has-moved-to-netd --constraint-rm node.id==moved-to-netd db >/dev/null
prints '*started db in the swarm again*' migrate status
migrate move db >&2

swarm node update --label-add late=yes n2 >/dev/null
prints '*n2 does not get late=*' migrate prepare

on swarm/n2 system prune --volumes -f >/dev/null
refuses 'has-moved-to-netd' with_volume n2 named true
on swarm/n2 volume rm named >/dev/null
prints '*n2: dockerd would start a container on a new volume named*' migrate status
migrate move db >&2
refuses 'has-moved-to-netd' with_volume n2 named true

migrate back db --ignore unnamed >&2
prints '1 1' sorted in_swarm n2 db cat /data/file /data/unnamed/file
