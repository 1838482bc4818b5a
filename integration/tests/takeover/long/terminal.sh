# At a terminal, a move asks about an obstacle that can be accepted.
source "$(dirname "$0")/../prelude.sh"

start worker web:1 sleep 999
swarm_runs worker
answer() { echo "$1" | script --quiet --return --command "${MIGRATE[*]} move worker" /dev/null; }
refuses 'would run twice*not accepted' answer n
prints '*--ignore twice*runs in netd*' answer y

# A forced update counts as a change, too.
swarm service update -d --config-rm service-has-moved-to-netd --force worker >/dev/null
prints '*worker has changed in the swarm*' migrate status
