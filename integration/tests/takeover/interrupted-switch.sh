# After an interrupted return, and after an interrupted move that would end it, the ports are with the cluster that takes updates.
source "$(dirname "$0")/prelude.sh"

start_site site 8089
migrate move site >&2

# A return drains once before it switches the ports.
begin back site --drain 4s
reports 'switching the ports'
eventually prints standby handover site
kill $command
ends_badly interrupted
prints active handover site

begin move site --drain 10m --force
reports 'switching the ports'
kill $command
ends_badly interrupted
prints active handover site
migrate back site --force >&2
prints 'from an image' page 8089
