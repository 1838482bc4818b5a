# A plan has netd's own refusals, and the volumes in which the nodes have found files. It changes nothing.
source "$(dirname "$0")/../prelude.sh"

for node in n1 n2; do with_volume $node twice touch /data/file; done
start twice --replicas 0 --mount src=twice,dst=/data web:1
start plugin --replicas 0 --mount src=far,dst=/data,volume-driver=rexray web:1
refuses 'plugin*netd refuses it*twice has files on n1, n2' migrate plan
prints '' netctl service ls -q

# Only the running task shows that a link in its image puts one mount over another.
swarm service rm twice plugin >/dev/null
image linked /data 'mkdir -p /data /srv; ln -s /data /srv/link'
start linked --constraint node.hostname==n1 --mount src=below,dst=/srv/link linked:1
swarm_runs linked
refuses 'another mount covers the one at /data*--ignore covered' migrate move linked
