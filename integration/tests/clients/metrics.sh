# Debian's Prometheus with the files in contrib/: it discovers and scrapes all nodes, and takes every rule and panel.
source "$(dirname "$0")/prelude.sh"
need docker python3
unpacked prometheus-debian
CONTRIB=$HERE/../../../contrib
exec >/dev/null

outside() {
    ip netns exec "$LAB-client" curl --silent --show-error --noproxy '*' --max-time "$PATIENCE" "$@"
}

# query EXPRESSION: the sorted values.
query() {
    outside --fail-with-body 127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" |
        sorted python3 -c 'import json, sys; [print(it["value"][1]) for it in json.load(sys.stdin)["data"]["result"]]'
}

docker network create --driver overlay back
create web --network back --replicas 2 --limit-memory 64m --label 'com.docker.stack.namespace=a"b\c' web:1
create client --network back web:1 sh -c 'while sleep 0.5; do wget -qO- web:8080; done'
create greedy --limit-memory 16m --constraint node.hostname==n3 web:1 sh -c 'while sleep 5; do tail /dev/zero; done'
create stuck --constraint node.hostname==nowhere web:1

netctl token create prometheus --role metrics >token
prints 401 outside --output /dev/null --write-out '%{http_code}' "$NODE:9323/metrics"
cp "$CONTRIB"/prometheus/alerts.yml .
sed "s|manager1|$NODE|; /manager[23]/d; s|/etc/prometheus/netd.token|$PWD/token|; s|interval: .*|interval: 1s|" \
    "$CONTRIB/prometheus/prometheus.yml" >prometheus.yml
ip netns exec "$LAB-client" "$TOOLS/usr/bin/prometheus" --config.file prometheus.yml --storage.tsdb.path prometheus \
    --web.listen-address 127.0.0.1:9090 --log.level warn >&2 &
trap "kill $!; wait" EXIT
"$TOOLS/usr/bin/promtool" test rules "$CONTRIB/prometheus/alerts.test.yml" >&2

eventually prints '1 1 1' query 'up{job="netd", node=~"n[123]"}'
eventually prints 2 query 'netd_service_tasks_running{service="web", stack="a\"b\\c"}'
eventually prints '67108864 67108864' query 'netd_task_memory_limit_bytes{service="web", slot=~"1|2"}'
eventually prints 1 query 'sum(netd_edge_connections_total{client="client", server="web", port="8080"}) > bool 2'
eventually prints 1 query 'ALERTS{alertname="NetdServiceIncomplete", service="stuck"}'
eventually prints 1 query 'netd_task_oom_kills_total{service="greedy"} > bool 0'
eventually prints '*was killed: out of memory*' netctl events --warnings --service greedy
docker service rm greedy

# Each way of being down has a reason and a command.
create nowhere --mode global --constraint node.labels.a==b web:1
trouble() {
    { netctl problems --format "{{if eq .Object \"$1\"}}{{.Cause}} {{.Next}}{{end}}" || true; } | grep .
}
for limit in 0 1 5; do
    docker swarm update --task-history-limit $limit
    create daemon$limit --restart-delay 1h web:1 true
    create spent$limit --restart-condition none web:1 false
    eventually prints "*foreground* netctl service logs daemon$limit" trouble daemon$limit
    eventually prints "*exit (1)*no further attempt netctl service restart spent$limit" trouble spent$limit
    prints '*node.labels.a==b netctl node ls' trouble nowhere
    prints '*node.hostname==nowhere* netctl service ps --no-trunc stuck' trouble stuck
done

prints 3 query 'netd_nodes{state="ready"}'
for node in n1 n2 n3; do
    api $node /metrics --fail | tee -a all.txt | "$TOOLS/usr/bin/promtool" check metrics >&2
done

# The manual has every metric, and the rules and panels use no other.
names() { grep -oh '\bnetd_[a-z_]*' "$@" | sort -u; }
prints '' comm -23 <(names <(grep '^# TYPE' all.txt)) <(names "$CONTRIB/../docs/operate/monitoring.md")
prints '' comm -23 <(names alerts.yml "$CONTRIB/grafana.json") <(names "$CONTRIB/../docs/operate/monitoring.md")
python3 -c '
import json, sys
for panel in json.load(sys.stdin)["panels"]:
    for target in panel.get("targets", []):
        print(target["expr"].replace("$__rate_interval", "1m").replace("$service", ".*"))' <"$CONTRIB/grafana.json" >panels.txt
while read -r expression; do
    eventually prints '?*' query "$expression"
done <panels.txt

docker service rm web client
eventually prints '' query '{service="web"} or {server="web"}'
prints '1 1 1' query 'up{job="netd"}'
