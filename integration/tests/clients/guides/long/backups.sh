# Backups have a volume and a tied directory, and the rehearsal has the files.
source "$(dirname "$0")/../data.sh"
need restic

make_srv
mkdir "$SRV/wiki"
echo image >"$SRV/wiki/logo.png"
start_wiki --mount "type=bind,src=$SRV/wiki,dst=/files"
eventually prints '*"Node":"n2"*' netctl service inspect --format '{{json .Ties}}' wiki

# With the guide's schedule, a second backup could begin at any step.
follow data/backups.md "${NO_BUCKET[@]}" "s|/srv/|$SRV/|g" 's/30 2 \* \* \*/30 2 29 2 */'
awaiting 'backup status'
finish
prints '*14 daily*' netctl backup status
