# The start of each script that systemd runs at boot, with the packages beside it. Each check needs the ones before.
stty -F /dev/ttyS1 raw -echo
stty -F /dev/ttyS2 raw -echo
exec </dev/null >/dev/ttyS1 2>&1
export HOME=/root DEBIAN_FRONTEND=noninteractive
cd "${0%/*}" || exit

# Tries a command for five minutes: on a busy host, dockerd needs more than two for a task.
soon() {
    local end=$((SECONDS + 300))
    until "$@"; do
        [ $SECONDS -lt $end ]
        sleep 2
    done
}

same() {
    [ "$1" = "$2" ]
}

# As a function, since `set -e` ignores the `!` of a command.
not() {
    ! "$@"
}

passed=${1:-0} failed=${2:-0}
check() {
    # Not as a condition, for which `set -e` would not apply.
    (set -ex; "$1") >log 2>&1
    local result=$?
    if [ $result = 0 ]; then
        passed=$((passed + 1))
        echo "test $1 ... ok"
    else
        failed=$((failed + 1))
        { cat log; journalctl --unit=docker --no-pager --quiet --lines=30; } | sed 's/^/    /'
        echo "test $1 ... FAILED"
    fi
}

# A namespace `client`, for which this machine is 192.0.2.1.
add_client() {
    ip netns add client
    ip link add uplink up type veth peer eth0 netns client
    ip address add 192.0.2.1/24 dev uplink
    ip -n client address add 192.0.2.2/24 dev eth0
    ip -n client link set eth0 up
}

# The files of an image whose `/busybox httpd -f` serves `hello`.
web_files() {
    mkdir -p web
    cp /bin/busybox web
    echo hello >web/index.html
    tar --directory=web --create .
}

answers() {
    ip netns exec client timeout 20 busybox wget -qO- "http://192.0.2.1:$1/" | grep hello
}

report() {
    if [ $failed != 0 ]; then
        journalctl --unit=netd --unit=netd-shutdown --no-pager --lines=200 | sed 's/^/    /'
    fi
    echo "test result: $passed passed; $failed failed"
    echo end >/dev/ttyS2
    echo o >/proc/sysrq-trigger
}
