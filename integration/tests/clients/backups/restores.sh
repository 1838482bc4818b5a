# Which volumes are backed up, and restores in place, into another volume, and beside a job.
source "$(dirname "$0")/prelude.sh"

echo wrong | netctl secret create wrong - >/dev/null
create cache --label netd.backup=false --mount src=cache,dst=/data web:1
start_db
runs cache 1
write one
inside db sh -c 'chown 7:8 /data; chmod 750 /data'
python3 -c "import os; os.setxattr('n2/volumes/data/_data/row', 'user.note', b'kept')"
prints '*data*no backup*' netctl doctor
netctl service rm cache >/dev/null
prints '*data: *paused for*' enable_backups
prints '(images) (state) data wal' sorted netctl backup ls --format '{{.Name}}'
prints one stored volumes/data dump --host data latest /_data/row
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
netctl backup restore data --at "$first" >&2
has one
prints '7:8 750' inside db stat -c '%u:%g %a' /data
prints "b'kept'" python3 -c "import os; print(os.getxattr('n2/volumes/data/_data/row', 'user.note'))"
prints three cat n2/volumes/data.old-*/_data/row
netctl backup restore data --as copy >&2
prints two cat n1/volumes/copy/_data/row
refuses 'takes a new name' netctl backup restore wal --as copy
netctl backup restore copy --node n1 --snapshot "$(netctl backup ls -q wal | head -n 1)" >&2
prints one cat n1/volumes/copy/_data/row
refuses 'not of one moment' netctl backup restore data --from wal
prints '*keeps the present files of wal*' sh -c "$PROGRAMS/netctl --socket n1.sock backup restore data --from wal --only --dry-run 2>&1"

# A restore waits for a job, keeps others out, and changes nothing if its client ends before the files are replaced.
netctl service create --name job --schedule manual --image web:1 --mount src=data,dst=/data,readonly --mount type=bind,src="$PWD",dst=/lab \
    --stop-signal KILL sh -c 'echo run >>/lab/runs; until test -e /lab/end; do sleep 0.1; done' >&2
netctl service run --detach job >&2
eventually test -e runs
tar -cf one.tar runs
refuses 'job job runs' netctl volume import data -i one.tar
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

nothing_is_left
