# A volume on a device moves to all nodes that have it, and returns. A lost path does not cost a running task its files.
source "$(dirname "$0")/../prelude.sh"

mkdir device
for node in n1 n2; do on swarm/$node volume create -o type=none -o o=bind -o "device=$PWD/device" disk >/dev/null; done
start disk --constraint node.hostname==n1 --mount src=disk,dst=/data web:1
swarm_runs disk
in_swarm n1 disk touch /data/file

mv device renamed
refuses 'device, which n1 lacks' migrate move disk
mv renamed device
migrate move disk >&2
prints "$PWD/device" on n2 volume inspect -f '{{.Options.device}}' disk
migrate back disk >&2
migrate move disk >&2
inside disk ls /data/file >&2

# netd gives the volume up when no task has it.
netctl service scale disk=0 >&2
unused disk
netctl volume rm disk >&2
