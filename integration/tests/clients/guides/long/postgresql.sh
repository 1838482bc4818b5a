# The host's PostgreSQL keeps its rows through a restore, two new passwords, a drain and the loss of its node.
source "$(dirname "$0")/../data.sh"
need restic

# An image that behaves like the public one, as far as the guide relies on that.
programs=$(dirname "$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
[[ -x $programs/initdb ]] || skip 'PostgreSQL is not installed'
share=/usr/share/postgresql/$(basename "${programs%/bin}")
files=("$programs"/{postgres,initdb,psql,pg_isready} "${programs%/bin}"/lib/{plpgsql,dict_snowball}.so)
mkdir -p root/usr/share/zoneinfo
tar -xOf web.tar layer.tar | tar -xC root
tar -hc "${files[@]}" $(ldd "${files[@]}" | grep -o '/[^ ]* (' | tr -d '(' | sort -u) "$share"/[!em]* \
    "$share"/extension/plpgsql* 2>/dev/null | tar -xC root
install -d -o 999 -g 999 -m 700 root/var/lib/postgresql/data root/var/run/postgresql
install -d -m 1777 root/tmp
echo postgres:x:999:999::/:/bin/sh >>root/etc/passwd
cat >root/start <<'END'
export PGDATA=/var/lib/postgresql/data
if [ ! -e $PGDATA/PG_VERSION ]; then
    initdb --no-sync --wal-segsize 1 --auth trust --pwfile "$POSTGRES_PASSWORD_FILE" || exit
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
exec postgres -c 'listen_addresses=*' -c fsync=off
END
tar -cf root.tar -C root .

# image NAME INSTRUCTION...
image() {
    netctl image import --change "ENV PATH=$programs:/bin" --change 'USER 999:999' --change "$2" --change "$3" - "$1" <root.tar
}
image postgres:17 'STOPSIGNAL SIGINT' 'CMD ["sh", "/start"]' >&2
image shop:1 'STOPSIGNAL SIGKILL' 'CMD ["sleep", "1d"]' >&2

# sql STATEMENT: as the application.
sql() { inside shop_app sh -c 'PGPASSWORD=$(cat /run/secrets/app_password) psql -qAtc "$0"' "$1"; }
has_row() { eventually prints 42 sql 'select id from sales'; }

enable_backups
availability pause n1 n3
# A scheduled backup would change what the restores bring back.
follow applications/postgresql.md 's|"\*/15 \* \* \* \*"|"0 0 29 2 *"|'
awaiting 'volume ls'
availability active n1
availability pause n2
before 'backup now'
availability active n2
eventually sql 'create table sales as select 42 as id'
upto 'backup now'
sql 'drop table sales'
awaiting pg_database
has_row

database=$(running shop_db '{{.ID}}')
upto 'alter role shop password'
refuses 'password authentication failed' sql 'select 1'
upto 'stack deploy'
has_row
upto 'create role shop_next'
has_row
upto 'password null'
has_row
prints 'shop_next|shop' sql 'select session_user, current_user'
prints "$database" running shop_db '{{.ID}}'

availability pause n1
availability active n3
awaiting 'volume ls'
upto 'availability active'
prints n3 running shop_db '{{.Node}}'
has_row
netctl backup now shop_data >&2
lose n3
awaiting 'volume ls'
finish
has_row
