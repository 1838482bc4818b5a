# The machine's docker command line: a Swarm tutorial, then behaviours that Docker's own integration tests demand.
# Arguments name the behaviours to try; without any, all are tried.
source "$(dirname "$0")/prelude.sh"
need docker script

node() {
    docker node inspect --format "$2" "$1"
}

update_node() {
    docker node update "${@:2}" "$1" >/dev/null
}

# tasks SERVICE TEMPLATE: a line for each task, ended ones included.
tasks() {
    docker inspect --format "$2" $(docker service ps -q "$1")
}

update_becomes() {
    eventually prints "$2" service "$1" '{{.UpdateStatus.State}}'
}

tutorial() {
    local name
    docker network create --driver overlay --subnet 10.20.0.0/24 shop
    echo sesame | docker secret create password -
    mkdir shared
    echo bound >shared/file
    create web --detach=false --replicas 2 --network shop --publish 8080:8080 --secret password --env V=1 \
        --mount type=volume,src=data,dst=/data --mount "type=bind,src=$PWD/shared,dst=/shared,readonly" \
        web:1 sh -c 'echo version $V; exec httpd -f -p 8080 -h /www'
    prints '*{"NetworkID":"*","Addr":"10.20.0.*/24"}*' service web '{{json .Endpoint.VirtualIPs}}'
    for name in n1 n2 n3; do
        eventually prints 'from an image' page 8080 "$(node $name '{{.Status.Addr}}')"
    done
    prints $'sesame\nbound' inside web cat /run/secrets/password /shared/file
    refuses 'Read-only' inside web touch /shared/file
    eventually prints 'from an image' inside web timeout 5 wget -qO- web:8080

    prints 'web scaled to 3' docker service scale --detach web=3
    eventually prints 'n1 n2 n3' sorted running web '{{.Node}}'
    # The terminal's input stays open until the shell has ended.
    mkfifo keys
    exec 3<>keys
    echo 'tty; echo $((6 * 7)); exit 7' >&3
    prints '*/dev/pts/*42*status 7*' timeout "$PATIENCE" script --quiet \
        --command "docker exec -it $(docker ps -q -f name=web) sh; echo status \$?" /dev/null <&3

    update web --env-add V=2 --update-delay 200ms --update-parallelism 2 --update-failure-action rollback
    update_becomes web completed
    eventually prints 2 inside web sh -c 'echo $V'
    eventually prints '*web.3.*@n? *| version 2*' docker service logs web
    docker service rollback --detach web
    update_becomes web rollback_completed
    eventually prints 1 inside web sh -c 'echo $V'

    update_node n2 --availability drain
    eventually prints 'n[13] n[13] n[13]' sorted running web '{{.Node}}'
    update_node n2 --availability active
    refuses 'in use by' docker secret rm password
    refuses 'in use by' docker network rm shop
    docker service rm web
    eventually docker network rm shop
}

stack_is_deployed_and_removed() {
    local before node
    docker stack deploy --detach --resolve-image never -c "$HERE/stack.yml" app
    eventually prints '1/1 2/2' sorted docker stack services --format '{{.Replicas}}' app
    eventually prints 'from an image' page 8090
    eventually prints 'version:*' inside app_front timeout 5 wget -qO- back:8080
    node=$(running app_back '{{.Node}}')
    prints app_data on "$node" volume ls --quiet --filter label=com.docker.stack.namespace=app
    before=$(sorted docker stack ps -q app)
    docker stack deploy --detach --resolve-image never -c "$HERE/stack.yml" app
    prints "$before" sorted docker stack ps -q app
    docker stack rm app
    prints '' docker stack ls --format '{{.Name}}'
    eventually prints '' docker network ls -q -f name=app_
}

encrypted_network_connects_nodes() {
    create vpn --replicas 0 --publish 51820:51820/udp web:1
    docker service rm vpn
    docker network create --driver overlay --opt encrypted --attachable safe
    refuses 'for encrypted networks' create vpn --publish 51820:51820/udp web:1
    prints '*"encrypted":*' docker network inspect --format '{{json .Options}}' safe
    create vault --network name=safe,alias=bank --constraint node.hostname==n2 web:1
    on n3 run -d --name visitor --network safe web:1
    eventually prints 'from an image' on n3 exec visitor timeout 5 wget -qO- bank:8080
    on n3 rm -f visitor
}

addresses_come_from_the_ip_range() {
    local driver
    for driver in overlay bridge; do
        docker network create --driver $driver --attachable --subnet 172.26.0.0/24 --ip-range 172.26.0.128/25 ranged
        prints 172.26.0.128/25 docker network inspect --format '{{(index .IPAM.Config 0).IPRange}}' ranged
        prints '*inet 172.26.0.1[23]?/*' docker run --rm --network ranged web:1 ip -4 address
        eventually docker network rm ranged
    done
}

networks_keep_their_options() {
    local driver
    for driver in overlay bridge; do
        docker network create --driver $driver --opt color=red --ipam-opt foo=bar --ipam-opt serial=true noted
        prints 'red {"foo":"bar","serial":"true"}' docker network inspect --format '{{.Options.color}} {{json .IPAM.Options}}' noted
        prints '!(*foo*)' docker network inspect --format '{{json .Options}}' noted
        docker network rm noted
    done
    docker network create --driver overlay --opt com.docker.network.driver.mtu=9000 wide
    prints 9000 docker network inspect --format '{{index .Options "com.docker.network.driver.mtu"}}' wide
    prints '!(*mtu*)' docker network inspect --format '{{json .Options}}' ingress
    refuses 'plugin "other" not found' docker network create --ipam-driver other noted
}

published_service_is_on_ingress() {
    local network address
    create open --constraint node.hostname==n2 --publish 8088:8080 web:1
    runs open 1
    read -r network address <<<"$(service open '{{range .Endpoint.VirtualIPs}}{{.NetworkID}} {{.Addr}}{{end}}')"
    prints ingress docker network inspect --format '{{.Name}}' "$network"
    prints "*inet ${address%/*}/*" ip -netns "$LAB-n1" -4 address
    eventually prints '?Target: 8080, Publish: 8088? 1' docker network inspect --verbose \
        --format '{{.Services.open.Ports}} {{len .Services.open.Tasks}}' ingress
    prints 'true *"ingress-sbox"*' on n2 network inspect --format '{{.Ingress}} {{json .Containers}}' ingress
}

service_gets_the_platform_of_its_image() {
    docker service create --detach --name fitting --replicas 1 --stop-signal KILL web:1
    prints "linux/$(docker version --format '{{.Server.Arch}}')" service fitting \
        '{{range .Spec.TaskTemplate.Placement.Platforms}}{{.OS}}/{{.Architecture}}{{end}}'
    runs fitting 1
}

ended_tasks_are_listed_while_they_are_history() {
    local first
    ended() { docker ps --all --filter name=crash --filter status=exited "$@"; }
    docker network create --driver overlay wreck
    create crash --constraint node.hostname==n1 --network wreck --mount type=volume,src=salvage,dst=/data --restart-max-attempts 2 \
        web:1 sh -c 'echo last words; exit 3'
    eventually prints 'failed failed failed' sorted tasks crash '{{.Status.State}}'
    prints 3 count ended --quiet --filter network=wreck --filter ancestor=web:1
    prints '!(*salvage*)' env DOCKER_API_VERSION=1.41 docker volume prune --force
    prints '' docker ps --quiet --filter name=crash
    first=$(ended --last 1 --format '{{.Names}}')
    prints 'last words' docker logs "$first"
    prints 3 docker wait "$first"
    prints 0 docker stats --no-stream --format '{{.PIDs}}' "$first"
    prints 'exited 3 crash' docker inspect --type container \
        --format '{{.State.Status}} {{.State.ExitCode}} {{index .Config.Labels "com.docker.swarm.service.name"}}' "$first"
    refuses 'is not running' docker exec "$first" true
    refuses 'belongs to a service' docker start "$first"
    docker rm "$first"
    prints 2 count ended --quiet
    docker service rm crash
    eventually prints '' ended --quiet

    create crash --constraint node.hostname==n1 --restart-condition none web:1 true
    eventually prints complete tasks crash '{{.Status.State}}'
    prints 'Exited (0) *' ended --format '{{.Status}}'
    docker container prune --force
    prints '' ended --quiet
}

task_keeps_its_name_while_its_service_goes() {
    create slow --constraint node.hostname==n1 --stop-signal CONT --stop-grace-period 10m web:1
    runs slow 1
    docker service rm slow
    # The node has heard of the removal when it has a task of a later service.
    create later --constraint node.hostname==n1 web:1
    runs later 1
    prints 'slow.1.*' docker ps --filter label=com.docker.swarm.service.name=slow --format '{{.Names}}'
    docker rm --force "$(docker ps --quiet --filter name=slow)"
    prints '' docker ps --all --quiet --filter name=slow
}

sizes_are_measured() {
    docker run --name writer --volume written:/data web:1 sh -c 'head -c 3000000 /dev/zero >/file; head -c 2000000 /dev/zero >/data/file'
    prints '3MB (virtual *' docker ps --all --size --filter name=writer --format '{{.Size}}'
    prints '*written*2MB*' docker system df --verbose
    prints '*Total reclaimed space: 3MB' docker container prune --force
    prints '*Total reclaimed space: 2MB' env DOCKER_API_VERSION=1.41 docker volume prune --force
    create writer --constraint node.hostname==n1 web:1 sh -c 'head -c 1000000 /dev/zero >/file; exec sleep 3600'
    eventually prints '1MB (virtual *' docker ps --size --filter name=writer --format '{{.Size}}'
}

shared_layers_count_once() {
    local before base derived
    layers() { api n1 /system/df | grep --only-matching '"LayersSize":[0-9]*' | cut --delimiter : --fields 2; }
    before=$(layers)
    docker run --name changer web:1 touch /file
    docker commit --change 'LABEL kind=derived' changer derived:1
    docker tag derived:1 derived:2
    docker rm changer
    base=$(docker image inspect --format '{{.Size}}' web:1)
    derived=$(docker image inspect --format '{{.Size}}' derived:1)
    prints $((before + derived - base)) layers
    prints "*\"SharedSize\":$base[,\}]*" api n1 '/images/json?shared-size=1'
    prints '*untagged: derived:1?untagged: derived:2?deleted: sha256:*' docker image prune --all --force --filter label=kind=derived
    prints "$before" layers
}

container_keeps_an_image_whose_name_moves_on() {
    local image
    docker create --name origin web:1
    image=$(docker commit --change 'CMD ["echo", "old"]' --change 'STOPSIGNAL SIGQUIT' origin moving:1)
    docker create --name old moving:1
    docker tag web:1 moving:1
    prints "$image ?echo old? SIGQUIT" docker inspect --format '{{.Image}} {{.Config.Cmd}} {{.Config.StopSignal}}' old
    prints "$image" docker images --quiet --no-trunc --filter dangling=true
    prints SIGQUIT docker image inspect --format '{{.Config.StopSignal}}' "$image"
    refuses 'container old is using' docker rmi "$image"
    docker tag "$image" moving:1
    docker rm old origin
    docker rmi moving:1
    prints '' docker images --quiet --filter dangling=true
}

network_shows_services_and_peers() {
    docker network create --driver overlay seen
    create seen --mode global --network seen web:1
    runs seen 3
    eventually prints 3 docker network inspect --verbose --format '{{len .Services.seen.Tasks}}' seen
    eventually prints 3 on n2 network inspect --format '{{len .Peers}}' seen
    prints '*"MacAddress":"??:??:??:??:??:??"*"lb-seen"*' docker network inspect --format '{{json .Containers}}' seen
    update seen --network-rm seen
    eventually prints 0 docker network inspect --format '{{len .Containers}}' seen
}

worker_knows_itself_and_its_manager() {
    prints "$(node n2 '{{.ID}} {{.Status.Addr}}') $NODE:2377" on n2 info \
        --format '{{.Swarm.NodeID}} {{.Swarm.NodeAddr}} {{range .Swarm.RemoteManagers}}{{.Addr}}{{end}}'
    refuses 'This node is not a swarm manager' on n2 service ls
}

scaling_keeps_tasks_and_a_killed_one_is_replaced() {
    local first
    create kept --constraint node.role==manager web:1
    runs kept 1
    first=$(running kept '{{.ID}}')
    prints 'running 1' docker inspect --format '{{.DesiredState}} {{.Slot}}' "$first"
    update kept --replicas 2
    runs kept 2
    prints "*$first*" running kept '{{.ID}}'
    docker kill "$(docker ps -q -f is-task=true -f name=kept.1)"
    eventually prints 'failed 137' docker inspect --format '{{.Status.State}} {{.Status.ContainerStatus.ExitCode}}' "$first"
    runs kept 2
}

failed_update_pauses_or_rolls_back() {
    create frail --replicas 3 web:1
    runs frail 3
    update frail --entrypoint /missing --update-monitor 1m
    update_becomes frail paused
    runs frail 2
    update frail --rollback
    update_becomes frail rollback_completed
    runs frail 3
    update frail --entrypoint /missing --update-monitor 1m --update-failure-action rollback
    eventually prints 'rollback_completed null' service frail '{{.UpdateStatus.State}} {{json .Spec.TaskTemplate.ContainerSpec.Command}}'
    runs frail 3
}

start_first_keeps_the_old_task_until_the_new_one_is_healthy() {
    local new
    create careful --constraint node.hostname==n1 --update-order start-first web:1
    runs careful 1
    update careful --container-label-add new=careful --health-cmd 'test -e /ready' --health-interval 300ms --health-retries 10000
    eventually prints 'running starting' sorted tasks careful '{{.Status.State}}'
    eventually prints '?*' docker ps -q -f label=new=careful
    new=$(docker ps -q -f label=new=careful)
    docker exec "$new" touch /ready
    eventually prints 'running shutdown' sorted tasks careful '{{.Status.State}}'
}

constraints_and_limits_leave_tasks_pending() {
    create picky --replicas 2 --replicas-max-per-node 1 --constraint node.labels.disk==ssd web:1
    eventually prints '*no suitable node (scheduling constraints not satisfied on 3 nodes: node.labels.disk*ssd)*' tasks picky '{{.Status.Err}}'
    update_node n3 --label-add disk=ssd
    eventually prints n3 running picky '{{.Node}}'
    eventually prints '*max replicas per node limit exceed*' tasks picky '{{.Status.Err}}'
}

preferences_spread_over_labels() {
    update_node n1 --label-add rack=a
    update_node n2 --label-add rack=a
    update_node n3 --label-add rack=b
    create spread --replicas 4 --placement-pref spread=node.labels.rack web:1
    eventually prints 'n1 n2 n3 n3' sorted running spread '{{.Node}}'
}

labels_are_for_new_volumes() {
    local task
    docker run --rm --mount src=own,dst=/data,volume-label=kind=own web:1 true
    prints own docker volume ls --quiet --filter label=kind=own
    create store --mount src=store,dst=/data web:1
    runs store 1
    task=$(running store '{{.ID}}')
    update store --mount-add src=store,dst=/data,volume-label=kind=late --label-add netd.scope=node --replicas 2
    runs store 2
    prints '*"kind":"late"*' service store '{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}'
    prints running docker inspect --format '{{.DesiredState}}' "$task"
}

options_reach_the_container() {
    echo '{{.Service.Name}}' | docker config create --template-driver golang templated -
    create tuned --hostname '{{.Service.Name}}-{{.Task.Slot}}-{{.Node.Hostname}}' --host db:10.20.1.1 --dns-search lab.test \
        --group 77 --read-only --sysctl net.core.somaxconn=321 --mount type=tmpfs,dst=/scratch,tmpfs-size=1m \
        --config src=templated,target=/one,mode=0440,uid=5 --config src=templated,target=/two web:1
    runs tuned 1
    prints 'tuned-1-n?' inside tuned hostname
    prints '*10.20.1.1?db*search lab.test*321?tuned' inside tuned cat /etc/hosts /etc/resolv.conf /proc/sys/net/core/somaxconn /two
    prints '0 77?440 5?*size=1024k*' inside tuned sh -c 'id -G; stat -c "%a %u" /one; grep /scratch /proc/mounts'
    refuses 'Read-only' inside tuned touch /file
}

ports_are_added_once_and_may_share_a_target() {
    create ports --replicas 0 -p 5005:80 -p 5006:80 -p 80 -p 80 web:1
    eventually prints 4 service ports '{{len .Endpoint.Ports}}'
    refuses "port '5005' is already in use by service 'ports'" create rival -p 5005:80 web:1
    create port --replicas 0 web:1
    update port --publish-add 80:80
    update port --publish-add 80:80
    prints '?{ tcp 80 80 ingress}?' service port '{{.Spec.EndpointSpec.Ports}}'
    refuses 'ingress network cannot be removed because service' docker network rm ingress <<<y
}

container_of_a_task_shows_its_settings() {
    local container task
    create shown --constraint node.hostname==n2 --publish mode=host,published=8092,target=8080 --publish 8093:81 \
        --limit-memory 64m --stop-grace-period 7s web:1
    runs shown 1
    container=$(on n2 ps --quiet --filter name=shown)
    prints '8080/tcp -> 0.0.0.0:8092?8080/tcp -> ?::?:8092' on n2 port "$container"
    prints "$((64 << 20)) 7" on n2 inspect --format '{{.HostConfig.Memory}} {{.Config.StopTimeout}}' "$container"
    task=$(running shown '{{.ID}}')
    prints "$task" docker inspect --format '{{.ID}}' "shown.1.$task"
}

job_runs_again_when_forced() {
    docker service create --detach --no-resolve-image --name job --mode replicated-job --replicas 2 web:1 true
    eventually prints '0/2 (2/2 completed)' docker service ls -f name=job --format '{{.Replicas}}'
    update job --force
    eventually prints 'complete complete complete complete' sorted tasks job '{{.Status.State}}'
}

logs_are_complete_and_have_a_tail() {
    create talker --container-label team='a,b c' --env SITE=1 --log-driver json-file --log-opt labels=team --log-opt env-regex=^SI \
        web:1 sh -c 'seq 6; exec sleep 3600'
    eventually prints "$(seq 6)" docker service logs --raw talker
    prints "$(seq 5 6)" docker service logs --raw --tail 2 talker
    prints '*| SITE=1,team=a,b c 6' docker service logs --details --tail 1 talker
    runs talker 1
    prints "$(seq 6)" docker service logs --raw "$(running talker '{{.ID}}')"
}

events_tell_what_changed() {
    local since=$((EPOCHSECONDS - 1))
    events() { docker events --since "$since" --until "$EPOCHREALTIME" --filter scope=swarm; }
    create watched --replicas 0 web:1
    update watched --replicas 1
    update_node n3 --availability pause
    update_node n3 --availability active
    eventually prints '*service create*replicas.new=1, replicas.old=0*availability.new=pause, availability.old=active*' events
}

mistakes_get_dockers_errors() {
    local id
    create each --mode global --constraint node.hostname==none web:1
    refuses 'service each already exists' create each web:1
    refuses 'scale can only be used with replicated' docker service scale each=2
    refuses 'does not have a previous spec' docker service rollback each
    refuses 'is already present' docker network create --driver overlay --ingress second
    id=$(docker network create --driver overlay --attachable twice)
    refuses 'specified multiple times' create twice --network twice --network twice web:1
    refuses 'specified multiple times' docker run --rm --network twice --network "$id" web:1 true
    refuses 'at most 100000 tasks' create many --replicas 1000000000 web:1
    refuses "port '2377/tcp' is already in use by the cluster" create rival --publish 2377:80 web:1
    refuses 'for gossip' create rival --publish published=7946,target=80,mode=host web:1
    refuses 'for VXLAN' docker service update --publish-add 4789:80/udp each
    refuses "invalid filter 'status=gone'" docker ps --filter status=gone
    refuses "invalid filter 'role=boss'" docker node ls --filter role=boss
    refuses 'already part of a swarm' docker swarm init
    refuses 'last manager' docker node demote n1
    refuses "is not down and can't be removed" docker node rm n2
}

node_leaves_and_joins_with_a_rotated_token() {
    local old
    old=$(docker swarm join-token -q worker)
    create agent --mode global web:1
    runs agent 3
    prints 'Node left the swarm.' on n3 swarm leave
    eventually prints '' on n3 ps -q
    docker node rm --force n3
    docker swarm join-token --rotate worker
    refuses 'join token' on n3 swarm join --token "$old" "$NODE:2377"
    refuses 'invalid ListenAddr' on n3 swarm join --listen-addr nowhere --token "$old" "$NODE:2377"
    on n3 swarm join --availability drain --listen-addr eth0:2377 --token "$(docker swarm join-token -q worker)" "$NODE:2377"
    prints drain node n3 '{{.Spec.Availability}}'
    update_node n3 --availability active
    eventually prints 1 count on n3 ps -q -f name=agent
}

nodes_are_promoted_and_demoted() {
    docker node promote n2 n3 >/dev/null
    eventually prints 'Leader Reachable Reachable' sorted on n2 node ls --format '{{.ManagerStatus}}'
    on n3 node update --label-add from=n3 n1 >/dev/null
    eventually prints n3 node n1 '{{.Spec.Labels.from}}'
    eventually docker node demote n3
    eventually refuses 'not a swarm manager' on n3 node ls
    eventually docker node demote n2
    eventually refuses 'not a swarm manager' on n2 node ls
}

remove_services() {
    local services
    services=$(docker service ls -q) && { [[ -z $services ]] || docker service rm $services; }
}

(($#)) || set -- \
    tutorial \
    stack_is_deployed_and_removed \
    encrypted_network_connects_nodes \
    addresses_come_from_the_ip_range \
    networks_keep_their_options \
    published_service_is_on_ingress \
    service_gets_the_platform_of_its_image \
    ended_tasks_are_listed_while_they_are_history \
    task_keeps_its_name_while_its_service_goes \
    sizes_are_measured \
    shared_layers_count_once \
    container_keeps_an_image_whose_name_moves_on \
    network_shows_services_and_peers \
    worker_knows_itself_and_its_manager \
    scaling_keeps_tasks_and_a_killed_one_is_replaced \
    failed_update_pauses_or_rolls_back \
    start_first_keeps_the_old_task_until_the_new_one_is_healthy \
    constraints_and_limits_leave_tasks_pending \
    preferences_spread_over_labels \
    labels_are_for_new_volumes \
    options_reach_the_container \
    ports_are_added_once_and_may_share_a_target \
    container_of_a_task_shows_its_settings \
    job_runs_again_when_forced \
    logs_are_complete_and_have_a_tail \
    events_tell_what_changed \
    mistakes_get_dockers_errors \
    node_leaves_and_joins_with_a_rotated_token \
    nodes_are_promoted_and_demoted

make_cluster
for behaviour; do
    echo "$SECONDS s: $behaviour" >&2
    "$behaviour" >/dev/null
    eventually remove_services
done
