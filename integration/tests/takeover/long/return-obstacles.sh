# A service that has changed in netd returns only with consent, and neither the refusal nor the return fails a request.
source "$(dirname "$0")/../prelude.sh"

start_site web 8080
migrate move web >&2
netctl service update --publish-add published=8080,target=8080,mode=host,rate=1000/s web >&2
keep_requesting 8080
update web --label-add netd.rate=1000/s
refuses 'does not enforce netd.rate' migrate back web --ignore web
migrate back web --drain 4s --ignore web --ignore restrictions >&2
no_request_has_failed
