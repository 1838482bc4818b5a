# A volume goes back to an earlier backup.
source "$(dirname "$0")/../data.sh"

start_wiki
enable_backups
time=$(date --utc +%FT%T.%NZ)
write_page wiki Spam
netctl backup now data >&2

follow data/restore-volume.md "s/2027-01-05T12:00:00Z/$time/"
awaiting 'netctl exec'
upto 'volume rm'
prints Welcome cat index.md
finish
