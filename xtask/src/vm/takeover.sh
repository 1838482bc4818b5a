# The parts of a takeover that need IPVS or systemd.

swarm_serves_its_mesh() {
    add_client
    soon docker info
    docker swarm init --advertise-addr 192.0.2.1 --dispatcher-heartbeat 1m
    web_files | docker import --change 'ENTRYPOINT ["/busybox"]' - web:1
    docker network create --driver overlay back
    docker service create --detach --no-resolve-image --stop-signal KILL --name web --network back --publish 8080:80 web:1 httpd -f
    soon swarm_runs_web
    soon answers 8080
}

netd_starts_beside_it() {
    apt install --yes ./netd.deb
    sed -i '1i gossip_port = 7950' /etc/netd/netd.toml
    systemctl restart netd
    netctl cluster init --advertise-addr 192.0.2.1 --listen-addr 0.0.0.0:2378 --data-path-port 4790 --encrypted=false
    soon netctl migrate plan
    docker service ls | grep 1/1
    answers 8080
}

ports_switch_to_netd() {
    under_load netctl migrate move --timeout 5m web
    same "$(docker ps --quiet)" ''
}

ports_switch_back() {
    under_load netctl migrate back --timeout 5m web
    same "$(netctl service ls --quiet)" ''
}

finish_hands_over_the_socket() {
    under_load netctl migrate move --timeout 5m --all
    systemd-run --unit runner --property Requires=docker.service sleep infinity
    not netctl migrate finish --yes 2>refused
    grep 'runner.service would stop with it' refused
    systemctl stop runner
    under_load netctl migrate finish --yes
    not pgrep --exact dockerd
    same "$(systemctl is-enabled docker)" masked
    docker service ls | grep 'web.*1/1'
    tar --list --file /var/lib/netd/default/swarm.tar | grep raft
}

swarm_runs_web() {
    docker service ps --no-trunc web | tee /dev/stderr | grep 'Running  *Running'
}

# Each request is open for a while, so that some span a switch.
request() {
    ip netns exec client timeout 30 bash -c 'exec 3<>/dev/tcp/192.0.2.1/8080; sleep 1; printf "GET / HTTP/1.0\r\n\r\n" >&3; cat <&3' | grep hello
}

under_load() {
    local status=0
    rm -f stop
    (set +x; until [ -e stop ]; do request || date '+failed at %T'; done &>answered) &
    "$@" || status=$?
    touch stop
    wait $!
    uniq --count answered
    same "$status $(sort --unique answered)" '0 hello'
    answers 8080
}

echo 'running 5 tests'
for name in swarm_serves_its_mesh netd_starts_beside_it ports_switch_to_netd ports_switch_back finish_hands_over_the_socket; do
    check $name
done
report
