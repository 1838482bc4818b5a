# A volume keeps its files through a move, an export and an import.
source "$(dirname "$0")/../data.sh"

stand_in wiki:1
availability pause n1 n3
follow data/volumes.md
upto 'stack deploy'
availability active n1 n3
write_page wiki_app Welcome
awaiting 'volume ls'
awaiting 'volume ls'
prints n3 running wiki_app '{{.Node}}'
failing 'service scale'
upto 'volume export'
write_page wiki_app Spam
upto 'volume import'
has_page wiki_app Welcome
upto 'stack rm'
awaiting 'volume rm'
finish
