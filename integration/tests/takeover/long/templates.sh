# A copy is outdated if only the original is a template. A service that has been lost in both clusters may come again.
source "$(dirname "$0")/../prelude.sh"

for kind in config secret; do
    echo '{{.Service.Name}}' | swarm $kind create --template-driver golang named - >/dev/null
    echo '{{.Service.Name}}' | docker $kind create named - >/dev/null
    start again --replicas 0 "--$kind" named web:1
    refuses "$kind named has other data" migrate move again
    docker $kind rm named >/dev/null
    migrate move again >&2
    [[ $kind == secret ]] || {
        swarm service rm again
        prints '*again has been removed only from the swarm*' migrate status
        docker service rm again
    } >/dev/null
done
migrate back again >&2
