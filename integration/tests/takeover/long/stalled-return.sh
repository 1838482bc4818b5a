# While a return waits for the swarm's tasks, it drops no change in netd, and a move can end it.
source "$(dirname "$0")/../prelude.sh"

available() { for node in n1 n2; do swarm node update --availability "$1" $node >/dev/null; done; }
start_loose
migrate move loose --ignore places >&2

available pause
begin back loose --ignore start:loose
reports 'starting the swarm'
netctl block add 203.0.113.9 >/dev/null
available active
ends_badly 'would admit the clients'
netctl block rm 203.0.113.9 >/dev/null
update loose --label-add changed=yes
refuses 'loose has changed in netd' migrate back loose --force
migrate move loose --ignore places >&2

# netd keeps what the swarm cannot start.
available pause
begin back loose --ignore loose --ignore start:loose
eventually prints 1 swarm_service loose '{{.Spec.Mode.Replicated.Replicas}}'
kill -INT $command
ends_badly interrupted
prints '*runs in netd' migrate move loose --ignore places --force
available active
migrate back loose --ignore loose >&2
prints 0 swarm_service loose '{{len .Spec.TaskTemplate.Placement.Constraints}}'
