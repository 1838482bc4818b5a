# No request fails or arrives twice while the only task of a service is replaced, although that ends at once at its stop signal.
source "$(dirname "$0")/prelude.sh"
netctl proxy create >&2
# Tasks do not see the directory of the lab.
posted=$(mktemp)
trap 'touch stop; rm "$posted"' EXIT
serve web --env "LOG=$posted" --route http://shop.test=8080
for VIA in "${NODES[@]}"; do
    eventually prints 200 status http://shop.test/
done

nsenter --net="/run/netns/$LAB-client" "$PYTHON" "$HERE/proxy/load.py" shop.test "${NODES[@]:1}" >sent &
load=$!
eventually test -s sent
netctl service update --update-order start-first --env-add RELEASE=2 --constraint-add node.hostname==n1 web >&2
netctl service update --update-order stop-first --env-add RELEASE=3 --constraint-rm node.hostname==n1 web >&2
netctl node update --availability drain n1 >&2
eventually prints '3 web.1 *' get http://shop.test/
daemon kill n2
daemon start n2
before=$(count cat sent)
eventually sh -c "test \$(wc --lines <sent) -gt $((before + 4))"
touch stop
wait $load

prints '' eval "sed '/ 200$/d' sent | head"
prints "$(sorted cut --delimiter ' ' --fields 1 sent)" sorted cat "$posted"
