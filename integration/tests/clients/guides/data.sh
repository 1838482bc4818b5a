# What the guides about data share. A directory stands in for the guides' bucket.
source "$(dirname "${BASH_SOURCE[0]}")/prelude.sh"
# restic needs a second of CPU time for each key, and one command may create several repositories.
PATIENCE=$((3 * PATIENCE))

# Substitutions for `follow`.
NO_BUCKET=("s|s3:https://s3.example.com/backups|$PWD/repository|" 's/--credentials-[a-z]* [a-z0-9.-]*//')

enable_backups() {
    need restic
    echo sesame >password.txt
    netctl secret create backup-password password.txt >/dev/null
    netctl backup enable --repository "$PWD/repository" --password-secret backup-password --schedule manual >&2
}

# Sets SRV to a directory that can be tied. Those below /run, such as the lab's, cannot.
make_srv() {
    SRV=$(mktemp --directory --tmpdir=/var/tmp)
    trap 'rm -rf "$SRV"' EXIT
}

# availability STATE NODE...: the guides name the node that gets a task.
availability() {
    local node
    for node in "${@:2}"; do netctl node update --availability "$1" "$node" >/dev/null; done
}

# start_wiki [OPTION]...: the service `wiki` on n2, with a page in the volume `data`.
start_wiki() {
    availability pause n1 n3
    create wiki --mount src=data,dst=/data "$@" web:1
    runs wiki 1
    availability active n1 n3
    write_page wiki Welcome
}

# write_page SERVICE TEXT
write_page() {
    inside "$1" sh -c "echo $2 >/data/index.md"
}

# has_page SERVICE TEXT
has_page() {
    eventually prints "$2" inside "$1" cat /data/index.md
}

# lose NODE: cuts the node off, and waits until it is down.
lose() {
    "$PROGRAMS/netd-lab" fault --name "$LAB" --from "$1" down >/dev/null
    eventually prints down netctl node inspect "$1" --format '{{.State}}'
}
