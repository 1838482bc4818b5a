# An image that has been pulled by hand keeps its name if netd cannot pull it. The swarm has only the earlier registry login.
source "$(dirname "$0")/../prelude.sh"

login() {
    mkdir -p docker
    echo "{\"auths\": {\"127.0.0.1:5000\": {\"auth\": \"$(printf "$1" | base64)\"}}}" >docker/config.json
}
login old:secret
start pulled --replicas 0 --with-registry-auth 127.0.0.1:5000/pulled:1
migrate move pulled >&2
docker image inspect 127.0.0.1:5000/pulled:1 >/dev/null

login new:secret
update pulled --no-resolve-image --with-registry-auth
refuses 'registry login from before the move' migrate back pulled
