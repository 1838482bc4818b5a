# Daily work with Debian's docker command line 20.10, which speaks version 1.41 of the API.
source "$(dirname "$0")/prelude.sh"
unpacked docker-20
DOCKER=$TOOLS/usr/bin/docker
exec >/dev/null

prints '20.10.* 1.41' docker version --format '{{.Client.Version}} {{.Client.APIVersion}}'
make_cluster
prints '*Swarm: active*Managers: 1*Nodes: 3*' docker info
prints 'web:1 [1-9]*B' docker images --format '{{.Repository}}:{{.Tag}} {{.Size}}'

# Containers
prints piped docker run --rm -i web:1 cat <<<piped
refuses complaint docker run --rm web:1 sh -c 'echo complaint >&2; exit 3'
docker run -d --name one -p 8081:8080 -v files:/files web:1 sh -c 'echo started; exec httpd -f -p 8080 -h /www'
prints 'one Up *8081->8080/tcp*' docker ps -f name=one --format '{{.Names}} {{.Status}} {{.Ports}}'
eventually prints started docker logs one
echo copied >index.html
docker cp index.html one:/www/
eventually prints copied page 8081
prints copied docker exec one cat /www/index.html
prints '*httpd*' docker top one
prints one docker stats --no-stream --format '{{.Name}}' one
docker stop -t 0 one
prints 137 docker wait one
docker commit one web:2
prints copied docker run --rm --pull never web:2 cat /www/index.html
prints '*Images*Containers*Local Volumes*' docker system df
docker rm one
docker rmi web:2
# Before version 1.42, named volumes are pruned, too.
prints '*files*' docker volume prune --force
refuses 'No such container: one' docker logs one

# Services
docker network create --driver overlay back
echo sesame | docker secret create key -
create web --detach=false --replicas 2 --network back --secret key -p 8080:8080 --env V=1 \
    web:1 sh -c 'echo version $V; exec httpd -f -p 8080 -h /www'
prints 'web 2/2 ?:8080->8080/tcp' docker service ls --format '{{.Name}} {{.Replicas}} {{.Ports}}'
prints '*Replicas:?2*PublishedPort = 8080*' docker service inspect --pretty web
prints '*Hostname:*n2*Ready*' docker node inspect --pretty n2
eventually prints 'from an image' page 8080
prints sesame inside web cat /run/secrets/key
update web --env-add V=2
eventually prints completed service web '{{.UpdateStatus.State}}'
eventually prints '*web.2.*| version 2*' docker service logs web
docker service rollback --detach web
eventually prints 1 inside web sh -c 'echo $V'
docker service rm web

# Stacks
docker stack deploy --resolve-image never -c "$HERE/stack.yml" app
eventually prints '1/1 2/2' sorted docker stack services --format '{{.Replicas}}' app
eventually prints 'from an image' page 8090
docker stack rm app
prints '' docker service ls -q
