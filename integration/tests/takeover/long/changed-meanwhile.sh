# A move neither leaves a new client behind nor drops an update that reaches the swarm meanwhile.
source "$(dirname "$0")/../prelude.sh"

start_loose
begin move loose
reports 'copying networks'
kill -STOP $command
start joined --replicas 0 --network near --endpoint-mode dnsrr web:1
kill -CONT $command
ends_badly 'has changed in the swarm meanwhile'

start_site page 8090
begin move page --drain 3s
reports 'switching the ports'
kill -STOP $command
swarm service update -d --env-add NEW=1 page >/dev/null
kill -CONT $command
ends_badly 'page has changed in the swarm meanwhile'
eventually prints 1 in_swarm n1 page sh -c 'echo $NEW'
