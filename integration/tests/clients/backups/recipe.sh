# The manual's recipes for PostgreSQL, MariaDB and Redis, each with a second database. The servers are those of the host.
source "$(dirname "$0")/prelude.sh"
need mariadbd mariadb-dump redis-server

# manual HEADING KEY: a value in the recipe.
manual() { sed -n "/^### $1\$/,/^#/ s/^ *$2: //p" "$HERE/../../../docs/data/backups.md"; }

# server NAME HEADING COMMAND
server() {
    create "$1" --mount type=bind,src=/usr,dst=/usr,readonly --mount "src=$1,dst=/data" --secret db-password \
        --health-cmd "$(manual "$2" test)" --health-interval 500ms --health-retries 200 \
        --label "netd.backup.command=$(manual "$2" netd.backup.command)" --label "netd.backup.load=$(manual "$2" netd.backup.load)" \
        servers:1 sh -c "$3"
}

programs=$(dirname "$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
mkdir root
tar -xOf web.tar layer.tar | tar -xC root
rm -rf root/lib root/lib64
ln -s usr/lib usr/lib64 root/
install -d -o 999 -g 999 -m 700 root/data
install -d -m 1777 root/tmp
echo postgres:x:999:999::/data:/bin/sh >>root/etc/passwd
printf '[client-server]\nsocket=/tmp/mariadb.sock\n' >root/etc/my.cnf
tar -cC root . | netctl image import --change "ENV PATH=$programs:/bin:/usr/bin:/usr/sbin" --change 'ENV PGHOST=127.0.0.1' \
    --change 'USER 999:999' --change 'WORKDIR /data' - servers:1 >&2
printf 'two words' | netctl secret create db-password - >/dev/null

# As the usual images do, the first start creates the database `shop`, and sets the password.
server postgres PostgreSQL '
    if [ ! -e PG_VERSION ]; then
        initdb --no-sync --auth trust --wal-segsize 1 -D /data && echo "create database shop" | postgres --single -D /data postgres
    fi
    exec postgres -D /data -c unix_socket_directories= -c fsync=off'
server mariadb MariaDB '
    options="--datadir=/data --innodb-log-file-size=4M --innodb-buffer-pool-size=16M --skip-name-resolve"
    if [ ! -e mysql ]; then
        printf "%s;\n" "create database shop" "alter user root@localhost identified by \"two words\"" >/tmp/first.sql
        mariadb-install-db $options --auth-root-authentication-method=normal --skip-test-db
        options="$options --init-file=/tmp/first.sql"
    fi
    exec mariadbd $options'
server redis Redis "exec $(manual Redis command)"

postgres() { inside postgres psql -qAt -d shop -c "$1"; }
mariadb() { inside mariadb mariadb -N -uroot '-ptwo words' shop -e "$1"; }
redis() { inside redis redis-cli -e -n 2 "$@"; }
eventually postgres 'create role reports; create table sales as select 42 as id; grant select on sales to reports'
eventually mariadb 'create user reports identified by "x"; create table sales as select 42 as id; grant select on sales to reports'
eventually redis set sales 42
enable_backups >&2

for options in --dump ''; do
    postgres 'drop table sales; drop role reports'
    mariadb 'drop table sales; drop user reports'
    redis flushall
    netctl backup restore postgres mariadb redis $options >&2
    eventually prints 42 postgres 'set role reports; select id from sales'
    eventually prints 42 inside mariadb mariadb -N -ureports -px shop -e 'select id from sales'
    eventually prints 42 redis get sales
    # The loaded keys are in the files, too.
    eventually prints '*aof_rewrite_in_progress:0*' redis info persistence
    update redis --force
    eventually prints 42 redis get sales
done
nothing_is_left
