# After an interrupted move, a single task returns to its own copy of a volume, and not to that of a global service.
source "$(dirname "$0")/../prelude.sh"

swarm node update --label-add disk=fast n2 >/dev/null
start single --constraint node.labels.disk==fast --mount src=common,dst=/data web:1
swarm_runs single
in_swarm n2 single touch /data/row
swarm node update --label-add disk=fast n1 >/dev/null
start shipper --mode global --mount src=common,dst=/data web:1
swarm_runs shipper 2

begin move single shipper
reports "starting netd's tasks"
kill -INT $command
ends_badly interrupted
migrate back single shipper --force >&2
in_swarm n2 single ls /data/row >&2
