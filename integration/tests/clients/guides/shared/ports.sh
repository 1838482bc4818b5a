# A rule refuses a client outside its allowlist, until the port is opened again.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
follow network/ports.md

awaiting 'port ls'
awaiting curl 200
awaiting 'port ls' '* 198.51.100.0/24 *'
awaiting curl
awaiting 'drop ls' "* $(outside_address):*"
upto 'port open'
eventually prints nginx:stable page 8080
finish

netctl port open 8080 >&2
netctl service rm web >&2
