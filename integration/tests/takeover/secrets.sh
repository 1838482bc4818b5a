# Secrets come from the swarm's encrypted Raft files. After the move, no update or rollback in either cluster starts a second task.
source "$(dirname "$0")/prelude.sh"

# The first secret ends up in a snapshot, and the second in the log.
head -c 3000 /dev/urandom >bytes
swarm secret create bytes bytes >/dev/null
swarm swarm update --snapshot-interval 5 --autolock >/dev/null
eventually prints '?*' ls swarm/n1/swarm/raft/snap-v3-encrypted
swarm swarm update --snapshot-interval 10000 >/dev/null
echo '{{.Service.Name}}' | swarm secret create --template-driver golang name - >/dev/null
netctl cluster update --autolock &>/dev/null
start_site web 8080 --secret bytes --secret name

migrate move web >&2
inside web cat /run/secrets/bytes | cmp - bytes
prints web inside web cat /run/secrets/name

prints '*moved-to-netd*' swarm_service web '{{.PreviousSpec.TaskTemplate.Placement.Constraints}}'
refuses 'previous spec' netctl service rollback web
for verb in 'update --env-add A=1 web' 'scale web=1' 'rollback web'; do
    refuses 'service-has-moved-to-netd' swarm service $verb
done
prints '' swarm config ls -q -f name=service-has
swarm service update -d --config-rm service-has-moved-to-netd --env-add A=1 web >/dev/null
prints '*web has changed in the swarm*' migrate status
