# Installs the package on standard input, which has to be $1. A lost connection does not interrupt dpkg.
set -e
trap '' HUP
directory=$(mktemp -d)
trap 'rm -r "$directory"' EXIT
cd "$directory"
cat >netd.deb
# Fails for an upload that is cut off.
dpkg-deb --fsys-tarfile netd.deb >/dev/null
found=$(dpkg-deb --show --showformat '${Package}_${Version}_${Architecture}' netd.deb)
test "$found" = "$1" || { echo "the file contains $found, not the package that its name states" >&2; exit 1; }
# Other services are neither removed nor restarted, and edited settings stay.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
{
    apt-get update || true
    apt-get install --yes --no-remove --reinstall --allow-downgrades -o DPkg::Lock::Timeout=300 -o DPkg::Options::=--force-confold ./netd.deb
} >log 2>&1 || { tail -n 15 log >&2; exit 1; }
# The package leaves a unit alone that has failed or was stopped.
systemctl start netd >log 2>&1 || true
