# docs/applications/logs.md: a manager shows the output of tasks on all nodes.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
follow applications/logs.md
awaiting 'service logs' '*orders*orders'
awaiting --timestamps
awaiting 'task logs'
finish

netctl stack rm shop >/dev/null
