# Replicas move without their unnamed volumes, and the nodes notice the files in those. An empty unnamed volume returns without a name.
source "$(dirname "$0")/../prelude.sh"

start many --replicas 2 --mount dst=/data web:1
swarm_runs many 2
in_swarm n1 many touch /data/file
migrate move many --ignore replicas >&2
netctl exec many.1 sh -c 'echo 1 >/data/file'
refuses 'many.1* has files in the unnamed volume*--ignore replicas' migrate back many

start blank --mount dst=/data web:1
swarm_runs blank
migrate move blank >&2
migrate back blank >&2
prints '' swarm_service blank '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Source}}{{end}}'
