# docs/applications/stacks.md: a stack is deployed, changed and removed.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
stand_in shop:2
follow applications/stacks.md
awaiting 'stack ps'
awaiting curl shop:1
upto 'stack diff'
before 'stack rm'
eventually prints shop:2 page 8080
finish
