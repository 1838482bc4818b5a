# docs/applications/containers.md: a standalone container answers on the port of its node.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
follow applications/containers.md
awaiting curl shop:1
finish
