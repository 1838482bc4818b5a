# A floating address answers after a move, and after a drain of its holder.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
address=${NODE%.*}.50
follow network/addresses.md "s/192\.0\.2\.50/$address/g"

awaiting 'address ls'
awaiting curl 200
prints "$address is on n1" netctl address move "$address" n1
netctl address move "$address" n2 >&2
netctl node update --availability drain n2 >&2
eventually prints nginx:stable page 8080 "$address"
finish
prints '' netctl address ls --quiet
