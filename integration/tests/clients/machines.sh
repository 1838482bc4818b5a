# `node add` and `cluster upgrade` with Debian's sshd, apt and dpkg.
source "$(dirname "$0")/prelude.sh"
source "$HERE/packages.sh"

installs() {
    touch installed
    prints "$1" paste -sd ' ' installed
    rm installed
}
add() {
    "$PROGRAMS/netctl" "${host[@]}" node add "$@"
}
upgrade() {
    "$PROGRAMS/netctl" "${host[@]}" cluster upgrade --ssh 'ssh://root@{name}' "$@"
}

host=(--host ssh://root@n1)
stop n1
stop n2
echo 'setarch --uname-2.6' >n2.personality
refuses 'n2: the machine runs Linux 2.6' add --package v1/* ssh://root@n{1,2}
rm n2.personality
refuses 'needs a package for' add ssh://root@n1
head -c -20 v1/* >"$(basename v1/*)"
refuses 'no machine has joined' add ssh://root@n1
installs ''
cp v1/* .
prints 'Cluster created*n1 is ready, as a manager*n2 is ready, as a manager*' add --manager --interface eth0 ssh://root@n{1,2}
installs 'n[12] n[12]'

"$PROGRAMS/netctl" --socket n3.sock cluster init --advertise-addr eth0 >/dev/null
refuses 'in another cluster' add ssh://root@n3
"$PROGRAMS/netctl" --socket n3.sock cluster leave --force >/dev/null
stop n3
refuses 'sudo -n` fails*password is required' add ssh://guest@n3
prints '*n3 is ready, as a worker*' add ssh://root@n2 ssh://admin@n3
installs n3
echo 'DisableForwarding yes' >>sshd_config
prints 'n1 n2 n3' sorted "$PROGRAMS/netctl" "${host[@]}" node ls --format '{{.Name}}'
sed -i '$d' sshd_config

refuses 'is not node n2' "$PROGRAMS/netctl" "${host[@]}" cluster upgrade --ssh ssh://root@n1 v2/*
netctl service create --on-host --detach --name short --constraint node.hostname==none true >/dev/null
eventually refuses 'service short lacks tasks' upgrade --timeout 1s v2/*
installs ''
netctl service rm short >/dev/null
cp v1/* netd_0.9.0_all.deb
refuses 'only a backup leads back' upgrade netd_0.9.0_all.deb
eventually refuses 'has stopped at n3' upgrade --timeout 1s v3/*
prints '*All nodes run*-1.' upgrade v1/*
installs 'n3 n3'
stop n3
eventually prints '*down*' netctl node ls
prints 'n2 would go*n1 would go*' upgrade --dry-run --ignore n3 v2/*
prints '*Repeat the command for n3*' upgrade --ignore n3 v1/*
daemon start n3
eventually prints 'ready ready ready' sorted netctl node ls --format '{{.State}}'
netctl node promote n3 >/dev/null
eventually prints 'leader reachable reachable' sorted netctl node ls --format '{{.ManagerStatus}}'
netctl cluster update --autolock >/dev/null
refuses 'is the last node' upgrade v2/* <<<no
installs 'n? n?'
prints '*All nodes run*-2.' upgrade v2/* <<<yes
installs 'n?'
refuses '' grep -e SWMTKN -e SWMKEY ssh.log
