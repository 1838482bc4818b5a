# The package for arm64.

installation_starts_netd() {
    same "$(uname -m)" aarch64
    add_client
    ip route add default via 192.0.2.2
    dpkg --install netd.deb 2>&1 | grep -v 'files list'
    systemctl is-active netd
}

cluster_is_created() {
    netctl cluster init --advertise-addr 192.0.2.1 --encrypted=false
    netctl node ls | grep -i leader
}

container_runs() {
    web_files | netctl image import --change 'ENTRYPOINT ["/busybox"]' - web:1
    same "$(netctl run --rm --memory 32m web:1 uname -m)" aarch64
}

vip_answers() {
    netctl network create --attachable back
    timeout 300 netctl service create --name web --replicas 2 --network back --publish 8080:80 --image web:1 -- httpd -f
    netctl vip ls | grep web
    same "$(netctl run --rm --network back web:1 wget -qO- http://web/)" hello
}

published_port_answers() {
    soon answers 8080
}

echo 'running 5 tests'
for name in installation_starts_netd cluster_is_created container_runs vip_answers published_port_answers; do
    check $name
done
report
