# Data without an owner, the keys of nodes, a schedule by label, and the recovery of all that a node has had.
source "$(dirname "$0")/prelude.sh"

outside_of_lab=$(mktemp -d /var/tmp/netd-backups.XXXXXX)
trap 'rm -rf "$outside_of_lab"' EXIT
mkdir "$outside_of_lab"/{db,shared,unused}
echo file >"$outside_of_lab/shared/file"
for node in n1 n2 n3; do
    netctl node update --label-add "fast=$([[ $node == n2 ]] && echo yes)" $node >/dev/null
done
create db --constraint node.labels.fast==yes --mount src=wal,dst=/wal --mount "type=bind,src=$outside_of_lab/db,dst=/data" web:1
create agent --mode global --constraint node.hostname==n2 --mount src=agent,dst=/data --mount src=unused,dst=/unused \
    --mount "type=bind,src=$outside_of_lab/shared,dst=/shared" --mount "type=bind,src=$outside_of_lab/unused,dst=/empty" web:1
runs db 1
runs agent 1
write one
on n2 run --rm -v agent:/data web:1 sh -c 'echo seen >/data/row'
on n1 run --rm -v wiki:/data web:1 sh -c 'echo page >/data/row'
directory=$outside_of_lab/db@n2
prints "*$directory*no backup*" netctl doctor
enable_backups 2>warnings >&2 || fail "$(<warnings)"
prints "(retention) (state) $directory agent@n2 wal wiki@n1" sorted sh -c "$PROGRAMS/netctl --socket n1.sock backup status | sed '1,/^NAME/d; s/ .*//'"
prints "*files of service agent: $outside_of_lab/shared" grep 'no backup has' warnings
prints seen stored nodes/n2/volumes/agent dump latest /_data/row

# A directory returns together with the volume of its task, and its backup fails while it is missing.
write two
netctl backup restore "$outside_of_lab/db" >&2
has one
prints two cat "$outside_of_lab"/db.old-*/row
mv "$outside_of_lab"/{db,away}
refuses 'is missing' netctl backup now wal
mv "$outside_of_lab"/{away,db}

refuses 'invalid schedule' update db --label-add netd.backup.schedule=often
write three
update db --label-add 'netd.backup.schedule=*/2 * * * * *'
eventually prints three stored volumes/wal dump --no-lock latest /_data/row
update db --label-rm netd.backup.schedule

# The password opens each repository, also after a change. One that it does not open is named.
echo other | netctl secret create other - >/dev/null
netctl backup enable --password-secret other --change-password >&2
refuses 'wrong password' stored state snapshots
export RESTIC_PASSWORD=other
stored nodes/n1/volumes/wiki key passwd --new-password-file <(echo forgotten)
refuses 'does not open the repository*volumes/wiki' netctl backup ls wiki@n1
RESTIC_PASSWORD=forgotten stored nodes/n1/volumes/wiki key passwd --new-password-file <(echo other)

refuses 'is up' netctl node recover n2
daemon kill n2
eventually prints down netctl node inspect n2 --format '{{.State}}'
refuses 'no node can take*constraints of db' netctl node recover n2 --yes
netctl node update --label-add fast=yes n3 >/dev/null
# All nodes of a lab see the same directories.
refuses 'n3 has files of' netctl node recover n2 --yes
rm -r "$outside_of_lab/db"
refuses "backup of $directory*nothing is restored" netctl node recover n2 <<<no
netctl node recover n2 <<<yes >&2
has three
prints n3 netctl service inspect db --format '{{range .Ties}}{{.Node}}{{end}}'
netctl node rm --force n2 >&2
rm -r n2/volumes/.checkpoints
eventually netctl backup status
nothing_is_left
