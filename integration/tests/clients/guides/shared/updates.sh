# docs/applications/updates.md: a good release, a release that crashes and a rollback, without a failed request.
source "$(dirname "$0")/../prelude.sh"

# As the guide demands, the server finishes its open requests.
finish_requests="while netstat -tn | grep -q -e ESTABLISHED -e SYN_RECV; do sleep 0.1; done; exit"
for image in shop:1 shop:2; do
    stand_in $image "CMD [\"sh\", \"-c\", \"trap '$finish_requests' TERM; echo $image >/index.html; httpd -f -h / & wait\"]"
done
stand_in shop:3 'CMD ["sh", "-c", "echo cannot read settings; exit 1"]'
# netctl waits only 3 s for the last output of a task.
follow applications/updates.md '/Last output of/,+1d'
upto TAG=1
eventually prints shop:1 page 8080

touch asking
while [[ -e asking ]]; do
    curl "http://$NODE:8080/" 2>&1 || true
    sleep 0.1
done >answers &
client=$!
trap 'rm -f asking' EXIT

awaiting curl shop:2
failing TAG=3
awaiting 'stack history' '*would restore release 2*'
awaiting curl shop:2
finish

rm asking
wait "$client"
prints '' sed '/^shop:[12]$/d' answers
netctl stack rm shop >/dev/null
