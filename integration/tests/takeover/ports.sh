# A move and a return switch a host port without a failed request, although the server takes seconds to listen.
source "$(dirname "$0")/prelude.sh"

start web --publish published=8080,target=8080,mode=host web:1 sh -c 'sleep 7; exec httpd -f -p 8080 -h /www'
swarm_runs web
# The first task need not be late.
in_swarm n1 web sh -c 'kill $(pidof sleep) || true'
eventually page 8080
keep_requesting 8080

migrate move web --drain 3s >&2
prints '' swarm ps -q
migrate back web --drain 3s >&2
prints '' docker service ls -q
no_request_has_failed
