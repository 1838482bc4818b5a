# Alerts through a failing receiver, a change of the leader, and a lost quorum.
source "$(dirname "$0")/../prelude.sh"
source "$HERE/problems/receiver.sh"
make_cluster
netctl node promote n2 n3 >/dev/null

# The leader cannot reach a manager that still has its own session.
ip netns exec "$LAB-n3" nft 'table inet test { chain input { type filter hook input priority 0; tcp dport 2377 reject with tcp reset; }; }'
leads_on manager-unreachable n3
ip netns exec "$LAB-n3" nft delete table inet test
eventually prints 'No problems.' netctl problems

# hears NAME PATTERN
hears() {
    (eventually grep --quiet -- "$2" "$1.requests") || fail "$1 has heard only: $(<"$1.requests")"
}

for name in program chat pulse; do
    echo "$HOOKS/$name" | netctl secret create $name - >/dev/null
done
echo swordfish | netctl secret create word - >/dev/null
refuses 'has to contain one URL' netctl alert add bad --url-secret word
netctl alert add program --url-secret program --after 1s >/dev/null
netctl alert add chat --url-secret chat --after 1s --format slack --no-output >/dev/null
netctl alert add pulse --url-secret pulse --heartbeat 1s >/dev/null
refuses 'netctl alert rm chat' netctl secret rm chat
hears pulse '^GET $'

# A slow deploy and a drain send nothing.
netctl service create --name web --replicas 2 --stop-signal KILL --update-monitor 100ms --health-cmd 'test -e /ready' \
    --health-interval 200ms --health-start-period 1m --image web:1 sh -c 'sleep 3; touch /ready; exec sleep 1d' >&2
netctl node update --availability drain n3 >&2
netctl node update --availability active n3 >&2
netctl service rm web >/dev/null
refuses '' grep service/ program.requests

create looping --entrypoint sh web:1 -c 'printf "\033[31m<b>last words\n"; exit 3'
hears program '"ID":"service/looping".*"Output":\["<b>last words"\]'
hears chat 'looping.*Next: netctl service logs looping'
refuses '' grep 'last words' chat.requests
netctl service rm looping >/dev/null
hears chat 'Ended: .*looping'

# A message that the receiver refuses comes from the next leader.
echo 429 >chat.status
create waiting --constraint node.labels.disk==ssd web:1
leads_on alert-fails chat
grep -q 'failing .* answered 429' next.out
hears program 'Alert chat is not delivered'
refuses 'answered 429' netctl alert test chat
prints leader eval "netctl node inspect --format '{{.ManagerStatus}}' n1"
daemon kill n1
rm chat.status
hears chat 'Service waiting lacks tasks.*sent by n[23]'
hears chat 'Node n1 is down'
prints 1 grep --count '"ID":"service/waiting"' program.requests

daemon kill n2
hears chat 'Manager n3 has no quorum.*n1, n2 do not answer'
daemon kill n3
daemon start n3
eventually prints 'n1 down unreachable n2 down unreachable n3 *' \
    sorted "$PROGRAMS/netctl" --socket n3.sock --stale node ls --format '{{.Name}} {{.State}} {{.ManagerStatus}}'
MANAGER=n3 leads_on no-quorum n3
MANAGER=n3 leads_on node-down n2
MANAGER=n3 leads_on tasks-missing waiting
eventually prints 2 grep --count 'Manager n3 has no quorum' chat.requests
daemon start n1
daemon start n2
hears chat 'Ended: Manager n3 has no quorum'
# An end has the last title that the receiver knows, and a slow node is not ready for a while after its start.
hears chat 'Ended: \(Node\|Manager\) n1 '

netctl alert ls --format json >answers.log
netctl events --all >>answers.log
refuses '' grep swordfish ./*.log
