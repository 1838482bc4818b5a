# A tied directory is backed up, moves to another node, and becomes a volume. Another bind mount gets a warning.
source "$(dirname "$0")/../data.sh"

# The nodes of a lab share their directories.
rsync() { :; }

make_srv
mkdir "$SRV/thumbs"
echo image >"$SRV/thumbs/small.png"
stand_in wiki:1
enable_backups
create thumbs --replicas 2 --mount "type=bind,src=$SRV/thumbs,dst=/data" web:1
runs thumbs 2

follow data/storage.md "s|/srv/|$SRV/|g"
awaiting .Ties
write_page wiki Welcome
failing drain
eventually prints '*/wiki@n2*' netctl backup status
awaiting 'backup status'
upto force-data
prints n3 running wiki '{{.Node}}'
finish
has_page wiki Welcome
prints volume service wiki '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Type}}{{end}}'
