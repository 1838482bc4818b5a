# `netctl migrate` with unusual mounts and settings, on one node.
source "$(dirname "$0")/prelude.sh"
need restic
export NETCTL_DOCKER_SOCKET="$PWD/swarm/{name}.sock"
swarm() { on swarm/n1 "$@"; }
migrate() { netctl migrate --drain 1s "$@" 2>&1; }
start() { swarm service create -d --no-resolve-image --stop-signal KILL --name "$@" >/dev/null; }
in_swarm() { swarm exec "$(swarm ps -q -l -f "label=com.docker.swarm.service.name=$1")" "${@:2}"; }
# image NAME VOLUME COMMAND
image() {
    swarm run --name "$1" --network none web:1 sh -c "$3"
    swarm commit --change "VOLUME $2" --change 'CMD ["sleep", "999"]' "$1" "$1:1" >/dev/null
    swarm rm "$1" >/dev/null
}
swarm load -q -i web.tar >/dev/null

# Clients of dockerd's TCP port would miss the moved services.
echo old | swarm secret create rotated - >/dev/null
start gone --constraint 'Node.Labels.dmz!=true' --secret rotated --mount src=gone,dst=/data web:1
eventually in_swarm gone touch /data/file
nsenter --net="/run/netns/$LAB-n1" busybox nc -l -p 2375 &
eventually refuses "port of Docker's API*--ignore hosts" migrate plan
kill $!

# Neither a return nor the end of the swarm drops a label, however a constraint spells it.
eventually migrate move gone
swarm node update --label-add dmz=true --availability pause n1 >/dev/null
swarm swarm update --autolock >/dev/null
refuses 'gone is placed by the label dmz' migrate back gone
refuses 'other values for dmz*no tasks only in the swarm*only the swarm has autolock' migrate finish --yes
swarm swarm update --autolock=false >/dev/null
swarm node update --label-rm dmz --availability active n1 >/dev/null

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

# A stack that has left both clusters needs no journal, and dockerd may use its names again.
docker service rm gone >/dev/null
refuses 'gone needs the journal' migrate forget
eventually netctl volume rm gone
migrate forget >&2
swarm run --rm --network none -v gone:/data web:1 touch /data/file

image linked /data 'mkdir -p /data /srv; ln -s /data /srv/link'
start linked --mount src=below,dst=/srv/link linked:1
start many --replicas 2 --mount dst=/data web:1
eventually in_swarm linked true
eventually in_swarm many touch /data/file
refuses 'another mount covers the one at /data*--ignore covered' migrate move linked --ignore unnamed
refuses 'replicas have files in unnamed volumes at /data*--ignore replicas' migrate move many --ignore unnamed
migrate move many --ignore replicas >&2
netctl exec many.1 sh -c 'echo 1 >/data/file'
refuses 'many.1* has files in the unnamed volume*--ignore replicas' migrate back many

# The files of an unnamed volume stay in sight, not the older ones below it, also when a deploy no longer states its mount.
image nested /app/../data/inner true
swarm run --rm --network none -v outer:/data web:1 sh -c 'mkdir /data/inner; echo old >/data/inner/file'
start nested --mount src=outer,dst=/data nested:1
eventually in_swarm nested sh -c 'echo new >/data/inner/file'
eventually migrate move nested --ignore unnamed
prints new inside nested cat /data/inner/file
task=$(running nested '{{.ID}}')
netctl service update --mount-rm /data/inner nested >&2
[[ $(running nested '{{.ID}}') != "$task" ]] || fail 'the task has not been replaced'
prints new inside nested cat /data/inner/file

# The mount that a move states is no reason for a deploy to replace a task.
echo '{version: "3.9", services: {db: {image: "nested:1", stop_signal: SIGKILL, deploy: {endpoint_mode: dnsrr}}}}' >kept.yml
swarm stack deploy --resolve-image never -c kept.yml kept >&2
eventually in_swarm kept_db touch /data/inner/file
eventually migrate move kept --ignore unnamed
before=$(service kept_db '{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}')
docker stack deploy --resolve-image never -c kept.yml kept >&2
netctl stack deploy -c kept.yml kept >&2
[[ $before == */data/inner* && $(service kept_db '{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}') == "$before" ]] || fail 'the mounts have changed'
sed -i 's/stop_signal/environment: [A=1], &/' kept.yml
task=$(running kept_db '{{.ID}}')
docker stack deploy --resolve-image never -c kept.yml kept >&2
eventually prints "!($task|)" running kept_db '{{.ID}}'
inside kept_db ls /data/inner/file >&2
for side in docker swarm; do $side service rm kept_db >/dev/null; done

# Replicas do not come to share an unnamed volume by a return.
netctl service scale nested=2 >&2
refuses 'replicas of nested would share the files' migrate back nested --ignore nested,unnamed,replicas
start blank --mount dst=/data web:1
eventually in_swarm blank true
eventually migrate move blank
migrate back blank >&2
prints '' swarm service inspect -f '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Source}}{{end}}' blank
swarm service rm blank >/dev/null
netctl service scale nested=1 >&2

# netd does not follow a cache, and the swarm has no size for /dev/shm.
start cache --mount src=cache,dst=/data,volume-label=netd.scope=node web:1
eventually in_swarm cache touch /data/file
eventually migrate move cache
prints '?node.hostname==n1?' service cache '{{.Spec.TaskTemplate.Placement.Constraints}}'
netctl service update --shm-size 200m cache >&2
refuses 'no setting for its ShmSize' migrate back cache
netctl service rollback cache >&2
create backup --replicas 0 --mount "type=bind,src=$PWD/n1/volumes,dst=/all,readonly" web:1
refuses 'backup binds*no longer find the volumes of cache' migrate back cache
netctl service rm backup >&2
start backup --replicas 0 --mount "type=bind,src=$PWD/n1/volumes,dst=/all,readonly" web:1
create watcher --constraint node.hostname==none --mount type=bind,src=/var/run/docker.sock,dst=/socket web:1
refuses "backup binds*watcher has Docker's socket" migrate back cache
netctl service rm watcher >&2
swarm service rm backup >/dev/null

# Writes to the old path fail, and no return deletes those that make the directory again.
old=$PWD/swarm/n1/volumes/cache/_data
refuses 'Not a directory' mkdir -p "$old/late"
rm "$old" && mkdir "$old" && echo late >"$old/late"
prints '*something still writes to*' migrate status
for verb in move back; do refuses 'something still writes to*--ignore files' migrate $verb cache; done
migrate back cache --ignore files >&2
prints late cat swarm/n1/moved-files/cache/_data.old-1/late
ln -s "$PWD/swarm/n1" docker-link
start sftp --replicas 0 --mount "type=bind,src=$PWD/docker-link/volumes/cache,dst=/files" web:1
refuses 'sftp binds*would no longer find' migrate move cache
swarm service rm sftp >/dev/null

# A copy is outdated if only the original is a template. A service that has been lost in both clusters may come again.
for kind in config secret; do
    echo '{{.Service.Name}}' | swarm $kind create --template-driver golang named - >/dev/null
    echo '{{.Service.Name}}' | docker $kind create named - >/dev/null
    start again --replicas 0 "--$kind" named web:1
    refuses "$kind named has other data" migrate move again
    docker $kind rm named >/dev/null
    migrate move again >&2
    [[ $kind == secret ]] || {
        swarm service rm again
        prints '*again has been removed only from the swarm*' migrate status
        docker service rm again
    } >/dev/null
done
migrate back again >&2

# An image that has been pulled by hand keeps its name if netd cannot pull it.
login() { mkdir -p docker && echo "{\"auths\": {\"127.0.0.1:5000\": {\"auth\": \"$(printf "$1" | base64)\"}}}" >docker/config.json; }
login old:secret
start pulled --replicas 0 --with-registry-auth 127.0.0.1:5000/pulled:1
migrate move pulled >&2
docker image inspect 127.0.0.1:5000/pulled:1 >/dev/null
login new:secret
update pulled --no-resolve-image --with-registry-auth
refuses 'registry login from before the move' migrate back pulled

# A high port is awaited if another service names it. This server gets none in netd.
start rpc --label com.docker.stack.namespace=rpc web:1 sh -c 'grep -q swarm/n1 /proc/self/mountinfo && httpd -p 50051; sleep 999'
start caller --label com.docker.stack.namespace=rpc --replicas 0 --env TARGET=rpc:50051 web:1
eventually in_swarm rpc sh -c 'netstat -ltn | grep :50051'
eventually refuses 'rpc does not listen on port 50051' migrate move rpc --timeout 5s

# Services that rely on the way of their updates, or on their addresses.
swarm network create -d overlay ring >/dev/null
start worker web:1 sleep 999
start ring --replicas 2 --network ring --endpoint-mode dnsrr web:1 sh -c 'httpd -p 80; while :; do sleep 30 | nc tasks.ring 80; sleep 0.2; done'
start client web:1 sh -c 'while :; do sleep 30 | nc $0 2378; sleep 0.2; done' "$NODE"
swarm run -d --name router --network none --stop-signal KILL -v "$PWD/docker.sock:/socket" web:1 >/dev/null
eventually refuses "router has Docker's socket*it uses $NODE:2378, a server of a node*connected to each other" migrate move client ring
swarm rm -f router >/dev/null
swarm service rm ring client >/dev/null
eventually refuses 'would run twice' migrate move worker
answer() { echo "$1" | script --quiet --return --command "$PROGRAMS/netctl --socket n1.sock migrate move worker" /dev/null; }
refuses 'would run twice*not accepted' answer n
prints '*--ignore twice*runs in netd*' answer y
swarm service update -d --config-rm service-has-moved-to-netd --force worker >/dev/null
prints '*worker has changed in the swarm*' migrate status

# After an interrupted return, the ports are where updates go.
start site -p mode=host,target=8080,published=8089 web:1
eventually prints 1/1 swarm service ls -f name=site --format '{{.Replicas}}'
eventually migrate move site
"$PROGRAMS/netctl" --socket n1.sock migrate --drain 8s back site 2>/dev/null &
eventually prints standby service site '{{index .Spec.Labels "netd.handover"}}'
kill $!
wait $! && fail 'an interrupted return has succeeded'
prints active service site '{{index .Spec.Labels "netd.handover"}}'
"$PROGRAMS/netctl" --socket n1.sock migrate --drain 10m move site 2>staying &
eventually grep -q 'switching the ports' staying
kill $!
wait $! && fail 'an interrupted move has succeeded'
prints active service site '{{index .Spec.Labels "netd.handover"}}'
migrate back site --force >&2
swarm service rm site >/dev/null

# An update that reaches the swarm during the switch takes effect there.
start page -p mode=host,target=8080,published=8090 web:1
eventually in_swarm page sh -c 'netstat -ltn | grep :8080'
eventually prints 1/1 swarm service ls -f name=page --format '{{.Replicas}}'
"$PROGRAMS/netctl" --socket n1.sock migrate --drain 3s move page 2>switching &
eventually grep -q 'switching the ports' switching
kill -STOP $!
swarm service update -d --env-add NEW=1 page >/dev/null
kill -CONT $!
wait $! && fail 'a move has dropped an update'
prints '*page has changed in the swarm meanwhile*' cat switching
eventually prints 1 in_swarm page sh -c 'echo $NEW'
swarm service rm page >/dev/null

# A server with a published port outlasts a client without one.
swarm network create -d overlay rows >/dev/null
common=(--network rows --endpoint-mode dnsrr --stop-signal TERM)
start store "${common[@]}" --constraint 'node.hostname == n1' -p mode=host,target=5432,published=5432 --mount src=store,dst=/data web:1 \
    sh -c 'trap "exit 0" TERM; nc -ll -p 5432 -e sh -c "head -1 >>/data/rows" & wait'
start writer "${common[@]}" --mount src=writer,dst=/data web:1 \
    sh -c 'trap "echo last | nc -w 5 $0 $1; exit 0" TERM; httpd -p 80; while :; do nc -w 1 $0 $1 </dev/null; sleep 2; done & wait' "$NODE" 5432
eventually in_swarm store ls /data/rows
eventually in_swarm writer sh -c 'netstat -tn | grep ":5432 *TIME_WAIT" && netstat -ltn | grep :80'
eventually migrate move store writer --ignore order
prints last inside store cat /data/rows
netctl cluster backup state >&2
echo password | netctl secret create password - >/dev/null
netctl backup enable --repository "$PWD/repository" --password-secret password --schedule manual >&2
refuses "netd's backups of store, writer would end" migrate back store writer
migrate back store writer --ignore backups >&2
prints 'last last' sorted cat swarm/n1/volumes/store/_data/rows
prints 1 swarm service inspect -f '{{len .Spec.TaskTemplate.Placement.Constraints}}' store

# An idle client does not show its server, so the operator states the order. It holds for the return too.
swarm network create -d overlay books >/dev/null
common[1]=books
printf '%s 5433' "$NODE" | swarm secret create server - >/dev/null
start ledger "${common[@]}" -p mode=host,target=5432,published=5433 --mount src=ledger,dst=/data web:1 \
    sh -c 'trap "exit 0" TERM; touch /data/rows; nc -ll -p 5432 -e sh -c "head -1 >>/data/rows" & wait'
start idle "${common[@]}" --secret server --mount src=idle,dst=/data web:1 \
    sh -c 'trap "echo last | nc -w 5 \$(cat /run/secrets/server); exit 0" TERM; httpd -p 80; sleep 999 & wait'
for name in ledger idle; do eventually in_swarm $name sh -c 'netstat -ltn | grep -E ":(5432|80) "'; done
eventually refuses 'ledger: idle may still write to it*--stop-order ledger,idle' migrate move ledger idle
refuses 'the swarm has no service legder' migrate move ledger idle --stop-order idle,legder
eventually migrate move ledger idle --stop-order idle,ledger
refuses 'lacks ledger' migrate back ledger idle --stop-order idle
migrate back ledger idle --ignore backups >&2
prints 'last last' sorted cat swarm/n1/volumes/ledger/_data/rows

# A prune between the stop of a task and the move of its volume deletes nothing. The image is that of a task, with its labels.
swarm commit --change 'VOLUME /data/' --change 'CMD ["sleep", "999"]' "$(swarm ps -q -f name=store.1)" slow:1 >/dev/null
start slow --stop-signal TERM --stop-grace-period 5s --mount src=slow,dst=/data slow:1
eventually in_swarm slow touch /data/file
eventually prints 1/1 swarm service ls -f name=slow --format '{{.Replicas}}'
"$PROGRAMS/netctl" --socket n1.sock migrate move slow 2>progress &
eventually prints 0 swarm service inspect -f '{{.Spec.Mode.Replicated.Replicas}}' slow
kill -KILL $!
eventually prints '' swarm ps -q -f name=slow.1
swarm system prune --volumes -f >/dev/null
migrate move slow --force >&2
inside slow ls /data/file >&2
prints '' swarm ps -q -f label=netd.migrate.holds

# A fault of dockerd ends a return before netd's task stops.
task=$(running slow '{{.ID}}')
mv swarm/n1/containers containers && touch swarm/n1/containers
refuses 'slow: still runs in netd' migrate back slow --ignore backups
rm swarm/n1/containers && mv containers swarm/n1
refuses 'too many l' swarm run --rm --network none -v slow:/data web:1 true
prints "$task" running slow '{{.ID}}'
migrate back slow --ignore backups >&2
in_swarm slow ls /data/file >&2
swarm service rm slow >/dev/null

# The undo of a move that has stopped only the client leaves the server alone. A refused deploy is not in the way.
cat >half.yml <<'END'
version: "3.9"
services:
  client: {image: "web:1", command: sleep 999, stop_grace_period: 5s, volumes: ["data:/data"], deploy: {endpoint_mode: dnsrr}}
  server: {image: "web:1", stop_signal: SIGKILL, volumes: ["data:/data"], deploy: {endpoint_mode: dnsrr}}
volumes: {data: {}}
END
swarm stack deploy --resolve-image never -c half.yml half >&2
eventually prints '1/1 1/1' sorted swarm service ls -f name=half --format '{{.Replicas}}'
in_swarm half_server touch /data/file
refuses 'has not moved' docker stack deploy --resolve-image never -c half.yml half
task=$(swarm ps -q -f name=half_server)
"$PROGRAMS/netctl" --socket n1.sock migrate move half --stop-order half_client,half_server 2>progress &
eventually prints 0 swarm service inspect -f '{{.Spec.Mode.Replicated.Replicas}}' half_client
kill -STOP $!
refuses 'half_server is half moved' docker service update -d --env-add NEW=1 half_server
migrate back half --force >&2
kill -CONT $!
wait $! && fail 'a displaced move has gone on'
prints "$task" swarm ps -q -f name=half_server
in_swarm half_client ls /data/file >&2

# Neither does an undo wait for a container that has kept a volume from leaving.
eventually prints '1/1 1/1' sorted swarm service ls -f name=half --format '{{.Replicas}}'
"$PROGRAMS/netctl" --socket n1.sock migrate move half --stop-order half_client,half_server 2>progress &
eventually prints 0 swarm service inspect -f '{{.Spec.Mode.Replicated.Replicas}}' half_client
kill -STOP $!
swarm run -d --name reader --network none --stop-signal KILL -v half_data:/data:ro web:1 >/dev/null
kill -CONT $!
wait $! && fail 'a volume has left a running container'
prints '*the swarm runs these services again*' cat progress
swarm rm -f reader >/dev/null

# A return drops no update, and lets no container keep its volumes.
eventually migrate move half --stop-order half_client,half_server
"$PROGRAMS/netctl" --socket n1.sock migrate back half --ignore backups 2>returning &
eventually grep -q 'removing the services' returning
kill -STOP $!
refuses 'half_server is half moved' docker service update -d --env-add NEW=1 half_server
refuses 'volume half_data is returning' docker run --rm -v half_data:/data web:1 true
refuses 'volume half_data is returning' create late --mount src=half_data,dst=/data web:1
# Neither does it end at a passing fault of dockerd.
mv swarm/n1.sock hidden.sock
kill -CONT $!
eventually grep -q 'trying again' returning
mv hidden.sock swarm/n1.sock
wait $!
in_swarm half_server ls /data/file >&2
prints '*is in the swarm already' migrate back half

# A client that is early would stay down for its delay.
swarm service update -d --restart-delay 5m half_client >/dev/null
refuses 'half_client: all services of its group start at once' migrate move half

# A move would end the rollback of a recent update.
swarm service update -d --env-add NEW=1 half_server >/dev/null
refuses 'half_server: it has been updated within a day*--ignore rollback' migrate move half
swarm stack rm half >&2

# The swarm enforces no list that it stores, and knows no encryption of a whole cluster.
swarm network create -d overlay -o netd.allow.from=api listed >/dev/null
start guarded --network listed --endpoint-mode dnsrr web:1
eventually migrate move guarded
echo y | swarm network rm ingress >/dev/null
eventually swarm network create -d overlay --ingress --opt encrypted ingress
eventually refuses 'only the swarm encrypts its ingress network' migrate plan
netctl cluster update --encrypted >&2
refuses 'restriction encrypted only in netd*restriction netd.allow.from only in netd' migrate back guarded

# A backup from before a return starts no twins without data.
netctl cluster leave --force >&2
refuses 'port 2377/tcp*--listen-addr' netctl cluster restore state --advertise-addr "$NODE"
prints '*store, writer is left out*' sh -c '"$@" 2>&1' - "$PROGRAMS/netctl" --socket n1.sock cluster restore state --advertise-addr "$NODE" --listen-addr 0.0.0.0:2378
prints 'many nested pulled worker' sorted docker service ls --format '{{.Name}}'
refuses 'service store has not moved' create store web:1
docker node rm --force "$(docker node ls --format '{{.ID}} {{.Status}}' | awk '/Down/ {print $1}')" >&2
eventually migrate move store writer --ignore ingress,order
prints 'last last last' sorted inside store cat /data/rows
refuses 'needs the journal' migrate forget
