# Debian's Prometheus finds nodes, services and tasks with dockerswarm_sd_configs, and scrapes them.
source "$(dirname "$0")/prelude.sh"
need docker python3
unpacked prometheus-debian

make_cluster
docker network create --driver overlay back >/dev/null
echo 'answer 42' | docker config create metrics - >/dev/null
metrics=(--config src=metrics,target=/www/metrics)
create web --replicas 2 --network back --publish 8080:8080 --label team=shop "${metrics[@]}" web:1
create exporter --mode global --publish mode=host,published=9100,target=8080 "${metrics[@]}" web:1

cat >prometheus.yml <<END
global: {scrape_interval: 2s}
scrape_configs:
  - job_name: nodes
    dockerswarm_sd_configs: [{host: "$DOCKER_HOST", role: nodes, refresh_interval: 1s, port: 8080}]
  - job_name: services
    dockerswarm_sd_configs: [{host: "$DOCKER_HOST", role: services, refresh_interval: 1s, filters: [{name: name, values: [web]}]}]
END
for name in web exporter; do
    cat >>prometheus.yml <<END
  - job_name: $name
    dockerswarm_sd_configs:
      - host: "$DOCKER_HOST"
        role: tasks
        refresh_interval: 1s
        filters: [{name: service, values: [$name]}, {name: desired-state, values: [running]}]
END
done

# In the namespace of the lab's client no port is taken, and only the lab can be reached.
ip netns exec "$LAB-client" "$TOOLS/usr/bin/prometheus" --config.file prometheus.yml --storage.tsdb.path prometheus \
    --web.listen-address 127.0.0.1:9090 --log.level warn >&2 &
trap "kill $!; wait" EXIT

# targets JOB FORMAT: the format names labels without their common prefix, or the health.
targets() {
    ip netns exec "$LAB-client" curl --silent --show-error --noproxy '*' --max-time "$PATIENCE" 127.0.0.1:9090/api/v1/targets |
        sorted python3 -c '
import json, sys
for target in json.load(sys.stdin)["data"]["activeTargets"]:
    if target["scrapePool"] == sys.argv[1]:
        labels = {name.removeprefix("__meta_dockerswarm_"): value for name, value in target["discoveredLabels"].items()}
        print(sys.argv[2].format(health=target["health"], **labels))' "$@"
}

eventually prints 'n1,manager,ready,up n2,worker,ready,up n3,worker,ready,up' targets nodes '{node_hostname},{node_role},{node_status},{health}'
eventually prints 'back,shop,replicated*ingress,shop,replicated' targets services '{network_name},{service_label_team},{service_mode}'
eventually prints 'back,1,running back,2,running ingress,*' targets web '{network_name},{task_slot},{task_state}'
eventually prints "n1,$NODE:9100,host,up n2,*:9100,host,up n3,*:9100,host,up" \
    targets exporter '{node_hostname},{__address__},{task_port_publish_mode},{health}'
update web --replicas 1
eventually prints 'back ingress*' targets web '{network_name}'
