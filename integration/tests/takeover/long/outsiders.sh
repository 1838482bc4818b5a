# With consent, a global service returns to a swarm that has lost one of its nodes.
source "$(dirname "$0")/../prelude.sh"

start agent --mode global web:1
swarm_runs agent 2
migrate move agent >&2
on swarm/n2 swarm leave >/dev/null
swarm node rm --force n2 >/dev/null
refuses 'agent would leave n2' migrate back agent
migrate back agent --ignore outsiders >&2
in_swarm n1 agent true
