# docs/applications/services.md: a service is created, scaled, changed and removed.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
follow applications/services.md 's/\$ netctl service update /&--update-monitor 100ms --update-parallelism 0 /'
awaiting 'service ps'
awaiting curl shop:1
upto 'service scale'
runs web 3
awaiting 'netctl exec' debug
finish

eventually netctl network rm app
