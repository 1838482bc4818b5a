# A cluster turns encryption on and off, and then encrypts one network. A published port answers through every node after each switch.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
netctl service create --name web --publish 8080:80 --constraint node.hostname==n2 --image nginx:stable >&2
follow network/encryption.md

is_plain() {
    ! netctl network inspect ingress | grep '^Encrypted: *\(yes\|soon\)'
}

answers() {
    local node
    for node in 1 2 3; do eventually prints nginx:stable page 8080 "${NODE%1}$node"; done
}

awaiting 'cluster inspect'
awaiting 'netctl status' '*keys from*keys from*'
eventually prints '*Encrypted: *yes*' netctl network inspect ingress
answers
upto '--encrypted=false'
eventually is_plain
answers
awaiting 'network inspect'
finish
answers
