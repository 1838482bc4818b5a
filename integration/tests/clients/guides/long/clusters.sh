# A network gets another subnet, the state is saved, and the cluster's keys are replaced.
source "$(dirname "$0")/../prelude.sh"
netctl network create app >/dev/null
token=$(netctl cluster token --quiet worker) ca=$(netctl cluster ca)

follow operate/clusters.md
upto 'network update'
prints '*10.77.0.0/16*' netctl network inspect app
upto 'cluster backup'
prints 600 stat --format %a state.backup
upto 'token --rotate'
[[ $(netctl cluster token --quiet worker) != "$token" ]] || fail 'the join token is the same'
finish
[[ $(netctl cluster ca) != "$ca" ]] || fail 'the CA is the same'
prints '*Managers locked: *yes*' netctl cluster inspect
