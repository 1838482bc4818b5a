# A proxy with Docker's socket, an application, PostgreSQL, Redis with an unnamed volume, and a global agent move without any
# option. n1 has dockerd's classic image store, and n2 that of containerd. The servers are those of the host.
source "$(dirname "$0")/prelude.sh"
need redis-server

prints '*io.containerd.snapshotter*' on swarm/n2 info
programs=$(dirname "$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
mkdir root
tar -xOf web.tar layer.tar | tar -xC root
rm -rf root/lib root/lib64
ln -s usr/lib usr/lib64 root/
install -d -o 999 -g 999 -m 700 root/data
echo postgres:x:999:999::/data:/bin/sh >>root/etc/passwd
tar -cC root . | swarm import --change "ENV PATH=$programs:/bin:/usr/bin" --change 'ENV PGHOST=127.0.0.1' --change 'USER 999:999' \
    --change 'VOLUME /data' --change 'WORKDIR /data' - 127.0.0.1:1/servers:1 >&2
swarm save 127.0.0.1:1/servers:1 | on swarm/n2 load -q >&2
touch docker.sock
cat >shop.yml <<END
version: "3.9"
x-deploy: &deploy {endpoint_mode: dnsrr, update_config: {monitor: 100ms}, restart_policy: {delay: 100ms}}
services:
  proxy:
    image: web:1
    ports: [{target: 8080, published: 8080, mode: host}]
    volumes: ["certs:/certs", "$PWD/docker.sock:/var/run/docker.sock:ro"]
    stop_signal: SIGKILL
    deploy: {<<: *deploy, placement: {constraints: [node.role == manager]}}
  app:
    image: web:1
    environment: ["DATABASE_URL=postgres://db/shop", "REDIS_URL=redis://redis"]
    stop_signal: SIGKILL
    deploy: {<<: *deploy, replicas: 2}
  db:
    image: 127.0.0.1:1/servers:1
    command: [sh, -c, "test -e PG_VERSION || initdb --no-sync --auth trust --wal-segsize 1 -D /data; exec postgres -D /data -h '*' -c unix_socket_directories="]
    volumes: ["rows:/data", "/usr:/usr:ro"]
    stop_signal: SIGINT
    deploy: *deploy
  redis:
    image: 127.0.0.1:1/servers:1
    command: [redis-server, --appendonly, "yes"]
    volumes: ["/usr:/usr:ro"]
    deploy: *deploy
  agent:
    image: web:1
    volumes: ["/proc:/host/proc:ro"]
    stop_signal: SIGKILL
    deploy: {<<: *deploy, mode: global}
volumes: {certs: {}, rows: {}}
END
swarm stack deploy --resolve-image never -c shop.yml shop >&2
for service in proxy:1 app:2 db:1 redis:1 agent:2; do swarm_runs "shop_${service%:*}" "${service#*:}"; done
in_task() { in_swarm "$(swarm service ps -f desired-state=running --format '{{.Node}}' "$1")" "$@"; }
eventually in_task shop_db psql -qAt -c 'create table sales as select 42 as id'
eventually in_task shop_redis redis-cli -e set visits 7
in_task shop_proxy touch /certs/site.pem

migrate plan | tee plan >&2
prints 'Down during their move: shop_agent, shop_app, shop_db, shop_proxy, shop_redis. That takes about *' head -n 1 plan
prints '*stops: shop_proxy; then shop_agent, shop_app; then shop_db, shop_redis' grep stops: plan
migrate move --all | tee moved >&2
prints '' uniq -d <(sort plan moved | grep -v '^    ')
has_data() {
    eventually prints 42 inside shop_db psql -qAt -c 'select id from sales'
    eventually prints 7 inside shop_redis redis-cli get visits
    inside shop_proxy ls /certs/site.pem >&2
}
has_data
prints 'from an image' page 8080

# A prune keeps only one name of a held image.
swarm tag web:1 web:latest
swarm image prune -af >/dev/null
migrate back --all --ignore unnamed >&2
eventually prints 7 in_task shop_redis redis-cli get visits
refuses 'would become the unnamed one' migrate move --all
migrate move --all --ignore unnamed >&2

# No systemd runs these daemons, so they keep their sockets.
migrate finish --yes --ignore socket >&2
refuses '' grep -i -e moved-from-swarm -e node.hostname <(docker service inspect shop_{proxy,app,db,redis,agent})
tasks=$(sorted netctl stack ps -q shop)
docker stack deploy --resolve-image never -c shop.yml shop >&2
prints "$tasks" sorted netctl stack ps -q shop
netctl node update --availability drain n2 >&2
has_data
