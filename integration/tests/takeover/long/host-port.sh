# A host port ties a task to its node only for the switch, in both directions. The task has an address of the swarm's subnet.
source "$(dirname "$0")/../prelude.sh"

start_loose
prints '*side by side*gateway 10.77.0.1 in netd*runs in netd' migrate move loose --ignore places
prints 1 count netctl service ps --quiet loose
prints '10.77.0.*' netctl exec loose.1 sh -c 'grep "$(hostname)" /etc/hosts | tail -n 1'
prints 0 service loose '{{len .Spec.TaskTemplate.Placement.Constraints}}'

docker run -d --name guest --network near --stop-signal KILL "$(service loose '{{.Spec.TaskTemplate.ContainerSpec.Image}}')" >/dev/null
refuses 'container guest on n1 stays in netd' migrate back loose
migrate back loose --ignore guest >&2
prints 0 swarm_service loose '{{len .Spec.TaskTemplate.Placement.Constraints}}'
refuses 'network near has not moved' create other --network near web:1
