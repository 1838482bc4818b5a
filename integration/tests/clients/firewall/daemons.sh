# A published port and a process of a host meet the rules of firewalld and of fail2ban, with the same results.
source "$(dirname "$0")/prelude.sh"
need dbus-daemon
unpacked firewalld

# background NODE COMMAND...: a daemon that ends with this script.
background() {
    packaged "$1" sh -c 'echo $$ >"/run/$1.pid"; exec "$@"' - "${@:2}" &>>"$1.host.log" &
    eventually test -s "$1.host/run/$2.pid"
    servers+=("$(<"$1.host/run/$2.pid")")
}

for node in n2 n3; do
    packaged $node mkdir -p /run/dbus
    background $node dbus-daemon --system --nofork --nopidfile
    eventually test -S $node.host/run/dbus/system_bus_socket
    packaged $node firewall-offline-cmd --zone trusted --add-source "$NODE" >&2
    background $node firewalld --nofork --nopid --log-target console
    eventually packaged $node firewall-cmd --state
done
notices firewalld
is refused n2 n3
for protocol in tcp udp; do
    command="firewall-cmd --permanent --add-port=7000/$protocol && firewall-cmd --reload"
    prints "*$command*" ask n2 status
    packaged n2 sh -c "$command" >&2
    packaged n3 sh -c "$command" >&2
done
is open n2 n3

for node in n2 n3; do
    packaged $node sh -c 'printf "[sshd]\nenabled=false\n[Definition]\n" >/etc/fail2ban/jail.local
        printf "[Definition]\ndbfile=None\nlogtarget=stderr\n" >/etc/fail2ban/fail2ban.local
        touch /run/site.log
        for action in iptables-allports nftables-allports; do
            printf "[$action]\nenabled=true\nfilter=sshd\nbackend=polling\nlogpath=/run/site.log\n"
            printf "action=$action[name=site,protocol=\"tcp,udp\"]\n"
        done >>/etc/fail2ban/jail.local
        mkdir -p /run/fail2ban'
    background $node fail2ban-server -f start
    eventually packaged $node fail2ban-client status nftables-allports
done
for jail in iptables-allports nftables-allports; do
    for step in banip:refused unbanip:open; do
        for node in n2 n3; do
            packaged $node fail2ban-client set $jail "${step%:*}" $(addresses client) >&2
        done
        eventually is "${step#*:}" n2 n3
    done
done
