# A canary's share of routes, VIPs and published ports, its promotion, and its abort by errors and by a failed task.
source "$(dirname "$0")/prelude.sh"
netctl proxy create >&2
netctl network create app >/dev/null
serve web --replicas 3 --network app --route http://shop.test=8080 --publish published=8080,target=8080,algorithm=rr --algorithm lc --label netd.prefer=node
create client --network app --constraint node.hostname==n2 web:1
runs client 1

# shares EXPECTED: the releases that answer sixty requests, by each of the three ways. That is a multiple of each cycle of weights.
shares() {
    eventually prints "$1" tally 1 'http://shop.test/[1-60]'
    eventually prints "$1" tally 1 'http://shop.test:8080/[1-60]' --header 'Connection: close'
    eventually prints "$1" eval "inside client sh -c 'for _ in \$(seq 60); do wget -q -O - http://web:8080/; done' | cut -c 1 | sort | uniq --count | xargs"
}

shares '60 1'
netctl canary start web --env-add RELEASE=2 --share 10% >&2
shares '54 1 6 2'
prints 3 eval 'inside client nslookup -type=a tasks.web. | grep --count ^Name'
prints '*web.canary-1*' netctl service ps web
prints '3/3' docker service ls --filter name=web --format '{{.Replicas}}'
netctl canary update web --share 50% --replicas 2 >&2
shares '30 1 30 2'
netctl canary update web --share 0% >&2
shares '60 1'
netctl canary update web --share 100% >&2
netctl canary promote web >&2
eventually prints '' netctl canary ls --quiet
shares '60 2'

spec=$(service web '{{json .Spec}} {{json .PreviousSpec}}')
netctl canary start web --env-add RELEASE=3 --env-add STATUS=500 --share 50% --max-errors 2% >&2
eventually prints '*aborted*requests in a minute have failed*' eval 'get "http://shop.test/[1-20]" >/dev/null; netctl canary ls --no-trunc'
shares '60 2'
refuses 'has been aborted' netctl canary promote web
netctl canary start web --env-add RELEASE=4 >&2
netctl exec web.canary-1 pkill -f server.py >&2 || true
eventually prints '*aborted*task web.canary-1 has failed*' netctl canary ls --no-trunc
netctl canary abort web >&2
[[ $(service web '{{json .Spec}} {{json .PreviousSpec}}') == "$spec" ]] || fail 'an abort has changed the service'
