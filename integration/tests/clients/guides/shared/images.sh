# docs/applications/images.md: a worker runs an image that only the manager has loaded.
source "$(dirname "$0")/../prelude.sh"

tar -xOf web.tar layer.tar |
    netctl image import --change 'CMD ["/bin/sh", "-c", "trap exit TERM; /bin/sleep 86400 & wait"]' - shop:7 >/dev/null
netctl image save --output shop.tar shop:7
netctl image rm shop:7 >/dev/null
follow applications/images.md
awaiting 'service ps' '* n3 *'
finish

netctl service rm web >/dev/null
