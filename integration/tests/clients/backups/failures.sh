# Each way in which a backup can fail, retention, SFTP, the recovery of a lost node's volume, and a damaged repository.
source "$(dirname "$0")/prelude.sh"
need ssh ssh-keygen
source "$HERE/sshd.sh"

start_db
write one
enable_backups >&2
write two
mv repository away
refuses 'has no repository' netctl backup now data
mv away repository
leads_on backup-failed data

# No failure counts as a backup, or leaves the task paused.
inside db rm /data/row
refuses 'is empty' netctl backup now data
refuses 'is empty' netctl doctor
netctl backup disable >&2
prints 'data would be restored*' netctl backup restore --dry-run data
refuses 'is empty' netctl backup enable
write four
mv repository away
refuses 'has no repository' netctl backup now data
netctl backup enable --schedule manual >&2
netctl backup disable >&2
refuses 'has no repository' netctl backup enable --repository "$RESTIC_REPOSITORY"
mv away repository
netctl backup enable >&2
mount -t tmpfs -o size=1m full n2/volumes/.checkpoints
inside db dd if=/dev/urandom of=/data/large bs=1M count=4 status=none
refuses 'local checkpoint' netctl backup now data
umount --lazy n2/volumes/.checkpoints
netctl backup now --detach data
eventually pgrep -f "^restic backup .*--repo=$RESTIC_REPOSITORY"
daemon kill n2
daemon start n2
has four
eventually netctl backup now
prints 2 count netctl backup ls -q data
netctl backup status >&2

# A backup waits for a node that is not down yet, as after a power cut.
netctl cluster update --dispatcher-heartbeat 1m >&2
daemon kill n2
netctl backup now data >&2 &
eventually prints '*data*' sh -c "$PROGRAMS/netctl --socket n1.sock backup status | grep -e running -e pending"
daemon start n2
wait $!
netctl cluster update --dispatcher-heartbeat 5s >&2

mkdir device
create device --label netd.backup.command=false --mount src=other,dst=/other,volume-label=netd.scope=node \
    --mount "src=device,dst=/data,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=$PWD/device" web:1
runs device 1
netctl backup now device >&2
refuses 'is on a device' netctl backup restore device

outside unshare --mount sh server -D -p 2222 &>sshd.log &
eventually grep -q listening sshd.log
{ cat user_key; echo "[$(outside_address)]:2222 $(<host_key.pub)"; } | netctl secret create key - >/dev/null
netctl backup enable --repository "sftp://root@$(outside_address):2222/$RESTIC_REPOSITORY" --credentials-secret key >&2

daemon kill n2
eventually prints down netctl node inspect n2 --format '{{.State}}'
update db --constraint-rm node.hostname==n2
leads_on tasks-missing db --help
prints 'n1 netctl volume recover data' cat next.line
refuses 'up to * min would be lost' netctl volume recover data <<<no
netctl volume recover data <<<yes >&2
has four
daemon start n2
eventually prints '*data.old-* on n2 may have newer files*' sh -c "$PROGRAMS/netctl --socket n1.sock doctor; true"

truncate -s -1 "$(ls -S repository/volumes/data/data/*/* | head -n 1)"
refuses 'contains errors' netctl backup check
refuses '(check)' netctl backup status
netctl backup disable >&2
netctl backup enable --detach >&2
refuses 'repository is damaged' netctl backup now device
seq 100 >"repository/state/snapshots/$(seq 100 | sha256sum | cut -c -64)"
refuses 'snapshot cannot be read' netctl backup ls
nothing_is_left
