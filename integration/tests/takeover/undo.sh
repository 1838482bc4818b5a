# A move whose task cannot start in netd is undone, and the swarm's task has its files again.
source "$(dirname "$0")/prelude.sh"

swarm node update --label-add disk=fast n1 >/dev/null
netctl node update --label-add disk=slow n1 >/dev/null
start db --constraint node.labels.disk==fast --mount src=named,dst=/data --mount dst=/data/unnamed web:1
swarm_runs db
in_swarm n1 db sh -c 'echo 1 | tee /data/file /data/unnamed/file' >/dev/null

refuses 'moving the volumes*undoing the move*the swarm runs these services again' migrate move db --ignore labels,unnamed
prints '1 1' sorted in_swarm n1 db cat /data/file /data/unnamed/file
prints '' docker service ls -q
