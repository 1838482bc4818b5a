# Makes the nodes machines with sshd and a package database of their own, and writes packages to v1, v2 and v3. In place
# of systemd, a package asks this script to restart the node's daemon.
need ssh ssh-keygen apt-get dpkg-deb
source "$HERE/sshd.sh"

cat >machine <<END
set -e
hostname \$1
for path in /etc/apt /var/lib/apt /var/lib/dpkg /var/cache/apt /var/log; do
    mkdir -p $PWD/root-\$1\$path
    mount --bind $PWD/root-\$1\$path \$path
done
mkdir -p /var/log/apt /var/lib/dpkg/updates /var/lib/dpkg/info
touch /var/lib/dpkg/status
export SETUP="mkdir -p /run/systemd/system /run/netd; ln -s $PWD/\$1.sock /run/netd/netd.sock; . $PWD/with-sudo"
exec \$(cat $PWD/\$1.personality 2>/dev/null) sh $PWD/server -i -q
END
# The user `admin` may use sudo, and `guest` needs a password for that.
cat >with-sudo <<END
mkdir /run/etc /run/work /run/sudo-bin /run/libexec
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work etc /etc
# The overlay hides the mounts below /etc.
mount --bind $PWD/root-\$(hostname)/etc/apt /etc/apt
cp $PWD/passwd /etc/passwd
echo "127.0.1.1 \$(hostname)" >/etc/hosts
printf '%s\n' 'Defaults !pam_acct_mgmt,!pam_session,!pam_setcred,!fqdn' 'admin ALL=(ALL) NOPASSWD: ALL' 'guest ALL=(ALL) ALL' >/etc/sudoers
cp -r $TOOLS/usr/libexec/sudo /run/libexec
mount -t overlay -o lowerdir=/run/libexec:/usr/libexec libexec /usr/libexec
install -m 4755 $TOOLS/usr/bin/sudo /run/sudo-bin
END
sed -i 's|^SetEnv .* PATH=|&/run/sudo-bin:|' sshd_config
ssh_through "nsenter --net=/run/netns/$LAB-%h unshare --mount --uts sh $PWD/machine %h"

release=$("$PROGRAMS/netctl" --version | cut -d ' ' -f 2)
mkdir -p package/DEBIAN
for revision in 1 2 3; do
    printf '%s\n' 'Package: netd' "Version: $release-$revision" "Architecture: $(dpkg --print-architecture)" 'Maintainer: netd' \
        'Description: test' >package/DEBIAN/control
    printf '%s\n' '#!/bin/sh' "cd $PWD; touch \$(hostname).busy; echo \$(hostname) $revision >requests" \
        "timeout $PATIENCE sh -c 'while test -e \$(hostname).busy; do sleep 0.1; done'" >package/DEBIAN/postinst
    chmod -R 755 package
    mkdir "v$revision"
    dpkg-deb -Zxz -z1 --build package "v$revision" >/dev/null
done
stop() {
    [[ ! -e $1.sock ]] || daemon kill "$1"
    rm -f "$1.sock"
}
# The daemon of revision 3 does not start.
mkfifo requests
while read -r node revision; do
    echo "$node" >>installed
    stop "$node"
    ((revision == 3)) || daemon start "$node" </dev/null
    rm "$node.busy"
done <>requests &>init.log &
trap "kill $!" EXIT
