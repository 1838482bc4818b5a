# An old copy of a volume fills a small disk. After its removal, the task can write again.
source "$(dirname "$0")/../data.sh"

mount -t tmpfs -o size=16m small n2/volumes
trap "umount --lazy $PWD/n2/volumes" EXIT
start_wiki
netctl volume export data -o data.tar
inside wiki dd if=/dev/zero of=/data/large bs=1M count=10 status=none
netctl volume import data -i data.tar >&2
has_page wiki Welcome
refuses 'No space left on device' inside wiki dd if=/dev/zero of=/data/large bs=1M count=10

follow repair/full-disk.md "s|/var/lib/netd/default|$PWD/n2|" "s/data.old-41105f/$(on n2 volume ls -q | grep old-)/"
awaiting 'volume ls'
finish
inside wiki dd if=/dev/zero of=/data/large bs=1M count=10 status=none
