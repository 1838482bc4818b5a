# Unpacks Debian 13's dockerd 26 into the directory $1, unless it is there. It runs with the host's runc.
set -euo pipefail
[[ ! -e $1/unpacked ]] || exit 0
rm -rf "$1"
mkdir -p "$1"/apt/{lists,archives}/partial
cd "$1"
echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main' >apt/sources.list
apt=(apt-get -qq -o Acquire::Retries=3 -o Acquire::Languages=none -o APT::Sandbox::User=root -o "Dir::Etc::SourceList=$PWD/apt/sources.list"
    -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$PWD/apt/lists" -o Dir::State::Status=/dev/null -o "Dir::Cache=$PWD/apt")
"${apt[@]}" update
"${apt[@]}" download docker.io containerd tini
for package in ./*.deb; do
    dpkg-deb --extract "$package" .
done
rm -r ./*.deb apt
touch unpacked
