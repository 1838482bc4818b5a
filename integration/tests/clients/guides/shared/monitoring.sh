# The history names who created a service, and the socket has the metrics.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
create web nginx:stable
runs web 1

follow operate/monitoring.md 's|/run/netd/netd.sock|n1.sock|'
awaiting 'netctl events'
awaiting netd_nodes '*"ready"} 3*'
finish
prints 'netd_*' cat netd.token

netctl token rm prometheus >/dev/null
netctl service rm web >/dev/null
rm netd.token
