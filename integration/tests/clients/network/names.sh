# A name exists as long as its service does, and leads to starting tasks where a file or a label asks for that.
source "$(dirname "$0")/prelude.sh"
netctl network create app >&2
create client --network app --constraint node.hostname==n3 web:1
create zero --network app --replicas 0 web:1
create nowhere --network app --constraint node.hostname==n9 web:1
runs client 1
for name in zero nowhere; do
    eventually prints "*$(service $name '{{(index .Endpoint.VirtualIPs 0).Addr}}' | cut -d / -f 1)*" netctl dns query $name --from client.1
done
update zero --replicas 1 --constraint-add node.hostname==n2
eventually prints 'from an image' inside client wget -qO- zero:8080
update zero --replicas 0
runs zero 0
refuses 'refused' inside client wget -qO- zero:8080
docker service rm zero nowhere >&2
eventually refuses 'bad address' inside client wget -qO- zero:8080

# Each member is healthy once it has reached the other.
deploy pair <<'END'
x-member: &member
  image: web:1
  stop_signal: KILL
  command: [sh, -c, 'httpd -p 8080 -h /www; until wget -qO /met $$PEER:8080; do sleep 0.2; done; exec sleep 600']
  healthcheck: {test: test -s /met, interval: 200ms, start_period: 100s}
services:
  one: {<<: *member, environment: {PEER: two}}
  two: {<<: *member, environment: {PEER: one}}
END
prints '*deliver*' netctl trace pair_one.1 two:8080

for name in early late; do
    create $name --network app --label "netd.before-healthy=$([[ $name == early ]] && echo true || echo false)" \
        --health-cmd false --health-start-period 100s --publish "$((8000 + ${#name})):8080" web:1
done
eventually prints 'from an image' inside client wget -qO- early:8080
prints 'from an image' inside client wget -qO- tasks.early:8080
eventually refuses 'refused' inside client wget -qO- late:8080
refuses 'connect' page 8005
