# What the scripts about backups share: a repository in a directory, and a service with two volumes.
source "$(dirname "${BASH_SOURCE[0]}")/../prelude.sh"
need restic
# restic needs a second of CPU time for each key, and one command may create several repositories.
PATIENCE=$((3 * PATIENCE))

export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=sesame RESTIC_CACHE_DIR=$PWD/cache
echo sesame | netctl secret create password - >/dev/null

# enable_backups [OPTION]...
enable_backups() {
    netctl backup enable --repository "$RESTIC_REPOSITORY" --password-secret password --schedule manual \
        --keep-last 2 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 "$@"
}

# stored PATH ARGUMENT...: plain restic with the operator's password, on one repository.
stored() {
    restic --quiet --repo "$RESTIC_REPOSITORY/$1" "${@:2}"
}

start_db() {
    create db --constraint node.hostname==n2 --mount src=data,dst=/data --mount src=wal,dst=/wal web:1
    runs db 1
}

write() {
    inside db sh -c "echo $1 | tee /data/row >/wal/row"
}

has() {
    eventually prints "$1 $1" sorted inside db cat /data/row /wal/row
}

# waiting_restore LOG PROGRESS VOLUME...
waiting_restore() {
    "$PROGRAMS/netctl" --socket n1.sock backup restore "${@:3}" &>"$1" &
    eventually grep -q "$2" "$1"
}

# Ends the backups. No log may have the password, and no checkpoint may stay.
nothing_is_left() {
    refuses '' grep -l sesame ./*.log
    netctl backup disable >&2
    eventually prints '' find n?/volumes -path '*/.checkpoints/*'
}
