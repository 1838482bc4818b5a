# Services and their files outlast the reboot of a node and the power-off of all nodes. A locked manager is unlocked.
source "$(dirname "$0")/../prelude.sh"

# Stands in for the machine: netd-shutdown.service, and the next start of netd.
systemctl() {
    nsenter --net="/run/netns/$LAB-$ON" "$PROGRAMS/netd" shutdown --socket "$PWD/$ON.sock" --instance "$LAB-$ON" --state-dir "$PWD/$ON"
    [[ $1 == poweroff ]] || eventually daemon start "$ON"
}

are_all_up() {
    prints 'Ready Ready Ready' sorted docker node ls --format '{{.Status}}'
    prints 'Leader Reachable Reachable' sorted docker node ls --format '{{.ManagerStatus}}'
}

stand_in nginx:stable
netctl node promote n2 n3 >/dev/null
create web --replicas 3 --publish 8080:80 nginx:stable
create db --constraint node.hostname==n2 --mount src=data,dst=/data nginx:stable
runs web 3
runs db 1
netctl service update --constraint-rm node.hostname==n2 db >/dev/null
inside db sh -c 'echo order >/data/row'
eventually are_all_up

follow operate/reboot.md
awaiting 'node ls'
upto 'systemctl reboot'
eventually are_all_up
# Any manager may be the leader by now.
sed -i 's/ reachable / … /; s/ leader / … /' steps/*.shown
awaiting 'node ls'
upto 'service rebalance'
upto 'availability pause'
for node in n3 n2 n1; do upto 'systemctl poweroff'; done

for node in n1 n2 n3; do eventually daemon start $node; done
eventually are_all_up
awaiting 'node ls'
awaiting 'service ls' '*1/1*3/3*'
eventually prints order inside db cat /data/row
eventually prints nginx:stable page 8080

netctl cluster update --autolock >/dev/null
netctl cluster unlock-key --quiet >unlock.key
# A manager locks its key when it has learnt of the setting.
is_locked_after_restart() {
    daemon kill n3
    daemon start n3
    ON=n3 prints '*State: *locked*' netctl cluster inspect
}
eventually is_locked_after_restart
failing 'node ls'
finish
eventually are_all_up
