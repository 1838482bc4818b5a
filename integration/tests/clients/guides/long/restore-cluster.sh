# All nodes leave their cluster and lose their volumes. The backups bring back the service with its files.
source "$(dirname "$0")/../data.sh"

start_wiki
enable_backups
for node in n3 n2 n1; do ON=$node netctl cluster leave --force >&2; done
ON=n2 eventually netctl volume rm data

follow data/restore-cluster.md "${NO_BUCKET[@]}" 's/SWMTKN-1-…/$token/'
upto 'cluster restore'
token=$(docker swarm join-token -q worker)
awaiting 'backup status'
awaiting 'service ls' '* 1/1 *'
awaiting 'netctl exec'
finish
