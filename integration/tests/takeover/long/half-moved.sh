# The ports of a killed or interrupted move return to the swarm, and netd takes no change that the move would lose.
source "$(dirname "$0")/../prelude.sh"

start_loose
for signal in KILL INT; do
    begin move loose --drain 10m
    reports 'switching the ports'
    eventually prints active handover loose
    kill -$signal $command
    ends_badly
    [[ $signal == INT ]] || eventually prints standby handover loose
done
prints '*interrupted*repeat this command*' cat progress
prints standby handover loose

refuses 'loose is half moved' netctl service scale -d loose=2
refuses 'loose is half moved' update loose --label-add changed=yes
migrate move loose --force >&2
update loose --label-add changed=yes
