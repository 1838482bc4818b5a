# Draws an MTU for each node and for the link to it, and filters ICMP or not. NETD_TEST_SEED selects other draws.
source "$(dirname "$0")/prelude.sh"
need python3
python=$(python3 -c 'import sys; print(sys.executable)')
sizes=(1280 1300 1400 1420 1500)
nodes=(n1 n2 n3)
RANDOM=${NETD_TEST_SEED:-1}
wire() {
    ip netns exec "$LAB-wire" "$@"
}

docker network create --driver overlay --ipv6 plain >&2
docker network create --driver overlay --ipv6 --opt encrypted secret >&2
for node in "${nodes[@]}"; do
    for network in plain secret; do
        port=()
        [[ $network$node != plainn1 ]] || port=(--publish 7000:7000 --publish 7000:7000/udp)
        netctl service create --detach --on-host --name $network-$node --network $network --constraint node.hostname==$node \
            --stop-signal KILL "${port[@]}" -- "$python" "$HERE/network/sizes.py" >&2
    done
done
declare -A pids
for task in {plain,secret}-{n1,n2,n3}; do
    runs $task 1
    pids[$task]=$(netctl service ps $task --format '{{.PID}}' | head -n 1)
done

# All traffic between nodes passes a router.
router=$(ip -n "$LAB-n1" -4 route show default | cut -d ' ' -f 3)
wire sysctl --quiet net.ipv4.conf.{all,br0}.send_redirects=0
for from in "${nodes[@]}"; do
    for to in "${nodes[@]}"; do
        [[ $from == "$to" ]] || ip -n "$LAB-$from" route add "$(address $to)" via "$router"
    done
done

declare -A narrowest
for is_filtered in 0 1; do
    ((!is_filtered)) || wire nft 'table inet filter { chain out { type filter hook output priority 0; icmp type destination-unreachable drop; }; }'
    for node in "${nodes[@]}"; do
        own=${sizes[RANDOM % 5]} link=${sizes[RANDOM % 5]}
        narrowest[$node]=$((own < link ? own : link))
        echo "$node has an MTU of $own, and its link one of $link; ICMP is filtered: $is_filtered" >&2
        ip -n "$LAB-$node" link set eth0 mtu "$own"
        wire ip route replace "$(address $node)" dev br0 mtu lock "${narrowest[$node]}"
    done
    for pair in n1:n2 n2:n3 n3:n1; do
        for network in plain secret; do
            to=${pids[$network-${pair#*:}]}
            eventually beside "${pids[$network-${pair%:*}]}" python3 "$HERE/network/sizes.py" "$(own_address "$to" 4)" "$(own_address "$to" 6)"
        done
    done
    prints '*Path MTU*' netctl status
done
