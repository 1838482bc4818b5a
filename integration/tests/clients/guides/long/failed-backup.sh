# Backups fail for a missing repository and for an emptied volume, and succeed after the repair.
source "$(dirname "$0")/../data.sh"

start_wiki
enable_backups
mv repository unmounted
refuses 'has no repository' netctl backup now data

follow repair/failed-backup.md
awaiting 'backup status'
refuses '' netctl backup status
mv unmounted repository
awaiting 'backup now'
awaiting 'backup status'
eventually netctl backup status
inside wiki rm /data/index.md
failing 'backup now data'
finish
has_page wiki Welcome
