# A network's list of clients, which the swarm only stores, is a restriction in netd, and a return would lose it.
source "$(dirname "$0")/../prelude.sh"

swarm network create -d overlay -o netd.allow.from=api listed >/dev/null
start guarded --network listed --endpoint-mode dnsrr web:1
swarm_runs guarded
listens n1 guarded 8080
migrate move guarded >&2
refuses 'restriction netd.allow.from only in netd' migrate back guarded
