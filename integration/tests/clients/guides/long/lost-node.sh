# The volume of a lost node returns from its backup on another node.
source "$(dirname "$0")/../prelude.sh"
need restic
# restic needs a second of CPU time for each key.
PATIENCE=$((3 * PATIENCE))

stand_in nginx:stable
create web --replicas 3 nginx:stable
create db --constraint node.hostname==n3 --mount src=data,dst=/data nginx:stable
runs web 3
runs db 1
netctl service update --constraint-rm node.hostname==n3 db >/dev/null
inside db sh -c 'echo order >/data/row'
echo sesame | netctl secret create password - >/dev/null
netctl backup enable --repository "$PWD/repository" --password-secret password --schedule manual >/dev/null
daemon kill n3

follow repair/lost-node.md
awaiting 'node ls'
awaiting 'service ls' '*0/1*3/3*'
awaiting 'volume ls'
awaiting 'service ls' '*1/1*3/3*'
finish
eventually prints 'n[12]' running db '{{.Node}}'
prints order inside db cat /data/row
prints 'n1 n2' sorted docker node ls --format '{{.Hostname}}'
