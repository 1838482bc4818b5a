# Writes keys, and the script `server`, which runs Debian's sshd with its arguments in a mount namespace that the caller makes,
# after the commands in SETUP.
unpacked sshd

# The server sees accounts of its own.
ssh-keygen -q -t ed25519 -N '' -f host_key
ssh-keygen -q -t ed25519 -N '' -f user_key
printf '%s\n' "root::0:0::$PWD:/bin/sh" 'sshd:*:65534:65534::/:/bin/false' admin::1500:1500::/:/bin/sh guest::1501:1501::/:/bin/sh >passwd
cat >sshd_config <<END
HostKey $PWD/host_key
AuthorizedKeysFile $PWD/user_key.pub
AuthenticationMethods publickey
StrictModes no
Subsystem sftp internal-sftp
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
eval "\${SETUP-}"
LD_LIBRARY_PATH=$(echo "$TOOLS"/usr/lib/*-linux-gnu) exec $TOOLS/usr/sbin/sshd "\$@" -e -f $PWD/sshd_config
END

# ssh_through COMMAND: makes it the ProxyCommand of `ssh`, which knows the hosts n1 to n3.
ssh_through() {
    echo "n? $(<host_key.pub)" >known_hosts
    printf '%s\n' "ProxyCommand $1" "IdentityFile $PWD/user_key" "UserKnownHostsFile $PWD/known_hosts" 'LogLevel error' >ssh_config
    mkdir -p bin
    printf '#!/bin/sh\necho "$@" >>%s\nexec %s -F %s "$@"\n' "$PWD/ssh.log" "$(type -P ssh)" "$PWD/ssh_config" >bin/ssh
    chmod +x bin/ssh
    PATH=$PWD/bin:$PATH
}
