# A backup of netd's cluster from before a return starts no twins without data, and keeps the services that have stayed in netd.
source "$(dirname "$0")/../prelude.sh"

start stays --replicas 0 web:1
start_store_and_writer
migrate move stays store writer >&2
netctl cluster backup state >&2

echo password | netctl secret create password - >/dev/null
netctl backup enable --repository "$PWD/repository" --password-secret password --schedule manual >&2
migrate back store writer --ignore backups >&2

netctl cluster leave --force >&2
refuses 'port 2377/tcp*--listen-addr' netctl cluster restore state --advertise-addr "$NODE"
restore() { netctl cluster restore state --advertise-addr "$NODE" --listen-addr 0.0.0.0:2378 2>&1; }
prints '*store, writer is left out*' restore
prints stays docker service ls --format '{{.Name}}'
refuses 'service store has not moved' create store web:1

eventually prints 'Down Ready' sorted docker node ls --format '{{.Status}}'
docker node rm --force "$(docker node ls --format '{{.ID}} {{.Status}}' | awk '/Down/ {print $1}')" >&2
await_nodes
has_socket n1 writer ':5432 *TIME_WAIT'
migrate move store writer >&2
prints 'last last last' sorted inside store cat /data/rows
