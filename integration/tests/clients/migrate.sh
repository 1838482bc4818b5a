# `netctl migrate` with two nodes that run both daemons.
source "$(dirname "$0")/prelude.sh"
export NETCTL_DOCKER_SOCKET="$PWD/swarm/{name}.sock"
swarm() { on swarm/n1 "$@"; }
migrate() { netctl migrate --drain 1s "$@" 2>&1; }
start() { swarm service create -d --no-resolve-image --stop-signal KILL --restart-delay 100ms --name "$@" >/dev/null; }
in_swarm() { on "swarm/$1" exec "$(on "swarm/$1" ps -q -f "label=com.docker.swarm.service.name=$2")" "${@:3}"; }

# `node add` keeps off the swarm's ports. The lab's daemons have that of gossip already, and no systemd.
PATH=$PWD/bin:$PATH
source "$HERE/sshd.sh"
mkdir -p bin etc/n1 etc/n2 scratch/n1 scratch/n2
ln -s /bin/true bin/systemctl
cat >machine <<END
set -e
mount -t overlay -o lowerdir=/etc,upperdir=$PWD/etc/\$1,workdir=$PWD/scratch/\$1 overlay /etc
export SETUP="mkdir -p /run/netd; ln -s $PWD/\$1.sock /run/netd/netd.sock"
exec sh $PWD/server -i -q
END
ssh_through "nsenter --net=/run/netns/$LAB-%h unshare --mount sh $PWD/machine %h"
for node in n2 n1; do
    on $node swarm leave --force >/dev/null
    daemon kill $node
    daemon start $node
done
for node in n1 n2; do "$PROGRAMS/netctl" --host ssh://root@n1 node add --interface eth0 ssh://root@$node >&2; done
prints '*gossip_port = 7950' cat etc/n2/netd/netd.toml

for node in n1 n2; do on swarm/$node load -q -i web.tar >/dev/null; done
# The first secret ends up in a snapshot, and the second in the log.
head -c 3000 /dev/urandom >bytes
swarm secret create bytes bytes >/dev/null
swarm swarm update --snapshot-interval 5 --autolock >/dev/null
eventually prints '?*' ls swarm/n1/swarm/raft/snap-v3-encrypted
swarm swarm update --snapshot-interval 10000 >/dev/null
echo '{{.Service.Name}}' | swarm secret create --template-driver golang name - >/dev/null
swarm node update --label-add disk=fast n2 >/dev/null
start web --publish published=8080,target=8080,mode=host --constraint node.hostname==n1 --secret bytes --secret name web:1 \
    sh -c 'sleep 7; exec httpd -f -p 8080 -h /www'
start db --constraint node.labels.disk==fast --constraint "node.id==$(swarm node inspect -f '{{.ID}}' n2)" \
    --mount src=named,dst=/data --mount dst=/data/unnamed web:1
eventually in_swarm n2 db sh -c 'echo 1 | tee /data/file /data/unnamed/file'
eventually page 8080

refuses 'only the swarm has autolock' migrate move web
netctl cluster update --autolock &>/dev/null
filter() { nsenter "--net=/run/netns/$LAB-n1" iptables -t raw "$1" PREROUTING -s 203.0.113.9 -j DROP; }
filter -A
refuses 'rules of its own in PREROUTING' migrate move web
filter -D
ip -n "$LAB-n1" route add unreachable 203.0.113.9
refuses 'such as `unreachable 203.0.113.9`' migrate move web
ip -n "$LAB-n1" route del 203.0.113.9
refuses 'no stack wbe' migrate move wbe
for node in n1 n2; do on swarm/$node run --rm --network none -v twice:/data web:1 touch /data/file; done
start twice --replicas 0 --mount src=twice,dst=/data web:1
start plugin --replicas 0 --mount src=far,dst=/data,volume-driver=rexray web:1
refuses 'plugin*netd refuses it*twice has files on n1, n2' migrate plan
for node in n1 n2; do on swarm/$node run --rm --network none -v scattered:/data web:1 touch /data/file; done
refuses 'the swarm still has*scattered of no service has files on n1, n2' migrate finish --yes
for node in n1 n2; do on swarm/$node volume rm scattered >/dev/null; done
prints '' netctl service ls -q
prints '' netctl secret ls -q
swarm service rm twice plugin >/dev/null
mkdir shared
touch docker.sock
for node in n1 n2; do start on-$node --constraint node.hostname==$node --mount src=split,dst=/data --mount "type=bind,src=$PWD/shared,dst=/shared" web:1; done
for node in n1 n2; do eventually in_swarm $node on-$node true; done
refuses '*separate volumes split on n1, n2' migrate move on-n1 on-n2
swarm network create -d overlay --subnet 172.30.7.0/24 kept >/dev/null
echo old | netctl config create conf - >/dev/null
echo new | swarm config create conf - >/dev/null
start client --replicas 0 --network kept --config conf --env DB=10.201.3.4:5432 web:1
refuses "config conf has other data*10.201.3.4, which is hidden by netd's network ingress*kept overlaps 172.30.0.0/16" migrate move client
swarm service rm client >/dev/null
swarm network rm kept >/dev/null
swarm config rm conf >/dev/null
netctl config rm conf >/dev/null
start reading --mount "type=bind,src=$PWD/shared,dst=/shared,readonly" --mount "type=bind,src=$PWD/docker.sock,dst=/socket,readonly" web:1
eventually refuses "reading has Docker's socket*would not replace its tasks on other nodes" migrate move reading
start mailer --env "SMTP_HOST=$NODE" --mount src=empty,dst=/cache web:1
eventually refuses "it names the node $NODE*its empty volumes keep it on" migrate move mailer
start idle --replicas 0 --constraint node.platform.os==linux --mount "type=bind,src=$PWD/shared,dst=/shared" web:1
refuses 'not clear which node has the files of its binds' migrate move idle
start meshed --replicas 0 --publish 8085:80 web:1
eventually prints 1 swarm service inspect -f '{{len .Endpoint.VirtualIPs}}' meshed
vip=$(swarm service inspect -f '{{(index .Endpoint.VirtualIPs 0).Addr}}' meshed)
bridge=$(swarm network inspect -f '{{(index .IPAM.Config 0).Gateway}}' docker_gwbridge)
swarm service update -d --env-add "PEERS=${vip%/*},$bridge,10.0.0.0/8" meshed >/dev/null
refuses "dockerd's bridges*in netd they keep their own addresses*the VIP of meshed" migrate move meshed
ip -n "$LAB-n1" address add 2001:db8:9::1/128 dev lo
refuses 'answer on the public IPv6 addresses of n1' migrate move meshed
ip -n "$LAB-n1" address del 2001:db8:9::1/128 dev lo
swarm service rm reading mailer idle meshed >/dev/null
start job --host host:host-gateway --mode replicated-job --mount "type=bind,src=$PWD/shared,dst=/shared" web:1 true
refuses 'second writer of*shared*host-gateway is' migrate move job
swarm network create -d overlay --internal -o com.docker.network.bridge.enable_icc=false closed >/dev/null
start closed --replicas 0 --network closed --endpoint-mode dnsrr --publish published=8082,target=8080,mode=host web:1
refuses 'would be open in netd*ignores enable_icc' migrate move closed
start slots --mode global --hostname 'mq-{{.Node.ID}}' --mount 'src=of-{{.Task.Slot}},dst=/data' web:1
start labelled --replicas 0 --mount 'src={{.Node.Hostname}}-{{.Task.Slot}},dst=/data' web:1
start reader --replicas 0 --mount "type=bind,src=$(swarm info -f '{{.DockerRootDir}}')/volumes,dst=/all,readonly" web:1
refuses 'labelled*slots without a task*reader binds*slots*or a config has an ID*bind has an ID' migrate plan
start inner --constraint node.hostname==n1 --publish published=8083,target=80,mode=host \
    --mount "src=inner,dst=/data,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=$(swarm volume inspect -f '{{.Mountpoint}}' split)" web:1 httpd -f -p 0.0.0.0:80
eventually refuses 'it binds*split*port 8083 would refuse IPv6' migrate move inner
echo 'myid={{.Task.Slot}}' | swarm config create --template-driver golang myid - >/dev/null
start keeper --replicas 2 --replicas-max-per-node 1 --config myid --mount "type=bind,src=$PWD/shared,dst=/data" web:1
eventually refuses 'keeper*its tasks know their slots' migrate plan
swarm run -d --name owner --stop-signal KILL -p 8084:8080 web:1 >/dev/null
start taker --replicas 0 --publish published=8084,target=80,mode=host web:1
refuses 'another server has its port 8084 on n1' migrate move taker
swarm rm -f owner >/dev/null
swarm run --rm --network none -v plain:/data web:1 touch /data/file
start stated --replicas 0 --mount src=plain,dst=/data,volume-opt=type=tmpfs,volume-opt=device=tmpfs web:1
refuses 'plain on n1 lacks the options' migrate move stated
start logs --replicas 0 --publish published=12201,target=80,protocol=udp,mode=host web:1
sending() { nsenter "--net=/run/netns/$LAB-n1" bash -c 'exec 3>/dev/udp/127.0.0.1/12201; "$@"' - "$PROGRAMS/netctl" --socket n1.sock "$@"; }
refuses 'processes of n1*12201/udp' sending migrate move logs
swarm service rm taker stated keeper logs inner on-n1 on-n2 job closed slots labelled reader >/dev/null
echo other | netctl secret create name - >/dev/null
netctl node update --availability pause n2 >/dev/null
refuses 'n2 stays "pause"*secret name has other data' migrate prepare
netctl node update --availability active n2 >/dev/null
netctl secret rm name >/dev/null

# Each request is open for a while, so that some span the switch.
request() { outside bash -c "exec 3<>/dev/tcp/$NODE/8080; sleep 0.2; printf 'GET / HTTP/1.0\r\n\r\n' >&3; timeout 10 cat <&3" | grep 'from an image'; }
until [[ -e stop ]]; do request || date '+failed at %T'; done &>answers &
client=$!
trap "kill $client" EXIT
netctl migrate --drain 4s move web >&2
prints '' swarm ps -q
swarm run -d --name lone --stop-signal KILL -p 8091:8080 web:1 >/dev/null
eventually prints 'from an image' inside web timeout 5 wget -qO- "$NODE:8091"
prints 'from an image' inside web sh -c 'timeout 5 wget -qO- "$(ip route | awk "/default/ {print \$3}"):8091"'
prints 'from an image' swarm exec lone timeout 5 wget -qO- "$NODE:8080"
prints '' inside web sh -c "timeout 1 wget -qO- $(swarm inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' lone):8080 2>/dev/null || true"
ingress=$(inside web ip -4 -o address | awk -v own="$(ip -n "$LAB-n1" -4 -o route | awk '/dev ni/ {split($1, it, "."); print it[1] "." it[2] "."; exit}')" 'index($4, own) == 1 {print $4}')
prints 'from an image' nsenter "--net=/run/netns/$LAB-n1" curl -sm 5 "${ingress%/*}:8080"
prints '' swarm exec lone sh -c "timeout 1 wget -qO- ${ingress%/*}:8080 2>/dev/null || true"
swarm rm -f lone >/dev/null
inside web cat /run/secrets/bytes | cmp - bytes
prints web inside web cat /run/secrets/name
prints '*moved-to-netd*' swarm service inspect -f '{{.PreviousSpec.TaskTemplate.Placement.Constraints}}' web
refuses 'previous spec' netctl service rollback web
refuses 'journal of a takeover' netctl config rm "$(netctl config ls -q)"
for verb in 'update --env-add A=1 web' 'scale web=1' 'rollback web'; do
    refuses 'service-has-moved-to-netd' swarm service $verb
done
prints '' swarm config ls -q -f name=service-has
swarm service update -d --config-rm service-has-moved-to-netd --env-add A=1 web >/dev/null
prints '*web has changed in the swarm*' migrate status
swarm service update -d --env-rm A web >/dev/null
update web --label-add changed=yes
refuses 'web has changed in netd' migrate back web
swarm node update --availability drain n1 >/dev/null
refuses 'cannot start web on n1' migrate back web --ignore web
swarm node update --availability active n1 >/dev/null
netctl node update --availability pause n1 >/dev/null
refuses 'n1 takes no tasks only in netd' migrate back web --ignore web
netctl node update --availability active n1 >/dev/null
netctl service update --publish-add published=8080,target=8080,mode=host,rate=1000/s web >&2
refuses 'of the ports of web' migrate back web --ignore web
netctl block add 203.0.113.9 >/dev/null
update web --label-add netd.rate=1000/s
netctl address create "${NODE%.*}.50" >&2
refuses 'would not forward*does not enforce netd.rate*would admit the clients' migrate back web --ignore web
netctl address rm "${NODE%.*}.50" >&2
netctl block rm 203.0.113.9 >/dev/null
netctl migrate --drain 4s back web --ignore web --ignore restrictions >&2
refuses 'ID of a node in the swarm' create other --constraint "node.id!=$(swarm node inspect -f '{{.ID}}' n2)" web:1
swarm node update --availability pause n2 >/dev/null
refuses 'n2 is paused in the swarm' migrate move db
swarm node update --availability active n2 >/dev/null
refuses 'service web has not moved' create web web:1
refuses 'port 8080/tcp has not moved' create other --publish 8080:80 web:1
refuses 'volume twice has not moved' create other --mount src=twice,dst=/data web:1
swarm run -d --name solo --stop-signal KILL -p 8090:8080 -v slot1:/data web:1 sh -c 'touch /data/file; sleep 999' >/dev/null
eventually swarm exec solo ls /data/file
migrate prepare >&2
refuses 'port 8090/tcp has not moved' create other --publish 8090:80 web:1
refuses 'volume slot1 has not moved' create other --mount 'src=slot{{.Task.Slot}},dst=/data' web:1
swarm rm -f solo >/dev/null
netctl volume import --node n1 slot1 -i web.tar >&2
create imported --replicas 0 --mount src=slot1,dst=/data web:1
netctl service rm imported >&2
start newer --replicas 0 --mount src=fresh,dst=/data web:1
refuses 'service newer has not moved' create newer web:1
refuses 'volume fresh has not moved' create other --mount src=fresh,dst=/data web:1
swarm service rm newer >/dev/null
on swarm/n2 run --rm --network none -v late:/data web:1 touch /data/file
refuses 'volume late has not moved' create other --mount src=late,dst=/data web:1
refuses 'volume twice has not moved' on n2 run --rm -v twice:/data web:1 true
touch stop
wait $client
trap - EXIT
prints 'from an image' sort -u answers

refuses 'unnamed volume /data/unnamed moves' migrate move db
in_swarm n2 db sh -c 'echo audited >/proc/1/fd/1'
migrate move db --ignore unnamed >&2
grep -r audited swarm/n2/moved-logs >&2
prints '1 1' sorted inside db cat /data/file /data/unnamed/file
inside db sh -c 'echo 2 | tee /data/file /data/unnamed/file' >/dev/null
refuses 'db would have no node*--constraint-rm' docker node update --availability drain n2
refuses 'db would have no node' update db --constraint-add node.role==manager
refuses 'db would have no node' docker node update --label-rm disk n2
netctl node update --label-add disk=fast n1 >/dev/null
refuses 'label disk, which differs on n1' migrate back db
netctl node update --label-rm disk n1 >/dev/null
refuses 'has-moved-to-netd' swarm run --rm --network none -v named:/data web:1 true
swarm service update -d --replicas 1 --config-rm service-has-moved-to-netd --constraint-rm node.id==moved-to-netd db >/dev/null
prints '*started db in the swarm again*' migrate status
migrate move db >&2
swarm node update --availability drain n2 >/dev/null
refuses 'on n2: the node is not active' migrate back db
swarm node update --availability active --label-rm disk n2 >/dev/null
refuses 'on n2: its constraints exclude' migrate back db
swarm node update --label-add disk=fast n2 >/dev/null
swarm node update --label-add late=yes n2 >/dev/null
prints '*n2 does not get late=*' migrate prepare
on swarm/n2 system prune --volumes -f >/dev/null
refuses 'has-moved-to-netd' on swarm/n2 run --rm --network none -v named:/data web:1 true
on swarm/n2 volume rm named >/dev/null
prints '*n2: dockerd would start a container on a new volume named*' migrate status
migrate move db >&2
refuses 'has-moved-to-netd' on swarm/n2 run --rm --network none -v named:/data web:1 true
refuses 'empty /data/unnamed' migrate back db
migrate back db --ignore unnamed >&2
prints '2 2' sorted in_swarm n2 db cat /data/file /data/unnamed/file

# Until the return, neither an old copy nor the volume of a stopped container can be mounted or pruned.
returned=$(swarm service inspect -f '{{(index .Spec.TaskTemplate.ContainerSpec.Mounts 1).Source}}' db)
swarm run --name exited --network none -v named:/data web:1 touch /data/stale
on swarm/n2 run --name exited --network none -v named:/data web:1 true
refuses 'named also has files on n1' migrate move db
migrate move db --ignore unused >&2
refuses 'has not moved' create other --mount "src=$returned,dst=/data" web:1
for node in n1 n2; do
    on swarm/$node system prune --volumes -f >/dev/null
    refuses 'too many l' on swarm/$node run --rm --network none -v named:/data web:1 true
done
migrate back db --ignore unnamed >&2
prints stale swarm run --rm --network none -v named:/data web:1 ls /data

# Neither a lost path nor another volume under the same name costs a running task its files.
mkdir device
for node in n1 n2; do on swarm/$node volume create -o type=none -o o=bind -o "device=$PWD/device" disk >/dev/null; done
start disk --constraint node.hostname==n1 --mount src=disk,dst=/data web:1
eventually in_swarm n1 disk true
mv device renamed
refuses 'device, which n1 lacks' migrate move disk
mv renamed device
eventually migrate move disk
prints "$PWD/device" on n2 volume inspect -f '{{.Options.device}}' disk
swarm run -d --name backup --network none --stop-signal KILL -v disk:/data web:1 >&2
refuses 'backup on n1 uses volume disk' migrate back disk
swarm rm -f backup >&2
migrate back disk >&2
migrate move disk >&2
netctl service scale disk=0 >&2
eventually netctl volume rm disk
netctl volume import disk -i web.tar >&2
refuses 'has other options' migrate back disk --ignore disk
netctl service rm disk >&2
swarm service rm disk >&2
start disk --replicas 0 web:1
refuses 'volume disk has no service any more' migrate back disk

# An undo waits for the node with the data.
swarm run --rm --network none -v quiet:/data web:1 touch /data/stale
start quiet --constraint node.hostname==n2 --mount src=quiet,dst=/data web:1
eventually in_swarm n2 quiet touch /data/current
eventually prints 1/1 swarm service ls -f name=quiet --format '{{.Replicas}}'
migrate move quiet --ignore unused | { grep -q 'stopping the swarm' && daemon kill n2 && sleep 2 && daemon start n2 && touch restarted && cat >&2; } || test -e restarted
eventually migrate back quiet
eventually prints current in_swarm n2 quiet ls /data
swarm service rm quiet >/dev/null

# A single task does not follow the copies of a global service.
start single --constraint node.labels.disk==fast --mount src=common,dst=/data web:1
eventually in_swarm n2 single touch /data/row
swarm node update --label-add disk=fast n1 >/dev/null
netctl node update --label-add disk=fast n1 >/dev/null
start shipper --mode global --mount src=common,dst=/data web:1
eventually in_swarm n1 shipper touch /data/other
refuses 'separate volumes common on n1, n2' migrate move single shipper
in_swarm n1 shipper rm /data/other
start asleep --replicas 0 --mount src=common,dst=/data web:1
refuses 'asleep: without a task it is not clear whether its volumes on n1, n2' migrate move single shipper asleep
swarm service rm asleep >/dev/null
eventually prints 2/2 swarm service ls -f name=shipper --format '{{.Replicas}}'
rm -f progress
"$PROGRAMS/netctl" --socket n1.sock migrate move single shipper 2>progress &
eventually grep -q "starting netd's tasks" progress
kill -INT $!
wait $! && fail 'an interrupted move has succeeded'
migrate back single shipper --force >&2
in_swarm n2 single ls /data/row >&2
swarm service rm single shipper >/dev/null
swarm node update --label-rm disk n1 >/dev/null
netctl node update --label-rm disk n1 >/dev/null
rm progress

# Of two copies, the swarm gets that of the last task.
start pair --replicas 2 --replicas-max-per-node 1 --mount src=pair,dst=/data web:1
for node in n1 n2; do eventually in_swarm $node pair touch /data/old; done
eventually migrate move pair
docker service scale -d pair=1 >/dev/null
runs pair 1
last=$(running pair '{{.Node}}')
eventually migrate back pair --ignore pair
in_swarm "$last" pair ls /data/old >&2
prints 0 swarm service inspect -f '{{len .Spec.TaskTemplate.Placement.Constraints}}' pair
swarm service rm pair >/dev/null

# Replicas return to their copy, and not to the empty one of a reader.
swarm node update --availability pause n1 >/dev/null
start both --replicas 2 --read-only --mount src=both,dst=/data web:1
eventually prints 2/2 swarm service ls -f name=both --format '{{.Replicas}}'
start anywhere --replicas 0 web:1
refuses 'n1 takes no tasks only in the swarm' migrate move anywhere
swarm service rm anywhere >/dev/null
swarm node update --availability active n1 >/dev/null
migrate move both --ignore failover >&2
refuses 'Read-only' netctl exec both.1 sh -c 'echo >>/etc/hosts'
docker volume create both >&2
migrate back both >&2
prints '' swarm ps -q -f name=both
prints '' docker volume ls -q -f name=both
swarm service rm both >/dev/null

# A task with data keeps its room, and its volume outlives a prune.
most=$(($(swarm info -f '{{.MemTotal}}') * 3 / 5))
large() { start "$1" --label com.docker.stack.namespace=large --reserve-memory "$most" "${@:2}" web:1; }
large store --constraint node.hostname==n1 --mount src=store,dst=/data
eventually in_swarm n1 store touch /data/file
large app
eventually in_swarm n2 app true
create rival --reserve-memory "$most" --constraint node.hostname==n1 --stop-signal KILL web:1
runs rival 1
start waiter --reserve-memory "$most" --constraint node.hostname==n1 web:1
eventually prints '?*' swarm service ps -q waiter
refuses 'netd has no room for the reservations of store on n1*swarm has no room*store on n1' migrate move large
netctl service rm rival >&2
swarm service rm waiter >&2
# dockerd cannot make a guard in place of a file.
touch swarm/n2/volumes/store
eventually refuses 'large runs in netd, but dockerd may still*mount' migrate move large
rm swarm/n2/volumes/store
prints '*has moved before*' migrate move large
netctl service rm store >&2
eventually prints '' docker ps -aq -f name=store
DOCKER_API_VERSION=1.41 docker volume prune -f >&2
migrate back large --ignore store >&2
in_swarm n1 store ls /data/file >&2
swarm service rm store app >/dev/null

# A service with data stops last, and may empty its volume then. A service that waits for one must not get it.
stopping() { start "$1" --label com.docker.stack.namespace=spool --constraint node.hostname==n1 --stop-signal TERM "${@:3}" web:1 sh -c "$2; sleep 600 & wait"; }
stopping spool 'trap "rm /data/lock; exit" TERM; echo 1 >/data/lock' --mount src=spool,dst=/data
stopping spooler 'trap "sleep 3; exit" TERM'
eventually prints '1/1 1/1' sorted swarm service ls -f name=spool --format '{{.Replicas}}'
migrate move spool >&2
ends() { swarm events --since 1h --until "$(date +%s)" -f event=die --format '{{index .Actor.Attributes "com.docker.swarm.service.name"}}' | grep spool | xargs; }
eventually prints '* *' ends
[[ $(ends) == 'spooler spool' ]] || fail 'the service with data has stopped before its client'
start twin --mount src=spool,dst=/data web:1
refuses "the swarm's twin waits for volume spool" migrate back spool
swarm service rm twin >/dev/null
migrate back spool >&2
swarm service rm spool spooler >/dev/null

# The returned volume of a job outlives a prune.
start dump --mode replicated-job --constraint node.hostname==n1 --mount src=dumps,dst=/data web:1 touch /data/file
eventually ls swarm/n1/volumes/dumps/_data/file
eventually migrate move dump
migrate back dump >&2
swarm system prune --volumes -f >/dev/null
ls swarm/n1/volumes/dumps/_data/file >&2
swarm service rm dump >/dev/null

# A return would cut off a sender of the node.
# A task on the network `host` sees the sockets of dockerd's proxies, and need not have those.
start logs --label com.docker.stack.namespace=logs --constraint node.hostname==n1 --publish published=12201,target=80,protocol=udp,mode=host \
    --publish published=12202,target=8080,mode=host web:1
start exporter --label com.docker.stack.namespace=logs --constraint node.hostname==n1 --network host web:1 sleep 999
for name in logs exporter; do eventually in_swarm n1 $name true; done
eventually migrate move logs --stop-order exporter,logs
refuses 'processes of n1*12201/udp' sending migrate back logs
start thief --constraint node.hostname==n1 --publish published=12202,target=80,mode=host web:1 false
eventually prints '?*' swarm service ps -q thief
refuses 'thief has its port' migrate back logs
swarm service rm thief >/dev/null
eventually migrate back logs >&2
swarm service rm logs exporter >/dev/null

# A server may bind the address of its host name, but ports do not lead to that of its default route.
bound() { start "$1" --constraint node.hostname==n1 --publish "published=$2,target=50051,mode=host" --restart-condition none web:1 sh -c "httpd -h /www -p $3:50051; $4"; }
bound named 8093 '$(hostname -i)' 'until test -e /end; do sleep 0.1; done'
bound first 8094 '$(ip route get 192.0.2.1 | sed -n "s/.* src \([0-9.]*\).*/\1/p")' 'sleep 999'
for port in 8093 8094; do eventually page $port; done
eventually refuses 'its tasks run only once' migrate move named
eventually migrate move named --ignore reruns
page 8093 >&2
eventually refuses 'first does not listen on port 50051' migrate move first --timeout 8s --ignore reruns
inside named touch /end
eventually prints 0/1 docker service ls -f name=named --format '{{.Replicas}}'
refuses 'would run the finished named again' migrate back named
netctl service rm named >&2
swarm service rm named first >/dev/null

# A host port ties a task to its node only for the switch.
swarm network create -d overlay --attachable --subnet 10.77.0.0/24 --gateway 10.77.0.254 near >/dev/null
start loose --network near --endpoint-mode dnsrr --publish published=8081,target=8080,mode=host web:1
is_ready() { swarm service ls | grep 'loose .*1/1'; }
eventually is_ready
netctl network create near >/dev/null
netctl network create --subnet 10.77.0.0/25 former >/dev/null
refuses 'network near with other settings*network former has addresses of near' migrate plan
netctl network rm near former >/dev/null
refuses 'its ports answer only on' migrate move loose
prints '*side by side*gateway 10.77.0.1 in netd*runs in netd' migrate move loose --ignore places
(($(netctl service ps --quiet loose | wc -l) == 1)) || fail 'the task has been replaced'
prints '10.77.0.*' netctl exec loose.1 sh -c 'grep "$(hostname)" /etc/hosts | tail -n 1'
prints 0 service loose '{{len .Spec.TaskTemplate.Placement.Constraints}}'
docker run -d --name guest --network near --stop-signal KILL "$(service loose '{{.Spec.TaskTemplate.ContainerSpec.Image}}')" >/dev/null
refuses 'container guest on n1 stays in netd' migrate back loose
create loose_late --label com.docker.stack.namespace=loose --replicas 0 web:1
refuses 'the swarm lacks loose_late' migrate back loose
netctl service rm loose_late >/dev/null
for node in n1 n2; do swarm node update --availability pause $node >/dev/null; done
migrate back loose --ignore guest --ignore start:loose >returning &
eventually grep -q 'starting the swarm' returning
netctl block add 203.0.113.9 >/dev/null
for node in n1 n2; do swarm node update --availability active $node >/dev/null; done
wait $! && fail 'the return has dropped a block'
prints '*would admit the clients*' cat returning
netctl block rm 203.0.113.9 >/dev/null
eventually update loose --label-add changed=yes
refuses 'loose has changed in netd' migrate back loose --force
# netd keeps what the swarm cannot start.
migrate move loose --ignore places >&2
for node in n1 n2; do swarm node update --availability pause $node >/dev/null; done
"$PROGRAMS/netctl" --socket n1.sock migrate back loose --ignore loose --ignore guest --ignore start:loose 2>returning &
eventually prints 1 swarm service inspect -f '{{.Spec.Mode.Replicated.Replicas}}' loose
kill -INT $!
wait $! && fail 'an interrupted return has succeeded'
prints '*runs in netd' migrate move loose --ignore places
for node in n1 n2; do swarm node update --availability active $node >/dev/null; done
migrate back loose --ignore loose --ignore guest >&2
prints 0 swarm service inspect -f '{{len .Spec.TaskTemplate.Placement.Constraints}}' loose

refuses 'network near has not moved' create other --network near web:1

# A client that joins its network meanwhile undoes the move.
"$PROGRAMS/netctl" --socket n1.sock migrate --drain 1s move loose --ignore places 2>progress &
eventually grep -q 'copying networks' progress
kill -STOP $!
start joined --replicas 0 --network near --endpoint-mode dnsrr web:1
kill -CONT $!
wait $! && fail 'the move has left a client behind'
prints '*has changed in the swarm meanwhile*' cat progress
swarm service rm joined >/dev/null

# A task that ends during the drain undoes the move.
netctl migrate --drain "$((PATIENCE / 10))s" move loose --ignore places 2>progress &
eventually prints active service loose '{{index .Spec.Labels "netd.handover"}}'
node=$(running loose '{{.Node}}')
on "$node" kill "$(on "$node" ps -q -f name=loose)" >/dev/null
wait $! && fail 'the move has overlooked the end of a task'
prints '*undoing the move*the swarm runs these services again*' cat progress
rm progress

# An interrupted move takes no change that it would lose, and a removed service has not moved.
for signal in KILL INT; do
    "$PROGRAMS/netctl" --socket n1.sock migrate --drain 10m move loose --ignore places 2>progress &
    eventually prints active service loose '{{index .Spec.Labels "netd.handover"}}'
    kill -$signal $!
    wait $! && fail 'an interrupted move has succeeded'
    [[ $signal == INT ]] || eventually prints standby service loose '{{index .Spec.Labels "netd.handover"}}'
done
prints '*interrupted*repeat this command*' cat progress
prints standby service loose '{{index .Spec.Labels "netd.handover"}}'
swarm service scale -d loose=0 >/dev/null
refuses 'loose has 0 replicas in the swarm' migrate back loose --force --ignore guest
swarm service scale -d loose=1 >/dev/null
refuses 'loose is half moved' docker service update -d --label-rm moved-from-swarm loose
refuses 'loose is half moved' update loose --label-add changed=yes
migrate move loose --ignore places >&2
eventually update loose --label-add changed=yes
refuses 'loose has changed in netd' migrate back loose
netctl service rm loose >/dev/null
refuses 'only the swarm has loose' migrate move loose --ignore places

start sick --mode global --health-cmd false --health-start-period 1h web:1
eventually prints '?*' swarm service ps -q sick
refuses 'not all of its tasks are healthy' migrate move sick
swarm service rm sick >/dev/null

# An undo would not find the image, and a deploy would take that of the other service.
for node in n1 n2; do
    on swarm/$node commit "$(on swarm/$node create --network none web:1)" twin:1 >&2
    start twin-$node --constraint node.hostname==$node twin:1
    eventually in_swarm $node twin-$node true
done
swarm rmi -f twin:1 >&2
refuses 'has lost the name twin:1 on n1*twin-n2 runs another image' migrate move twin-n1
swarm service rm twin-n1 twin-n2 >/dev/null

# A deploy of the unchanged file replaces no task, and leaves the way back. The manager's copy of the image is outdated.
cat >same.yml <<END
version: "3.9"
services:
  app:
    image: 127.0.0.1:1/same:1
    cap_drop: [ALL]
    configs: [one, another]
    extra_hosts: ["z:192.0.2.1", "a:192.0.2.2"]
    healthcheck: {test: "true", interval: 1s}
    ports: [{target: 81, published: 8092, mode: host}, {target: 80, published: 8091, mode: host}]
    stop_signal: SIGKILL
    volumes: ["./shared:/data"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}}
configs: {one: {file: bytes}, another: {file: bytes}}
END
for node in n1 n2; do on swarm/$node tag web:1 127.0.0.1:1/same:1; done
docker load -q -i <(swarm save 127.0.0.1:1/same:1) >&2
on swarm/n2 commit "$(on swarm/n2 create --network none web:1)" 127.0.0.1:1/same:1 >&2
swarm stack deploy --resolve-image never -c same.yml same >&2
eventually prints 1/1 swarm service ls -f name=same --format '{{.Replicas}}'
migrate move same >&2
refuses 'No such image' docker image inspect 127.0.0.1:1/same:1
task=$(running same_app '{{.ID}}')
sed 's/cap_drop: .*/privileged: true/' same.yml >other.yml
refuses 'of same_app: by your edit*Nothing has changed' netctl stack deploy -c other.yml same
docker stack deploy --resolve-image never -c same.yml same >&2
refuses 'of same_app: by your edit*Nothing has changed' netctl stack deploy -c other.yml same
netctl stack deploy -c same.yml same >&2
prints "$task" running same_app '{{.ID}}'
migrate back same >&2
prints 1 swarm service inspect -f '{{len .Spec.TaskTemplate.Placement.Constraints}}' same_app

# A move that fails is undone.
netctl node update --label-add disk=slow n2 >/dev/null
refuses 'placed by the label disk' migrate move db
refuses 'undoing the move*the swarm runs these services again' migrate move db --ignore labels,unused
prints '2 2' sorted in_swarm n2 db cat /data/file /data/unnamed/file
eventually prints 1/1 swarm service ls -f name=same --format '{{.Replicas}}'
migrate move same >&2
daemon kill n2
refuses 'node n2' migrate move db
# The swarm would start it on another node's files.
refuses '@(may still write on n2|node n2 is needed)' migrate back same --ignore nodes

# A return remembers the nodes of the tasks that it has removed.
daemon start n2
start writer --mode global --stop-signal TERM --stop-grace-period 5s --mount "type=bind,src=$PWD/shared,dst=/shared" web:1 sleep 999
eventually prints 2/2 swarm service ls -f name=writer --format '{{.Replicas}}'
eventually migrate move writer
"$PROGRAMS/netctl" --socket n1.sock migrate back writer 2>removing &
eventually grep -q 'removing the services' removing
eventually prints '' docker service ls -q -f name=writer
kill -KILL $!
daemon kill n2
refuses 'writer may still write on n2' migrate back writer --force
daemon start n2
eventually migrate back writer

# The fault of a node without a part in it does not keep a returning service down. Its clients get its last words.
start alone --constraint node.hostname==n1 --stop-signal TERM --publish published=8095,target=80,mode=host --mount src=alone,dst=/data web:1 \
    sh -c 'mkfifo /out; busybox nc -l -p 80 </out & exec 3>/out; echo hello >&3; trap "sleep 2; echo bye >&3; sleep 1; exit" TERM; sleep 999 & wait'
eventually in_swarm n1 alone touch /data/file
eventually migrate move alone
outside timeout "$PATIENCE" bash -c "head -n 2 </dev/tcp/$NODE/8095" >words &
listener=$!
eventually prints '*ESTABLISHED*' inside alone busybox netstat -tn
"$PROGRAMS/netctl" --socket n1.sock migrate back alone 2>leaving &
eventually grep -q 'removing the services' leaving
daemon kill n2
eventually in_swarm n1 alone ls /data/file
daemon start n2
wait $!
wait $listener
prints 'hello bye' xargs <words

# Nor does the loss of one that has only another service of its stack, with or without data.
stack=(--label com.docker.stack.namespace=duo --stop-signal TERM --stop-grace-period 3s)
start duo_db "${stack[@]}" --constraint node.hostname==n1 --mount src=duo_rows,dst=/data web:1 sleep 999
for mount in type=tmpfs src=duo_logs; do
    start duo_agent "${stack[@]}" --mode global --mount "$mount,dst=/logs" web:1 sleep 999
    eventually prints '1/1 2/2' sorted swarm service ls -f name=duo_ --format '{{.Replicas}}'
    eventually migrate move duo
    "$PROGRAMS/netctl" --socket n1.sock migrate back duo 2>"$mount" &
    eventually grep -q 'removing the services' "$mount"
    daemon kill n2
    eventually in_swarm n1 duo_db true
    daemon start n2
    wait $! || fail "$(cat "$mount")"
    swarm service rm duo_agent >/dev/null
done
prints '*going on without duo_agent*' cat src=duo_logs

# Neither direction overlooks a node that only netd has.
swarm service rm duo_db >/dev/null
start agent --mode global web:1
eventually prints 2/2 swarm service ls -f name=agent --format '{{.Replicas}}'
eventually migrate move agent
swarm node update --availability pause n2 >/dev/null
refuses 'cannot start agent on n2' migrate back agent
on swarm/n2 swarm leave >/dev/null
swarm node rm --force n2 >/dev/null
start last --replicas 0 web:1
refuses 'n2 is only in netd' migrate move last
refuses 'agent would leave n2' migrate back agent
migrate back agent --ignore outsiders >&2
