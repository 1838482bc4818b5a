# The volumes of a worker move and return with all that was written, and dockerd cannot mount them in between.
source "$(dirname "$0")/prelude.sh"

start_db
in_swarm n2 db sh -c 'echo audited >/proc/1/fd/1'

migrate move db >&2
grep -r audited swarm/n2/moved-logs >&2
prints '1 1' sorted inside db cat /data/file /data/unnamed/file
inside db sh -c 'echo 2 | tee /data/file /data/unnamed/file' >/dev/null
for node in n1 n2; do refuses 'has-moved-to-netd' with_volume $node named true; done

migrate back db --ignore unnamed >&2
prints '2 2' sorted in_swarm n2 db cat /data/file /data/unnamed/file
