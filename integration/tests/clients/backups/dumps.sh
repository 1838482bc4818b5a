# Dumps: commands that fail, and loads that fail or have to wait.
source "$(dirname "$0")/prelude.sh"

enable_backups >&2
refuses 'needs a health check' create dumped --label netd.backup.load=cat web:1
create dumped --constraint node.hostname==n3 --mount src=dumped,dst=/data --label 'netd.backup.load=cat >/data/loaded' \
    --health-cmd true --health-interval 1s web:1
runs dumped 1
for case in 'echo half; exit 3=status: 3' 'false | gzip=status: 1' 'true=written nothing'; do
    update dumped --label-add "netd.backup.command=${case%=*}"
    refuses "${case#*=}" netctl backup now dumped
done
# Only the command that hangs has a short limit: on a busy machine, the other commands may be slow.
update dumped --label-add 'netd.backup.command=sleep 1d; true'
netctl backup enable --command-timeout 1s >&2
refuses 'has not ended' netctl backup now dumped
netctl backup enable --command-timeout 1h >&2
eventually refuses '' inside dumped pidof sleep
# Beside another writer no dump is made, so the command that hangs is not run.
on n3 create --name beside -v dumped:/data web:1 true &>/dev/null
netctl backup now dumped >&2
on n3 rm beside >/dev/null
update dumped --label-add 'netd.backup.command=echo small' --label-add netd.backup.load=true
netctl backup now dumped >&2
refuses 'without reading' netctl backup restore dumped --dump
update dumped --label-add netd.backup.load=cat
netctl backup restore dumped --dump >&2
# A restore takes the files of a backup whose dump has failed.
inside dumped sh -c 'echo latest >/data/row'
update dumped --label-add netd.backup.command=false
refuses 'the files are stored' netctl backup now dumped
netctl backup restore dumped >&2
eventually prints latest inside dumped cat /data/row
update dumped --label-add 'netd.backup.command=seq 100000'
inside dumped sh -c 'echo row >/data/row'
netctl backup now dumped >&2
prints row stored volumes/dumped dump --host dumped latest /_data/row
prints 100000 count stored volumes/dumped dump --host dumped/dump latest /dump
update dumped --label-add netd.backup.load=false --constraint-rm node.hostname==n3
refuses 'is incomplete' netctl backup restore dumped --dump
refuses 'dumped*incomplete' netctl backup status
leads_on restore-incomplete dumped --dry-run
refuses 'has not loaded its dump' netctl volume move dumped n1
refuses 'is empty' update dumped --label-add netd.backup.load=
# A load waits for its task, also across a restart of the leader.
update dumped --label-add 'netd.backup.load=cat >/data/loaded' --entrypoint missing --restart-delay 1s
runs dumped 0
waiting_restore late 'waiting for the task' dumped --dump
daemon kill n1
daemon start n1
eventually netctl node ls
update dumped --entrypoint 'sleep 1d' --args 1
eventually netctl backup status
prints 100000 count inside dumped cat /data/loaded
netctl backup restore dumped --dump >&2
prints "$(seq 100000 | md5sum)" inside dumped sh -c 'md5sum </data/loaded'

# No dump stands for a volume of several services, and those of an idle job are backed up together.
netctl service create --name pair --label netd.writers=many --schedule manual --image web:1 --mount src=dumped,dst=/a --mount src=second,dst=/b touch /b/file >&2
netctl service run pair >&2
refuses 'several services mount it' netctl backup restore dumped --dump
prints '*dumped: *' netctl backup now second
prints 100000 count stored volumes/dumped dump --host dumped latest /_data/loaded

nothing_is_left
