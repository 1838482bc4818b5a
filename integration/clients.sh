#!/usr/bin/env bash
# Usage: clients.sh DIRECTORY NAME...
#
# Unpacks the clients and servers that tests and benchmarks run, each into DIRECTORY/NAME. None is installed on the machine,
# where it would start services or replace the machine's own version. `cargo xtask` runs this script before the tests.
# A program that cannot be unpacked is reported, and its tests are skipped.
set -uo pipefail

# Prints the command that fills the current directory with a program.
recipe() {
    case $1 in
    ansible) echo from_ansible ansible==11.6.0 ansible-core==2.18.6 docker==7.1.0 requests==2.32.3 urllib3==2.4.0 ;;
    caddy) echo from_conda caddy=2.11.2 ;;
    consul) echo from_conda consul=1.7.3 ;;
    # Debian keeps only the latest revision of a version.
    docker-20) echo from_debian 'docker.io=20.10.*' ;;
    docker-buildx) echo from_conda docker-buildx=0.34.1 ;;
    docker-compose) echo from_conda docker-compose=5.1.4 ;;
    docker-py) echo from_pypi docker==7.1.0 requests==2.32.3 urllib3==2.4.0 ;;
    dockerd-26) echo from_debian_13 docker.io containerd tini ;;
    dockerode) echo from_npm dockerode@5.0.1 docker-modem@5.0.7 ;;
    firewalld) echo from_debian firewalld python3-{firewall,nftables,dbus,gi,jsonschema,attr,pyrsistent} fail2ban ;;
    nomad) echo from_conda nomad=1.11.3 ;;
    pebble) echo from_debian pebble ;;
    # Debian's Prometheus cannot read Consul.
    prometheus) echo from_conda prometheus=2.34.0 ;;
    prometheus-debian) echo from_debian 'prometheus=2.*' ;;
    sshd) echo from_debian openssh-server libwrap0 sudo ;;
    traefik) echo from_conda traefik=3.7.1 ;;
    ufw) echo from_debian ufw ;;
    weed) echo from_conda seaweedfs=4.18 ;;
    *) return 1 ;;
    esac
}

from_conda() {
    micromamba create --yes --quiet --prefix "$PWD/env" --override-channels --channel conda-forge "$@"
}

from_debian() {
    apt-get download "$@" && extract_packages
}

# Its dockerd runs with the machine's runc.
from_debian_13() {
    local keys=/usr/share/keyrings/debian-archive-keyring.gpg
    local apt=(apt-get -qq -o Acquire::Retries=3 -o Acquire::Languages=none -o APT::Sandbox::User=root
        -o "Dir::Etc::SourceList=$PWD/apt/sources.list" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$PWD/apt/lists"
        -o Dir::State::Status=/dev/null -o "Dir::Cache=$PWD/apt")
    mkdir -p apt/{lists,archives}/partial &&
        echo "deb [signed-by=$keys] http://deb.debian.org/debian trixie main" >apt/sources.list &&
        "${apt[@]}" update && "${apt[@]}" download "$@" && rm -r apt && extract_packages
}

extract_packages() {
    local package
    while read -r package; do
        dpkg-deb --extract "$package" . && rm "$package" || return
    done < <(find . -maxdepth 1 -name '*.deb')
    # Tests lay usr over the machine's /usr, into which /lib is a link.
    [[ ! -d lib ]] || cp -a lib usr/
}

from_npm() {
    npm install --prefix . --ignore-scripts --omit optional --no-audit --no-fund "$@"
}

from_pypi() {
    python3 -m pip install --quiet --no-compile --target lib "$@"
}

# from_ansible COLLECTIONS PACKAGE...: the packages, and two of the hundred collections in the wheel.
from_ansible() {
    from_pypi "${@:2}" && python3 -m pip download --quiet --no-deps "$1" && python3 - <<'END'
import glob, os, re, zipfile
wanted = re.compile("ansible_collections/community/(docker|library_inventory_filtering_v1)/(plugins|meta|MANIFEST)")
[path] = glob.glob("*.whl")
with zipfile.ZipFile(path) as wheel:
    wheel.extractall(members=filter(wanted.match, wheel.namelist()))
os.remove(path)
END
}

# unpack DIRECTORY COMMAND...
unpack() {
    rm -rf "$1" && mkdir -p "$1" && cd "$1" && "${@:2}"
}

for name in "${@:2}"; do
    command=$(recipe "$name") || { echo "clients.sh: there is no recipe for $name" >&2 && exit 1; }
    place=$1/$name
    [[ -f $place/installed && $(<"$place/installed") == "$command" ]] && continue
    echo "setup: unpacking $name" >&2
    read -ra words <<<"$command"
    # A download may fail once.
    if output=$(unpack "$place" "${words[@]}" 2>&1) || output=$(unpack "$place" "${words[@]}" 2>&1); then
        echo "$command" >"$place/installed"
    else
        echo "setup: cannot unpack $name, so its tests are skipped: $(tail -n 3 <<<"$output")" >&2
    fi
done
