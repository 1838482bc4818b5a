#!/bin/sh
# Imports the two images of examples/shop, made of this machine's PostgreSQL, Perl, nginx and busybox. They behave like the public
# ones as far as the example relies on that. Runs in the example's directory, with netctl as the first argument.
set -e
. ./.env
place=$(mktemp -d)
trap 'rm -r "$place"' EXIT

# root NAME PROGRAM...: a root directory with busybox, and the programs with their libraries.
root() {
    root=$place/$1
    shift
    mkdir -p "$root/bin" "$root/etc" "$root/var/log/nginx" "$root/var/lib/nginx"
    install -d -m 1777 "$root/tmp"
    cp "$(command -v busybox)" "$root/bin/busybox"
    for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "$root/bin/$applet"; done
    tar -hc "$@" $(ldd "$@" | grep -o '/[^ ]* (' | tr -d '(' | sort -u) 2>/dev/null | tar -xC "$root"
    printf '%s\n' root:x:0:0::/:/bin/sh postgres:x:999:999::/:/bin/sh nginx:x:101:101::/:/bin/sh >"$root/etc/passwd"
    printf '%s\n' root:x:0: postgres:x:999: nginx:x:101: >"$root/etc/group"
}

bin=$(dirname "$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
share=/usr/share/postgresql/$(basename "${bin%/bin}")
root postgres "$bin/postgres" "$bin/initdb" "$bin/psql" "$bin/pg_isready" "${bin%/bin}/lib/plpgsql.so" "${bin%/bin}/lib/dict_snowball.so" /usr/bin/perl
tar -hc "$share"/[!em]* "$share"/extension/plpgsql* /usr/lib/*/perl-base 2>/dev/null | tar -xC "$root"
mkdir -p "$root/usr/share/zoneinfo"
install -d -o 999 -g 999 -m 700 "$root/var/lib/postgresql/data"
cat >"$root/start" <<'END'
export PGDATA=/var/lib/postgresql/data
if [ ! -e $PGDATA/PG_VERSION ]; then
    initdb --no-sync --wal-segsize 1 --auth scram-sha-256 --pwfile "$POSTGRES_PASSWORD_FILE" || exit
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
exec postgres -c 'listen_addresses=*' -c unix_socket_directories=
END
tar -cC "$root" . | "$1" image import --change "ENV PATH=$bin:/usr/bin:/bin" --change 'USER 999:999' \
    --change 'STOPSIGNAL SIGINT' --change 'CMD ["sh", "/start"]' - "$POSTGRES_IMAGE"

root nginx /usr/sbin/nginx
mkdir -p "$root/etc/nginx/conf.d"
echo 'user nginx; pid /tmp/pid; error_log stderr; events {} http { access_log off; include conf.d/*.conf; }' >"$root/etc/nginx/nginx.conf"
tar -cC "$root" . | "$1" image import --change 'CMD ["/usr/sbin/nginx", "-g", "daemon off;"]' - "$NGINX_IMAGE"
