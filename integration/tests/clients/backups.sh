# Backups to a directory and by SFTP: restores, retention, and each way in which they can fail.
source "$(dirname "$0")/prelude.sh"
need restic ssh ssh-keygen
source "$HERE/sshd.sh"

export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=sesame RESTIC_CACHE_DIR=$PWD/cache
echo sesame | netctl secret create password - >/dev/null
echo wrong | netctl secret create wrong - >/dev/null
create db --constraint node.hostname==n2 --mount src=data,dst=/data --mount src=wal,dst=/wal web:1
create cache --label netd.backup=false --mount src=cache,dst=/data web:1
runs db 1
runs cache 1
write() {
    inside db sh -c "echo $1 | tee /data/row >/wal/row"
}
has() {
    eventually prints "$1 $1" sorted inside db cat /data/row /wal/row
}
write one
inside db sh -c 'chown 7:8 /data; chmod 750 /data'
python3 -c "import os; os.setxattr('n2/volumes/data/_data/row', 'user.note', b'kept')"
prints '*data*no backup*' netctl doctor
netctl service rm cache >/dev/null
prints '*data: *paused for*' netctl backup enable --repository "$RESTIC_REPOSITORY" --password-secret password --schedule manual \
    --keep-last 2 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 --command-timeout 8s
prints '(state) data wal' sorted netctl backup ls --format '{{.Name}}'
prints one restic dump --quiet --host data latest /_data/row
refuses 'opens the repository' netctl secret rm password
refuses 'password does not open' netctl backup enable --password-secret wrong

label() { netctl service update --detach "$@" db 2>&1; }
prints '*ends the backups of volume data*' label --label-add netd.backup=false
prints '*has ended its backups*' netctl doctor
label --label-add netd.backup=owned >&2

netctl volume create --label netd.backup=false private >/dev/null
create private --label netd.backup=owned --mount src=private,dst=/data web:1
runs private 1
refuses 'private: excluded' netctl backup now private
netctl service rm private >/dev/null

first=$(date -u +%FT%T.%NZ)
write two
netctl backup now data >&2
write three
netctl backup restore data wal --at "$first" >&2
has one
prints '7:8 750' inside db stat -c '%u:%g %a' /data
prints "b'kept'" python3 -c "import os; print(os.getxattr('n2/volumes/data/_data/row', 'user.note'))"
prints three cat n2/volumes/data.old-*/_data/row
netctl backup restore data --as copy >&2
prints two cat n1/volumes/copy/_data/row
refuses 'takes a new name' netctl backup restore wal --as copy

# A restore waits for a job, keeps others out, and changes nothing if its client ends before the files are replaced.
netctl service create --name job --schedule manual --image web:1 --mount src=data,dst=/data,readonly --mount type=bind,src="$PWD",dst=/lab \
    --stop-signal KILL sh -c 'echo run >>/lab/runs; until test -e /lab/end; do sleep 0.1; done' >&2
netctl service run --detach job >&2
eventually test -e runs
tar -cf one.tar runs
refuses 'job job runs' netctl volume import data -i one.tar
# waiting_restore LOG PROGRESS VOLUME...
waiting_restore() {
    "$PROGRAMS/netctl" --socket n1.sock backup restore "${@:3}" &>"$1" &
    eventually grep -q "$2" "$1"
}
waiting_restore killed 'end of job job' data wal
refuses 'another restore' netctl backup restore data
kill $!
waiting_restore completed 'end of job job' data wal
has one
touch end
wait $!
has two
prints run cat runs
prints 2 count ls -d n2/volumes/data.old-*
rm end
netctl service update job --replicas 2 --max-concurrent 1 >&2
eventually netctl service run --detach job
eventually prints 2 count cat runs
refuses 'run of several tasks' netctl backup restore data
touch end
netctl service rm job >/dev/null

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

refuses 'needs a health check' create dumped --label netd.backup.load=cat web:1
create dumped --constraint node.hostname==n3 --mount src=dumped,dst=/data --label 'netd.backup.load=cat >/data/loaded' \
    --health-cmd true --health-interval 1s web:1
runs dumped 1
for case in 'echo half; exit 3=status: 3' 'false | gzip=status: 1' 'true=written nothing' 'sleep 99; true=has not ended'; do
    update dumped --label-add "netd.backup.command=${case%=*}"
    refuses "${case#*=}" netctl backup now dumped
done
eventually refuses '' inside dumped pidof sleep
# Beside another writer the files count, so the command that hangs is not run.
on n3 create --name beside -v dumped:/data web:1 true &>/dev/null
netctl backup now dumped >&2
on n3 rm beside >/dev/null
update dumped --label-add 'netd.backup.command=echo small' --label-add netd.backup.load=true
netctl backup now dumped >&2
refuses 'without reading' netctl backup restore dumped
update dumped --label-add netd.backup.load=cat
netctl backup restore dumped >&2
update dumped --label-add 'netd.backup.command=seq 100000'
refuses 'is empty' netctl backup now dumped
inside dumped sh -c 'echo row >/data/row'
netctl backup now dumped >&2
update dumped --label-add netd.backup.load=false --constraint-rm node.hostname==n3
refuses 'is incomplete' netctl backup restore dumped
refuses 'dumped*incomplete' netctl backup status
refuses 'has not loaded its dump' netctl volume move dumped n1
refuses 'is empty' update dumped --label-add netd.backup.load=
# A load waits for its task, also across a restart of the leader.
update dumped --label-add 'netd.backup.load=cat >/data/loaded' --entrypoint missing --restart-delay 1s
runs dumped 0
waiting_restore late 'waiting for the task' dumped
daemon kill n1
daemon start n1
eventually update dumped --entrypoint 'sleep 1d' --args 1
eventually netctl backup status
prints 100000 count inside dumped cat /data/loaded
netctl backup restore dumped >&2
prints "$(seq 100000 | md5sum)" inside dumped sh -c 'md5sum </data/loaded'

# No dump stands for a volume of several services, and those of an idle job are backed up together.
netctl service create --name pair --schedule manual --image web:1 --mount src=dumped,dst=/a --mount src=second,dst=/b touch /b/file >&2
netctl service run pair >&2
refuses 'several services mount it' netctl backup restore dumped
prints '*dumped: *' netctl backup now second
prints 100000 count restic dump --quiet --host dumped latest /_data/loaded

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
refuses 'up to * min would be lost' netctl volume recover data <<<no
netctl volume recover data <<<yes >&2
has four
daemon start n2
eventually prints '*data.old-* on n2 may have newer files*' sh -c "$PROGRAMS/netctl --socket n1.sock doctor; true"

truncate -s -1 "$(ls -S repository/data/*/* | head -n 1)"
refuses 'contains errors' netctl backup check
refuses '(check)' netctl backup status
netctl backup disable >&2
netctl backup enable --detach >&2
refuses 'repository is damaged' netctl backup now device
seq 100 >"repository/snapshots/$(seq 100 | sha256sum | cut -c -64)"
refuses 'snapshot cannot be read' netctl backup ls
refuses '' grep -l sesame ./*.log
netctl backup disable >&2
eventually prints '' find n?/volumes -path '*/.checkpoints/*'
