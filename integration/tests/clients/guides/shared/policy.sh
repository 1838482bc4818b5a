# A policy refuses a client, and the rules that an audit suggests admit that client.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:alpine
follow network/policy.md

before 'exec shop_api.1'
eventually netctl exec shop_api.1 wget -qO /dev/null http://billing/
awaiting 'exec shop_reports.1'
awaiting 'policy denials'
awaiting 'netctl trace'
upto '--policy audit'
eventually netctl exec shop_reports.1 wget -qO /dev/null http://billing/
awaiting 'policy suggest'
finish
prints '*reports:80 *enforce *shop_reports*' netctl policy ls shop
eventually netctl exec shop_reports.1 wget -qO /dev/null http://billing/

netctl stack rm shop >&2
rm compose.yaml policy.yaml
