# The guides that need no fault, one after the other in one cluster. Each removes its services.
source "$(dirname "$0")/prelude.sh"

for guide in "$HERE"/guides/shared/*.sh; do
    bash "$guide" || fail "${guide##*/}"
    prints '' netctl service ls --quiet
done
