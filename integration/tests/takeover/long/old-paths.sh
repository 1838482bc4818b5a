# Writes to the old path of a moved volume fail, and no return deletes those that make the directory again.
source "$(dirname "$0")/../prelude.sh"

start cache --mount src=cache,dst=/data,volume-label=netd.scope=node web:1
swarm_runs cache
in_swarm n1 cache touch /data/file
migrate move cache >&2
# netd does not follow a cache.
refuses 'its takeover keeps it on n1' netctl node update --availability drain n1

old=$PWD/swarm/n1/volumes/cache/_data
refuses 'Not a directory' mkdir -p "$old/late"
rm "$old"
mkdir "$old"
echo late >"$old/late"
prints '*something still writes to*' migrate status
for verb in move back; do refuses 'something still writes to*--ignore files' migrate $verb cache; done
migrate back cache --ignore files >&2
prints late cat swarm/n1/moved-files/cache/_data.old-1/late

# A link hides no reader of that path.
ln -s "$PWD/swarm/n1" docker-link
start sftp --replicas 0 --mount "type=bind,src=$PWD/docker-link/volumes/cache,dst=/files" web:1
refuses 'sftp binds*would no longer find' migrate move cache
