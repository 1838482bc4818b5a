# A task that waits for a label starts by itself once a node has the label.
source "$(dirname "$0")/../prelude.sh"
stand_in nginx:stable
create report --constraint node.labels.disk==ssd nginx:stable

follow repair/pending-task.md
awaiting 'service ls' '*0/1*'
awaiting 'service ps --no-trunc'
awaiting 'service ps report'
prints n2 running report '{{.Node}}'
awaiting 'netctl events'
finish

netctl service rm report >/dev/null
netctl node update --label-rm disk n2 >/dev/null
