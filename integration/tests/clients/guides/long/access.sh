# netctl and docker accept the guide's certificate. A token has only its role, and ends when it is revoked.
source "$(dirname "$0")/../prelude.sh"
need openssl

systemctl() {
    daemon kill n1
    NETD_CONFIG=$PWD/netd.toml daemon start n1
    eventually netctl node ls
}

# With an address, both clients are outside the cluster.
netctl() {
    if [[ $1 == --host ]]; then
        outside timeout "$PATIENCE" "$PROGRAMS/netctl" "$@"
    else
        timeout --foreground "$PATIENCE" "$PROGRAMS/netctl" --socket n1.sock "$@"
    fi
}

docker() {
    outside env --unset DOCKER_HOST NO_PROXY='*' timeout "$PATIENCE" "$DOCKER" "$@"
}

follow operate/access.md "s|/etc/netd/api|$PWD/api|"
awaiting 'node ls'
failing 'availability drain'
finish
eventually refuses token netctl --host "https://$NODE:2380" node ls
