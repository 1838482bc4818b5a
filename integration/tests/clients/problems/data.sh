# The problems of data that need a cloned machine or another clock. Runs the next command of each.
source "$(dirname "$0")/../prelude.sh"
need faketime
make_cluster
source "$HERE/backups/prelude.sh"
start_db
create other --constraint node.hostname==n3 --mount src=other,dst=/data web:1
runs other 1
write one
enable_backups --detach >&2

# n3 returns with the disk of n2, which is lost.
daemon kill n2
eventually prints down netctl node inspect n2 --format '{{.State}}'
daemon kill n3
cp --archive n2/volumes/data n3/volumes/
daemon start n3
leads_on volume-contested data
grep -q 'data .* n2' next.out

# A backup waits for a node that is not down yet, and the manager's clock advances by two days.
eventually netctl backup now other
netctl cluster update --dispatcher-heartbeat 10m >&2
daemon kill n3
netctl backup now --detach other >&2
daemon kill n1
LD_PRELOAD=$(faketime -f +0 printenv LD_PRELOAD) FAKETIME=+2d DONT_FAKE_MONOTONIC=1 daemon start n1
leads_on backup-overdue other
grep -q 'other .* overdue' next.out
