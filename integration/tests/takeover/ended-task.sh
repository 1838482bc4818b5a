# A task of netd that ends during the drain undoes the move.
source "$(dirname "$0")/prelude.sh"

start_site site 8089
begin move site --drain 4s
reports 'switching the ports'
eventually prints active handover site
kill -STOP $command
task=$(running site '{{.ID}}')
docker kill "$(docker ps -q -f name=site)" >/dev/null
eventually prints "!($task)" running site '{{.ID}}'
kill -CONT $command
ends_badly 'undoing the move*the swarm runs these services again'
prints 'from an image' page 8089
