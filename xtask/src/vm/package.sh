# What users do with the package, in this order.
KEPT=/var/lib/netd/default/volumes/kept/_data

installation_starts_netd() {
    install docker /usr/local/bin
    # As `docker run -v` leaves it on a host without the socket.
    mkdir /var/run/docker.sock
    apt install --yes ./netd.deb
    systemctl is-active netd
    systemctl is-enabled netd
}

docker_works_for_root_and_its_group() {
    docker ps
    useradd --create-home --groups docker member
    runuser --user member -- /usr/local/bin/docker ps
    useradd --create-home stranger
    runuser --user stranger -- /usr/local/bin/docker ps 2>&1 | grep 'permission denied'
}

cluster_is_created() {
    docker swarm init
    netctl node ls | grep -i leader
}

memory_of_tasks_is_limited() {
    timeout 300 netctl service create --on-host --name limited --limit-memory 32m --limit-cpu 0.5 sleep infinity
    limits_hold_for 1
    netctl service create --on-host --name greedy --limit-memory 32m --restart-condition none --detach \
        tail /dev/zero
    soon is_out_of_memory greedy
}

tasks_and_limits_outlive_a_restart() {
    local before
    before=$(tasks)
    systemctl restart netd
    same "$(tasks)" "$before"
    systemctl daemon-reload
    soon netctl service scale limited=2
    limits_hold_for 2
}

containers_have_groups_of_version_2() {
    mkdir root && cp /bin/busybox root
    tar --directory=root --create busybox | netctl image import --change 'ENTRYPOINT ["/busybox"]' - box:1
    netctl run --rm --memory 32m box:1 cat /proc/self/cgroup
    # The container's limit is that of a group, which the kernel holds it to.
    netctl run --rm --memory 32m box:1 tail /dev/zero && return 1
    netctl service create --name boxed --limit-memory 32m --limit-cpu 0.5 --image box:1 sleep 7777
    local task group
    task=$(pgrep --full --exact '/busybox sleep 7777')
    group=/sys/fs/cgroup$(cut --delimiter=: --fields=3 "/proc/$task/cgroup")
    same "$(cat "$group/memory.max")" $((32 << 20))
    same "$(cat "$group/cpu.max")" '50000 100000'
    systemctl restart netd
    same "$(pgrep --full --exact '/busybox sleep 7777')" "$task"
    netctl container stats "$(netctl container ls --tasks --quiet)"
    netctl run --rm --name talker --log-driver journald box:1 echo hello
    soon journal_has talker hello
}

published_ports_obey_the_firewall() {
    add_client
    web_files | netctl image import - web:1
    netctl service create --name site --publish 8080:80 --stop-signal KILL --image web:1 /busybox httpd -f
    soon answers 8080
    nft 'table inet own { chain input { type filter hook input priority 0; tcp dport 8080 drop; }; }'
    soon not answers 8080
    netctl status | grep '8080/tcp: refused'
    nft insert rule inet own input ip saddr 192.0.2.2 accept
    answers 8080
    nft delete table inet own
}

# The proxy stays, so that the upgrade and the removal meet it.
proxy_serves_a_route() {
    timeout 300 netctl proxy create
    timeout 300 netctl service update --route-add http://site.test=80 site
    soon route_answers
    same "$(ps --no-headers -o uid -C netd-proxy | xargs)" 65534
    netctl service rm site
    ip link delete uplink
    ip netns delete client
}

apparmor_confines_containers() {
    local profile='cat /proc/self/attr/current' mount='mount -t tmpfs x /dev/shm'
    same "$(netctl run --rm box:1 $profile)" 'netd-default (enforce)'
    same "$(netctl exec boxed.1 /busybox $profile)" 'netd-default (enforce)'
    not netctl run --rm --cap-add SYS_ADMIN box:1 $mount
    netctl run --rm --cap-add SYS_ADMIN --security-opt apparmor=unconfined box:1 $mount
    not netctl run --rm --security-opt apparmor=missing box:1 true
}

stack_keeps_the_socket_through_restarts() {
    local before
    cat >stack.yml <<'END'
version: "3.8"
services:
  proxy:
    image: box:1
    command: [sleep, "8888"]
    stop_grace_period: 1s
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "/var/lib/docker/volumes:/volumes:ro"]
END
    docker stack deploy --compose-file stack.yml edge
    soon proxy_has_the_api
    before=$(proxy)
    systemctl restart netd
    soon proxy_has_the_api
    systemctl stop netd
    timeout 60 docker ps 2>&1 | grep 'netd is not running'
    systemctl start netd
    soon proxy_has_the_api
    kill -KILL "$(systemctl show --property=MainPID --value netd)"
    soon proxy_has_the_api
    same "$(proxy)" "$before"
}

image_is_built() {
    mkdir context
    printf '%s\n' 'FROM box:1' 'RUN ["/busybox", "touch", "/built"]' >context/Dockerfile
    DOCKER_BUILDKIT=0 docker build --tag built:1 context
    docker run --rm built:1 ls /built
}

upgrade_keeps_settings_and_tasks() {
    local before
    before=$(tasks; proxy)
    echo 'log = "debug"' >>/etc/netd/netd.toml
    cp /etc/netd/netd.toml settings
    apt install --yes ./later.deb
    dpkg-query --show netd | grep later
    cmp /etc/netd/netd.toml settings
    systemctl is-active netd
    same "$(tasks; proxy)" "$before"
    soon proxy_has_the_api
    soon netctl service scale limited=3
    limits_hold_for 3
}

removal_ends_tasks_and_keeps_settings() {
    netctl run --rm --volume kept:/data box:1 touch /data/rows
    apt remove --yes netd
    not pgrep --exact --list-full 'netd|netd-shim|netd-proxy|sleep|busybox'
    not pgrep --full --list-full '^netd hold'
    not test -e /var/run/docker.sock
    not systemctl cat netd
    not ls -d /sys/fs/bpf/netd-*
    same "$(ip -brief link show type vxlan; ip -brief link show type veth; nft list tables)" ''
    same "$(sysctl --values net.ipv4.ip_forward)" 0
    cmp /etc/netd/netd.toml settings
}

purge_removes_all_but_volumes() {
    dpkg --purge netd 2>&1 | grep 'keeping the volumes in /var/lib/netd/default/volumes'
    not test -e /etc/netd
    same "$(ls -A /var/lib/netd/default)" volumes
}

volumes_are_found_under_a_new_host_name() {
    hostname renamed
    apt install --yes ./netd.deb
    soon netctl volume inspect kept
    tar --directory=root --create busybox | netctl image import --change 'ENTRYPOINT ["/busybox"]' - box:1
    netctl run --rm --volume kept:/data box:1 ls /data/rows
}

# The check itself runs in a unit that stops after netd, and before systemd signals what is left.
power_off() {
    local save='/busybox sleep 3; /busybox ip -4 address show eth0 >/data/saved; exit'
    netctl run --detach --network host --stop-signal USR1 --volume kept:/data box:1 \
        sh -c "trap '$save' USR1; /busybox touch /data/ready; /busybox sleep 7777 & wait"
    soon test -e $KEPT/ready
    systemd-run --remain-after-exit --property=Before=netd.service --property=Before=netd-shutdown.service \
        --property="ExecStop=/bin/bash $PWD/script $passed $failed" true
    systemctl poweroff
}

power_off_stops_containers_before_the_network() {
    grep inet $KEPT/saved
}

route_answers() {
    ip netns exec client timeout 20 busybox wget -qO- --header 'Host: site.test' http://192.0.2.1/ | grep hello
}

tasks() {
    pgrep --full --exact 'sleep infinity'
}

proxy() {
    pgrep --full --exact '/busybox sleep 8888'
}

proxy_has_the_api() {
    local files
    files=/proc/$(proxy)/root
    timeout 60 docker --host "unix://$files/var/run/docker.sock" service ls | grep edge_proxy
}

limits_hold_for() {
    local task group
    same "$(tasks | wc -l)" "$1"
    for task in $(tasks); do
        group=/sys/fs/cgroup$(cut --delimiter=: --fields=3 "/proc/$task/cgroup")
        same "$(cat "$group/memory.max")" $((32 << 20))
        same "$(cat "$group/cpu.max")" '50000 100000'
    done
}

journal_has() {
    journalctl --output=cat "CONTAINER_NAME=$1" | grep --line-regexp "$2"
}

is_out_of_memory() {
    netctl service ps "$1" | grep 'out of memory'
}

if [ $# = 0 ]; then
    echo 'running 16 tests'
    for name in installation_starts_netd docker_works_for_root_and_its_group cluster_is_created memory_of_tasks_is_limited \
        tasks_and_limits_outlive_a_restart containers_have_groups_of_version_2 published_ports_obey_the_firewall \
        proxy_serves_a_route apparmor_confines_containers stack_keeps_the_socket_through_restarts image_is_built \
        upgrade_keeps_settings_and_tasks removal_ends_tasks_and_keeps_settings purge_removes_all_but_volumes \
        volumes_are_found_under_a_new_host_name; do
        check $name
    done
    (set -ex; power_off) >log 2>&1
    [ $? != 0 ] || exit 0
    sed 's/^/    /' log
fi
check power_off_stops_containers_before_the_network
report
