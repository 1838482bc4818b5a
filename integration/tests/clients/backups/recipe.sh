# The manual's labels for PostgreSQL, with a second database and a second role. The server is that of the host.
source "$(dirname "$0")/prelude.sh"

label() { sed -n "s/^  netd.backup.$1: //p" "$HERE/../../../docs/backups.md"; }
programs=$(dirname "$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
mkdir root
tar -xOf web.tar layer.tar | tar -xC root
rm -rf root/lib root/lib64
ln -s usr/lib usr/lib64 root/
install -d -o 999 -g 999 -m 700 root/data
echo postgres:x:999:999::/data:/bin/sh >>root/etc/passwd
tar -cC root . | netctl image import --change "ENV PATH=$programs:/bin" --change 'ENV PGHOST=127.0.0.1' --change 'USER 999:999' - postgres:1 >&2

# As the usual image does for POSTGRES_DB=shop, the first start creates that database.
create db --mount type=bind,src=/usr,dst=/usr,readonly --mount src=data,dst=/data --health-cmd pg_isready --health-interval 500ms \
    --health-retries 200 --label "netd.backup.command=$(label command)" --label "netd.backup.load=$(label load)" postgres:1 sh -c '
    if [ ! -e /data/PG_VERSION ]; then
        initdb --no-sync --auth trust --wal-segsize 1 -D /data && echo "create database shop" | postgres --single -D /data postgres
    fi
    exec postgres -D /data -c unix_socket_directories= -c fsync=off'
runs db 1
sql() { inside db psql -qAt -d shop -c "$1"; }
eventually sql 'create role reports; create table sales as select 42 as id; grant select on sales to reports'
enable_backups >&2

for options in --dump ''; do
    sql 'drop table sales; drop role reports'
    netctl backup restore data $options >&2
    eventually prints 42 sql 'set role reports; select id from sales'
done
nothing_is_left
