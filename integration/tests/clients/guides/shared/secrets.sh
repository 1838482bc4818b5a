# docs/applications/secrets.md: a task gets a secret and its next version, in a stack and without one.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
follow applications/secrets.md 's/\$ netctl service update /&--update-monitor 100ms /'
awaiting 'exec shop_web.1' first-key
awaiting 'exec shop_web.1' second-key
awaiting 'exec mailer.1' second
finish

netctl service rm mailer >/dev/null
netctl stack rm shop >/dev/null
eventually netctl secret rm mail_password_2
