#!/bin/sh
# Runs a node's dockerd in namespaces for mounts, processes and the host name, so that all ends with it: dockerd.sh NODE CGROUP [ROOT [SETTINGS]]
# ROOT has the unpacked packages of another release, and SETTINGS the content of daemon.json.
set -e
hostname "$1"
# Copies of other labs' mounts would keep those alive.
findmnt --list --noheadings --output TARGET | grep '^/run/netns\|^/run/netd-lab/' | xargs -r umount --lazy --quiet || true
for shared in /run/containerd /run/docker; do
    mkdir -p $shared
    mount -t tmpfs tmpfs $shared
done
[ -z "$3" ] || PATH=$3/usr/sbin:$3/usr/bin:$PATH
echo "${4:-{\}}" >"$1.json"
# A lab has no registry: tasks skip their pulls, and any other fails.
export DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1 HTTPS_PROXY=http://127.0.0.1:1
dockerd --config-file "$1.json" --data-root "$PWD/$1" --pidfile /run/docker/pid --host "unix://$PWD/$1.sock" \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/$2" &
# As process 1, the shell reaps orphans.
wait
