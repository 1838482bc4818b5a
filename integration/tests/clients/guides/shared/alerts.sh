# A chat hears of a problem and of its end, and a monitor gets heartbeats.
source "$(dirname "$0")/../prelude.sh"
source "$HERE/problems/receiver.sh"
stand_in nginx:stable
create report --constraint node.labels.disk==ssd nginx:stable

follow operate/alerts.md "s|https://[a-z.]*/hooks|$HOOKS|" "s|https://[a-z.]*/ping|$HOOKS|"
awaiting 'netctl problems'
upto 'alert test ops'
grep -q 'netd: test' T0K3N.requests
upto 'alert add pulse'
awaiting 'alert ls'
grep -q GET 5f0c.requests
finish

netctl service rm report >/dev/null
