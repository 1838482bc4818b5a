# Starts a receiver of alerts beside the client, until the script ends. A request to $HOOKS/NAME becomes a line of NAME.requests.
need python3
HOOKS=http://$(outside_address):8099/swordfish
nsenter --net="/run/netns/$LAB-client" python3 "$HERE/problems/receiver.py" "$(outside_address)" &>receiver.out &
trap "kill $!" EXIT
eventually outside curl --silent --noproxy '*' "$HOOKS/ready"
