# A `finish` that is killed can be repeated. It saves the swarm's state, and netd keeps the names of the volumes that stay behind.
source "$(dirname "$0")/prelude.sh"

start_db
migrate move db >&2
swarm volume create -o type=none -o o=bind -o device=/srv/spare spare >/dev/null
swarm volume create left >/dev/null
echo 1 >swarm/n1/volumes/left/_data/file

begin finish --yes
reports 'has left'
kill -KILL $command 2>/dev/null || true
swarm create --name wiki --network none web:1 >/dev/null
refuses 'keeps its socket' migrate finish --yes --force
prints '*keeps its socket for the stopped wiki*' migrate finish --yes --ignore socket
prints '*has ended*' migrate status
refuses '' migrate back db
refuses 'not a swarm manager' swarm node ls
prints '1 1' sorted inside db cat /data/file /data/unnamed/file
prints '*swarm/raft/wal-v3-encrypted/*' tar -tf n1/swarm.tar

DOCKER_API_VERSION=1.41 docker volume prune -f >&2
prints '*/srv/spare*' netctl volume inspect spare
twin() { netctl service create -d --name twin --mount src=left,dst=/data --image "127.0.0.1:1/web@sha256:$(printf %064d 0)"; }
refuses 'left has not moved' twin
prints '' netctl config ls -q
refuses '--ignore socket' migrate forget
refuses '--ignore devices' migrate forget --ignore socket
migrate forget --ignore socket,devices >&2
twin >&2
