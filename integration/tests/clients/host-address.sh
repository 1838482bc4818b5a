# An address serves the one task of a port in host mode through an update, and while the netd of its node is away.
source "$(dirname "$0")/prelude.sh"
make_cluster
address=${NODE%.*}.50
create web --constraint node.hostname!=n1 --publish published=80,target=8080,mode=host --update-order start-first web:1
runs web 1
netctl address create "$address" >&2
eventually page 80 "$address"
until [[ -e stop ]]; do
    page 80 "$address" || echo failed
    sleep 0.2
done &>answers &
netctl service restart web >&2
runs web 1
netctl service update --detach --constraint-add "node.hostname==$(running web '{{.Node}}')" web >&2
daemon kill "$(running web '{{.Node}}')"
eventually prints '*in use by*' netctl address ls --no-trunc
touch stop
wait $!
# The move resets an open connection.
(($(grep -c failed answers) <= 1)) || fail "$(uniq -c answers)"
