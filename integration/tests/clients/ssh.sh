# A context of the docker command line that reaches a node through Debian's SSH server.
source "$(dirname "$0")/prelude.sh"
need docker ssh ssh-keygen

unpack() {
    local package
    apt-get download "$@" || return
    for package in ./*.deb; do
        dpkg-deb --extract "$package" . && rm "$package" || return
    done
}
install_once unpack openssh-server libwrap0

# The server runs for one connection, on its standard input and output, and sees accounts of its own.
ssh-keygen -q -t ed25519 -N '' -f host_key
ssh-keygen -q -t ed25519 -N '' -f user_key
printf '%s\n' "root::0:0::$PWD:/bin/sh" 'sshd:*:65534:65534::/:/bin/false' >passwd
cat >sshd_config <<END
HostKey $PWD/host_key
AuthorizedKeysFile $PWD/user_key.pub
AuthenticationMethods publickey
StrictModes no
SetEnv DOCKER_HOST=$DOCKER_HOST PATH=$PATH
END
for part in Session Auth; do
    program=$TOOLS/usr/lib/openssh/sshd-${part,,}
    [[ ! -e $program ]] || echo "Sshd${part}Path $program" >>sshd_config
done
cat >server <<END
set -e
mount --bind $PWD/passwd /etc/passwd
# The server needs /run/sshd. The lab's directory may be in /run, too.
cd $PWD
mount -t tmpfs -o mode=755 run /run
mkdir -p /run/sshd $PWD
mount --no-canonicalize --rbind . $PWD
LD_LIBRARY_PATH=$(echo "$TOOLS"/usr/lib/*-linux-gnu) exec $TOOLS/usr/sbin/sshd -i -e -f $PWD/sshd_config
END
cat >ssh_config <<END
ProxyCommand unshare --mount sh $PWD/server
IdentityFile $PWD/user_key
UserKnownHostsFile $PWD/known_hosts
StrictHostKeyChecking accept-new
BatchMode yes
LogLevel error
END
mkdir -p bin
printf '#!/bin/sh\nexec %s -F %s "$@"\n' "$(type -P ssh)" "$PWD/ssh_config" >bin/ssh
chmod +x bin/ssh

far() {
    env --unset DOCKER_HOST PATH="$PWD/bin:$PATH" timeout "$PATIENCE" docker --context far "$@"
}

docker context create far --docker host=ssh://root@n1 >/dev/null 2>&1
prints 'netd *' far version --format '{{.Server.Platform.Name}}'
prints 'Loaded image: web:1' far load --quiet <web.tar
# The end of the input arrives, and the output after it.
prints "$(sha256sum <web.tar)" far run --rm --interactive web:1 sha256sum <web.tar
prints 'Swarm initialized*' far swarm init --advertise-addr "$NODE"
prints 'n1 Leader' far node ls --format '{{.Hostname}} {{.ManagerStatus}}'
