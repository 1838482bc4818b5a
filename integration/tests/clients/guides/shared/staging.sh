# docs/applications/staging.md: a second stack from the same file gets a copy of the data.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
stand_in shop:2
follow applications/staging.md
awaiting :8080/ shop:1
awaiting :8081/ shop:2
prints manual service staging_invoices '{{index .Spec.Labels "netd.schedule"}}'
awaiting 'exec staging_web.1' '64 orders'
netctl exec staging_web.1 rm /data/orders
prints '64 orders' netctl exec shop_web.1 cat /data/orders
finish

netctl stack rm shop >/dev/null
for node in n1 n2 n3; do
    for volume in $(on $node volume ls --quiet | sed -nE '/^(shop|staging)_data/p'); do
        eventually netctl volume rm --node $node "$volume"
    done
done
