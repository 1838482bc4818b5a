# netd delivers to a port on which the task does not listen, and the corrected port answers.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
follow repair/unreachable-port.md 's/--image nginx:stable/& --update-monitor 100ms/'

failing curl
awaiting 'port ls' '* via * 1 *'
awaiting 'netctl trace' '*:8000'
awaiting netstat '*:::80 *'
awaiting curl 200
finish

netctl service rm web >&2
