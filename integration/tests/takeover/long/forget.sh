# A moved service follows its tag and the removal of its secret. Once it has left both clusters, dockerd may use its names again.
source "$(dirname "$0")/../prelude.sh"

echo old | swarm secret create rotated - >/dev/null
start gone --constraint 'Node.Labels.dmz!=true' --secret rotated --mount src=gone,dst=/data web:1
swarm_runs gone
in_swarm n1 gone touch /data/file
migrate move gone >&2

# As in the swarm, an update follows a tag.
docker tag web:1 former:1
docker run --name release web:1 touch /release
docker commit --change 'CMD ["sleep", "999"]' release web:1 >/dev/null
docker rm release >/dev/null
update gone --force --no-resolve-image
eventually inside gone ls /release
docker tag former:1 web:1

# A secret that has been removed in netd stays so.
netctl service update --secret-rm rotated gone >&2
netctl secret rm rotated >/dev/null
swarm service rm gone >/dev/null
migrate prepare >&2
prints '' netctl secret ls -q

docker service rm gone >/dev/null
unused gone
netctl volume rm gone >&2
migrate forget >&2
with_volume n1 gone touch /data/file
