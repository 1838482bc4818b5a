# docs/applications/jobs.md: a scheduled job, a migration and a single run.
source "$(dirname "$0")/../prelude.sh"

stand_in shop:1
# A due time must not fall into the test.
follow applications/jobs.md 's/"30 2 \* \* \*"/"30 2 29 2 *"/'
before 'service run'
prints '' netctl service ps --quiet shop_report
awaiting 'logs shop_report'
awaiting 'service ls'
awaiting 'logs app_migrate'
awaiting 'logs cleanup'
finish

netctl service rm cleanup >/dev/null
netctl stack rm shop app >/dev/null
