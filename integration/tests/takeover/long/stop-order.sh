# An idle client does not show its server, so the operator states the order. It holds for the return too.
source "$(dirname "$0")/../prelude.sh"

swarm network create -d overlay books >/dev/null
common=(--network books --endpoint-mode dnsrr --stop-signal TERM)
printf '%s 5433' "$NODE" | swarm secret create server - >/dev/null
start ledger "${common[@]}" -p mode=host,target=5432,published=5433 --mount src=ledger,dst=/data web:1 \
    sh -c 'trap "exit 0" TERM; touch /data/rows; nc -ll -p 5432 -e sh -c "head -1 >>/data/rows" & wait'
start idle "${common[@]}" --secret server --mount src=idle,dst=/data web:1 \
    sh -c 'trap "echo last | nc -w 5 \$(cat /run/secrets/server); exit 0" TERM; httpd -p 80; sleep 999 & wait'
swarm_runs ledger
swarm_runs idle
listens n1 ledger 5432
listens n1 idle 80

migrate move ledger idle --stop-order idle,ledger >&2
migrate back ledger idle >&2
prints 'last last' sorted cat swarm/n1/volumes/ledger/_data/rows
