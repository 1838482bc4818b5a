# The files of an unnamed volume stay in sight, not the older ones below it, also for a later task.
source "$(dirname "$0")/prelude.sh"

image nested /app/../data/inner true
with_volume n1 outer sh -c 'mkdir /data/inner; echo old >/data/inner/file'
start nested --mount src=outer,dst=/data nested:1
swarm_runs nested
in_swarm n1 nested sh -c 'echo new >/data/inner/file'

migrate move nested >&2
prints new inside nested cat /data/inner/file
task=$(running nested '{{.ID}}')
netctl service update --force nested >&2
[[ $(running nested '{{.ID}}') != "$task" ]] || fail 'the task has not been replaced'
prints new inside nested cat /data/inner/file
