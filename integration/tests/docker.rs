//! Docker's own command line as a client of netd.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, clients, command, image, wait};

/// Socket of the first node for the whole cluster.
const CLUSTER: &str = "cluster.sock";

/// A lab of nodes without a cluster, of which the first has an image.
pub(crate) fn nodes(prefix: &str, count: u8) -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name(prefix), count)
    })?;
    image::write("web:1", &lab.file("web.tar"))?;
    Ok(lab)
}

/// What a shell script prints that uses docker with a node; `docker2` and `docker3` ask others, and `all` the whole cluster.
pub(crate) fn run(lab: &Lab, script: &str) -> Result<String> {
    let mut prelude = format!(
        "cd {}\nexport DOCKER_CONFIG=$PWD/docker\n",
        lab.file("").display()
    );
    for (number, node) in lab.nodes().iter().enumerate() {
        let socket = lab.socket(node);
        let name = if number == 0 {
            String::new()
        } else {
            (number + 1).to_string()
        };
        let place = format!("unix://{}", socket.display());
        prelude += &format!("docker{name}() {{ DOCKER_HOST={place} command docker \"$@\"; }}\n");
    }
    let place = lab.file(CLUSTER);
    let place = format!("unix://{}", place.display());
    prelude += &format!("all() {{ DOCKER_HOST={place} command docker \"$@\"; }}\n");
    command::run("sh", &["-c", &(prelude + script)])
}

#[test]
fn containers_work_as_with_docker() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("engine", 1)?;
    let script = r#"
        docker load -q -i web.tar
        echo in | docker run --rm -i web:1 sh -c 'cat; echo error >&2; exit 3' 2>/dev/null; echo $?
        docker run --rm web:1 no-such-program >/dev/null 2>&1; echo $?
        docker run -d --name box -p 127.0.0.1:8090:8080 -v data:/data -l a=1 -e A=2 --restart unless-stopped web:1 >/dev/null
        docker exec -e B=3 box sh -c 'echo $A $B; exit 4'; echo $?
        docker exec -i box sh -c 'cat > /data/x' <web.tar; docker exec box cat /data/x | cmp - web.tar && echo same
        docker ps --filter label=a=1 --format '{{.Names}} {{.Image}} {{.Ports}} {{.State}}'
        docker inspect --format '{{.State.Running}} {{.Config.Labels.a}} {{.HostConfig.RestartPolicy.Name}} {{json .Config.Cmd}}' box
        docker port box; docker top box | tail -1 | grep -o httpd
        docker cp web.tar box:/copy; docker cp box:/copy - | tar -t
        docker stats --no-stream --format '{{.Name}} {{.PIDs}}' box
        docker pause box; docker ps --format '{{.State}}'; docker unpause box
        docker rename box other; docker update --restart no other >/dev/null; docker inspect --format '{{.Name}} {{.HostConfig.RestartPolicy.Name}}' other
        docker stop -t 0 other; docker start other; docker kill other; docker wait other
        docker run --name talker web:1 sh -c 'echo one; echo two >&2' >/dev/null 2>&1; docker logs talker 2>/dev/null; docker logs -n 1 talker 2>&1
        docker network create net >/dev/null; docker run -d --name server --network net --network-alias www web:1 >/dev/null
        docker run --rm --network net web:1 wget -q -O- http://www:8080/
        docker ps -q -f network=ne; docker network rm net 2>&1 | grep -o 'has active endpoints'
        docker volume ls -q; docker tag web:1 copy:2; docker images --format '{{.Repository}}:{{.Tag}}' copy
        docker rmi copy:2 >/dev/null; docker save web:1 | tar -t | grep -c manifest.json
        docker events --since 1h --until $(($(date +%s) + 1)) --filter container=server --format '{{.Action}}'
        docker rm -f other talker server >/dev/null; docker network rm net; docker ps -aq | wc -l
        docker inspect missing 2>&1 | grep -o 'No such object: missing'
        docker run --pull never none:1 2>&1 | grep -o 'No such image: none:1'
        docker run -d --name old -v data:/data web:1 sh -c 'echo new > /new; rm -r /www; sleep 1000' >/dev/null
        until docker exec old test -f /new && ! docker exec old test -d /www; do sleep 0.1; done
        docker diff old; docker export old | tar -t | grep -c '^new$'; docker commit -c 'CMD ["cat", "/new"]' old new:1 | grep -c sha256
        docker run --rm new:1; docker update --memory 50m --pids-limit 20 old; docker inspect -f '{{.HostConfig.Memory}}' old
        docker network create --subnet 172.27.0.0/24 net >/dev/null; docker network connect --ip 172.27.0.9 --alias www net old
        docker run --rm --network net web:1 ping -c 1 -W 5 www | grep -c '^64 bytes from 172.27.0.9'; docker network disconnect net old
        docker run --rm --network container:old --volumes-from old web:1 sh -c 'ls -d /data; ip -4 address | grep -c 172.27'
        docker rmi web:1 2>&1 | grep -o 'must force'; docker stop -t 0 old; mkdir files; docker cp old:/data/. files; ls files
        docker rm -f old >/dev/null; docker network rm net; docker volume rm data
        tar -C /bin -c busybox | docker import -c 'CMD ["/busybox", "echo", "imported"]' - tiny:1 | grep -c sha256; docker run --rm tiny:1
        "#;
    let output = run(&lab, script)?;
    let expected = "Loaded image: web:1\nin\n3\n127\n2 3\n4\nsame\nbox web:1 127.0.0.1:8090->8080/tcp running\n\
        true 1 unless-stopped [\"httpd\",\"-f\",\"-p\",\"8080\",\"-h\",\"/www\"]\n8080/tcp -> 127.0.0.1:8090\nhttpd\ncopy\nbox 1\n\
        box\npaused\nbox\n/other no\nother\nother\nother\n137\none\ntwo\nfrom an image\nhas active endpoints\ndata\ncopy:2\n1\n\
        create\nstart\nnet\n0\nNo such object: missing\n\
        No such image: none:1\nA /new\nD /www\n1\n1\nnew\nold\n52428800\n1\n/data\n0\nmust force\nold\nx\nnet\ndata\n1\nimported\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn events_tell_how_containers_end() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("ends", 1)?;
    let script = r#"
        docker load -q -i web.tar >/dev/null; docker swarm init >/dev/null
        events() {
            docker events --since 1h --until $(($(date +%s) + 1)) --filter "$1" \
                --format '{{.Action}}{{index .Actor.Attributes "signal"}}{{index .Actor.Attributes "exitCode"}}' | grep -v ^exec_ | xargs
        }
        docker run -d --name box --stop-signal USR1 web:1 sleep 1000 >/dev/null
        docker exec -u missing box true 2>&1 | grep -o 'unable to find user missing'; docker exec -u missing box true 2>/dev/null; echo $?
        { docker kill -s HUP box; docker restart -t 0 box; docker stop -t 0 box; docker start box; docker kill box; docker start box; docker rm -f box; } >/dev/null
        events container=box
        docker run -d --name slow web:1 sleep 1000 >/dev/null; docker stop -t 900 slow >/dev/null &
        for i in $(seq 60); do events container=slow | grep -q kill && break; done
        docker kill slow >/dev/null; wait; events container=slow
        docker run --name greedy -m 20m web:1 tail /dev/zero; events container=greedy
        docker service create -d --name job --restart-condition none --limit-memory 20m web:1 \
            sh -c 'until test -e /go; do sleep 0.1; done; exec tail /dev/zero' >/dev/null
        reach() { for i in $(seq 300); do docker service ps --format '{{.CurrentState}}' job | grep -q $1 && break; sleep 0.2; done; }
        reach Running; docker exec -d $(docker ps -q -f name=job) touch /go; reach Failed
        events label=com.docker.swarm.service.name=job
        "#;
    let output = run(&lab, script)?;
    let expected = "unable to find user missing\n126\n\
        create start kill1 kill10 kill9 die137 stop start restart kill10 kill9 die137 stop start kill9 die137 start kill9 die137 destroy\n\
        create start kill15 kill9 die137 stop\ncreate attach start oom die137\ncreate start oom die137\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn a_project_works_as_with_compose() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let Some(compose) = clients::from_conda("docker-compose") else {
        integration::report_skip(
            "needs Docker Compose, which setup takes from conda-forge by micromamba",
        );
        return Ok(());
    };
    let lab = nodes("compose", 1)?;
    let project = r#"
services:
  web:
    image: web:1
    command: ["sh", "-c", "echo begin; exec httpd -f -p 8080 -h /www"]
    ports: ["127.0.0.1:8091:8080"]
    volumes: ["data:/data", "./:/here:ro"]
    environment: {A: "1"}
    secrets: [key]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: web:1
    networks: {default: {}, back: {ipv4_address: 172.27.1.9}}
    healthcheck: {test: ["CMD", "true"], interval: 1s}
    stop_grace_period: 0s
networks: {back: {ipam: {config: [{subnet: 172.27.1.0/24}]}}}
volumes: {data: {}}
secrets: {key: {file: ./key}}
"#;
    std::fs::write(lab.file("compose.yaml"), project)?;
    std::fs::write(lab.file("key"), "secret")?;
    let once = r#"services: {one: {image: "web:1", command: [echo, one]}, two: {image: "web:1", command: [echo, two]}}"#;
    std::fs::write(lab.file("once.yaml"), once)?;
    let script = r#"
        docker load -q -i web.tar; export DOCKER_HOST=unix://$SOCKET
        compose() { "$COMPOSE" --ansi never --progress quiet -p shop "$@"; }
        compose up -d; compose ps --format '{{.Service}} {{.State}}' | sort
        compose exec -T web wget -q -O- http://db:8080/; compose exec -T web sh -c 'cat /run/secrets/key; ls /here/key'
        compose exec -T db ip -4 address | grep -o 172.27.1.9; compose logs --no-log-prefix web
        before=$(docker ps -q --no-trunc | sort); compose up -d; [ "$(docker ps -q --no-trunc | sort)" = "$before" ] && echo unchanged
        sed -i 's/A: "1"/A: "2"/' compose.yaml; compose up -d; compose exec -T web sh -c 'echo $A'
        compose up -d --scale db=2 db 2>&1 | grep -c 'already in use'; compose run --rm -T --no-deps web echo run; compose port web 8080
        compose down -v; docker ps -aq | wc -l; docker volume ls -q | wc -l
        timeout 20 "$COMPOSE" --ansi never --progress quiet -p once -f once.yaml up --no-color 2>&1 | grep -o '| .*' | sort; "$COMPOSE" --progress quiet -p once -f once.yaml down
        "#;
    let set = format!(
        "COMPOSE={}\nSOCKET={}\n",
        compose.display(),
        lab.socket("n1").display()
    );
    let output = run(&lab, &(set + script))?;
    let expected = "Loaded image: web:1\ndb running\nweb running\nfrom an image\nsecret/here/key\n172.27.1.9\nbegin\nunchanged\n2\n\
        1\nrun\n127.0.0.1:8091\n0\n0\n| one\n| two\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn a_cluster_works_as_with_docker() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("swarm", 3)?;
    let script = r#"
        docker node ls 2>&1 | grep -o 'This node is not a swarm manager. Use "docker swarm init"'
        docker load -q -i web.tar; docker swarm init >/dev/null
        address=$(docker info --format '{{(index .Swarm.RemoteManagers 0).Addr}}')
        for node in docker2 docker3; do $node swarm join --token $(docker swarm join-token -q worker) $address; done
        docker2 node ls 2>&1 | grep -o "Worker nodes can't be used to view or modify cluster state"
        docker node ls --format '{{.Hostname}} {{.Status}} {{.Availability}} {{.ManagerStatus}}' | sort
        docker network create -d overlay --attachable app >/dev/null; echo secret | docker secret create key - >/dev/null
        docker service create -q --name web --replicas 3 --network app --publish 8080:8080 --secret key --mount source=data,target=/data \
            --stop-grace-period 0s --update-delay 100ms --update-monitor 100ms --rollback-monitor 100ms web:1 >/dev/null
        docker service ls --format '{{.Name}} {{.Mode}} {{.Replicas}} {{.Ports}}'
        docker service inspect --format '{{len .Endpoint.VirtualIPs}} {{(index .Endpoint.Ports 0).PublishedPort}}' web
        docker exec $(docker ps -q -f name=web) cat /run/secrets/key
        id=$(docker network inspect -f '{{.Id}}' app); docker2 network inspect -f '{{.Name}}' $id
        docker2 inspect -f '{{.NetworkSettings.Networks.app.NetworkID}}' $(docker2 ps -q -f network=$id) | grep -cx $id
        docker run --rm --network app web:1 wget -q -O- http://web:8080/
        docker service update -q --env-add A=1 --update-parallelism 2 web
        # The client may return before the end of the update, which would outdate the version that it sends next.
        until [ "$(docker service inspect --format '{{.UpdateStatus.State}}' web)" = completed ]; do sleep 0.1; done
        docker service rollback -q web
        until [ "$(docker service inspect --format '{{.UpdateStatus.State}}' web)" != rollback_started ]; do sleep 0.1; done
        docker service inspect --format '{{.UpdateStatus.State}} {{len .Spec.TaskTemplate.ContainerSpec.Env}}' web
        docker service scale -d web=4; docker node update --availability drain n2
        until [ "$(docker node ps -f desired-state=running -q n2 | wc -l)" = 0 ]; do sleep 0.1; done
        docker node promote n3 >/dev/null; until docker3 node ls >/dev/null 2>&1; do sleep 0.1; done
        docker3 service ps -f desired-state=running -q web | wc -l; docker node demote n3
        docker service create -q --name web web:1 2>&1 | grep -o 'service web already exists'
        docker network rm app 2>&1 | grep -o 'is in use by'
        docker service rm web
        docker stack deploy -c stack.yml s >/dev/null 2>&1
        until docker service logs s_talk 2>/dev/null | grep -q talk; do sleep 0.1; done
        docker service logs s_talk 2>&1 | grep -c 's_talk.1.*@n[13]' | grep -v '^0'; docker stack services --format '{{.Name}}' s
        docker stack deploy -c stack.yml s 2>&1 | grep -c Updating; docker stack rm s 2>&1 | grep -c Removing
        docker events --since 1h --until $(($(date +%s) + 1)) --filter type=service --filter event=remove --format '{{.Actor.Attributes.name}}' | sort
        docker secret rm key; docker2 swarm leave; docker swarm leave 2>&1 | grep -o 'use `--force`' || true
        "#;
    let stack = r#"
version: "3.8"
services:
  talk:
    image: web:1
    command: ["sh", "-c", "echo talk; sleep 1000"]
    networks: [back]
    configs: [{source: settings, target: /settings}]
    deploy: {resources: {limits: {cpus: "0.5", memory: 50M}}, placement: {constraints: ["node.hostname!=n2"]}}
    stop_grace_period: 0s
networks: {back: {}}
configs: {settings: {file: ./stack.yml}}
"#;
    std::fs::write(lab.file("stack.yml"), stack)?;
    let output = run(&lab, script)?;
    let expected = "This node is not a swarm manager. Use \"docker swarm init\"\nLoaded image: web:1\n\
        This node joined a swarm as a worker.\nThis node joined a swarm as a worker.\n\
        Worker nodes can't be used to view or modify cluster state\nn1 Ready Active Leader\nn2 Ready Active \nn3 Ready Active \n\
        web replicated 3/3 *:8080->8080/tcp\n2 8080\nsecret\napp\n1\nfrom an image\nweb\nweb\nrollback_completed 0\nweb scaled to 4\nn2\n4\n\
        Manager n3 demoted in the swarm.\nservice web already exists\nis in use by\nweb\n1\ns_talk\n1\n3\ns_talk\nweb\nkey\n\
        Node left the swarm.\nuse `--force`\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn containers_of_services_are_containers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("tasks", 1)?;
    let script = r#"
        docker swarm init >/dev/null; docker load -q -i web.tar
        docker service create -q --mode replicated-job --replicas 2 --name job web:1 echo done >/dev/null
        docker service create --mode global-job --name all web:1 echo done | tail -1; docker service update --force job | tail -1
        docker service ls --format '{{.Name}} {{.Replicas}}'; docker service rm job all >/dev/null
        docker service create -q --network host --name host web:1 httpd -f -p 9111 -h /www >/dev/null
        docker service inspect -f '{{(index .Spec.TaskTemplate.Networks 0).Target}}' host
        docker exec "$(docker ps -q)" wget -qO- http://127.0.0.1:9111/; cat /etc/hosts >hosts
        docker exec "$(docker ps -q)" cat /etc/hosts | cmp - hosts && test "$(docker exec "$(docker ps -q)" hostname)" = "$(uname -n)" && echo same
        docker service rm host
        docker service create -q -p 80:80 --network host web:1 2>&1 | grep -o 'publishes no ports'
        docker service create -q --name web --restart-delay 100ms web:1 >/dev/null; box=$(docker ps -q --filter name=web)
        test "$(docker exec "$box" hostname)" = "$box" || echo other hostname
        docker pause "$box" >/dev/null; docker ps -f name=web --format '{{.State}}'; docker unpause "$box" >/dev/null
        echo text >file; docker cp -q file "$box":/file; docker cp "$box":/file - | tar -xO
        docker rename "$box" other 2>&1 | grep -o 'belongs to a service'; docker rm "$box" 2>&1 | grep -o 'container is running'
        (docker wait "$box" >code) & sleep $((3 * ${NETD_TEST_SLOWNESS:-1})); docker rm -f "$box" | cmp -s - /dev/null || echo removed; wait; cat code
        for _ in $(seq 100); do test "$(docker ps -q | wc -l)" = 1 && break; sleep 0.1; done; docker ps -q | grep -c "$box" || true
        docker run -d --name sick --health-cmd 'echo no; exit 3' --health-interval 100ms --health-retries 1 web:1 >/dev/null
        for _ in $(seq 100); do docker ps | grep -q unhealthy && break; sleep 0.1; done
        docker inspect -f '{{.State.Health.Status}} {{with index .State.Health.Log 0}}{{.ExitCode}} {{.Output}}{{end}}' sick
        docker stop -t 0 sick; docker volume create v; docker volume rm v
        docker events --since 1h --until $(($(date +%s) + 1)) --filter type=volume --format '{{.Action}}' | xargs
        "#;
    let output = run(&lab, script)?;
    let expected = "Loaded image: web:1\njob complete\njob complete\nall 0/0 (1/1 completed)\njob 0/2 (2/2 completed)\nhost\n\
        from an image\nsame\nhost\npublishes no ports\npaused\ntext\nbelongs to a service\ncontainer is running\nremoved\n137\n0\n\
        unhealthy 3 no\n\nsick\nv\nv\ncreate destroy\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn an_added_host_port_that_is_taken_on_one_node_holds_up_nothing_else() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("clash", 2)?;
    // The task of `late` on n1 outlasts the test, since it ignores SIGTERM.
    let script = r#"
        set -e
        docker swarm init >&2; address=$(docker info --format '{{(index .Swarm.RemoteManagers 0).Addr}}')
        docker2 swarm join --token $(docker swarm join-token -q worker) $address >&2; docker load -q -i web.tar >&2
        port=mode=host,published=8080,target=8080; n1=--constraint=node.hostname==n1
        docker service create -q --name holder $n1 --publish $port web:1 sh -c 'echo holder >/www/index.html; httpd -f -p 8080 -h /www' >&2
        docker service create -q --name late --mode global --stop-grace-period 1h web:1 >&2
        docker service update -d --publish-add $port late >&2
        docker service create -d --name next $n1 --publish mode=host,published=8081,target=8080 web:1 >&2
        docker node inspect --format '{{.Status.Addr}}' n1
        "#;
    let output = run(&lab, script)?;
    let n1 = output.trim();
    let client = lab.namespace("client");
    for (port, page) in [(8081, "from an image\n"), (8080, "holder\n")] {
        let url = format!("http://{n1}:{port}/");
        let get = || command::run_inside(&client, "curl", &["-sSfm2", &url]);
        let is_answered = || get().is_ok_and(|it| it == page);
        wait::until(Duration::from_secs(20), &url, is_answered)?;
    }
    lab.down()
}

#[test]
fn the_cluster_is_one_host() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("whole"), 3)
    };
    let socket = format!(
        "--docker-cluster-socket=/run/netd-lab/{}/{CLUSTER}",
        spec.name
    );
    spec.node_args.insert("n1".to_owned(), vec![socket]);
    let mut lab = Lab::started(spec)?;
    image::write("web:1", &lab.file("web.tar"))?;
    let script = r#"
        docker load -q -i web.tar; docker node update --label-add storage=ssd n3 >/dev/null
        where() { all ps -a --filter name="$1" --format '{{.Names}} {{.Label "netd.node"}}' | sort; }
        all run -d --name fast -e constraint:storage==ssd -e A=1 web:1 >/dev/null; where fast
        all inspect -f '{{json .Config.Env}}' fast; docker3 exec fast sh -c 'echo $A'; all exec fast hostname | wc -c
        all run --rm -e affinity:container==fast web:1 sh -c 'echo out; echo error >&2; exit 3' 2>&1; echo $?
        echo in | all run --rm -i -e constraint:node==n2 web:1 cat
        for name in a b c; do all run -d --name "$name" web:1 >/dev/null; done; all ps -q | wc -l
        all ps --format '{{.Label "netd.node"}}' | sort -u | xargs
        all run -d --name fast web:1 2>&1 | grep -o 'already in use'; all rename a b 2>&1 | grep -o 'already in use'
        all ps --filter since=a --filter before=c --format '{{.Names}}'
        all network create -d overlay --attachable app >/dev/null; all create --name late -e constraint:node==n2 web:1 >/dev/null
        all network connect app late; docker2 inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' late; all rm late
        all run -e constraint:storage==tape web:1 2>&1 | grep -o 'Unable to find a node.*storage==tape'
        echo text > file; all cp file fast:/file; all cp fast:/file - | tar -xO; all logs fast; all port fast
        all events --since 1h --until $(($(date +%s) + 1)) --filter container=fast --filter event=start --format '{{.Actor.Attributes.name}}'
        all info --format '{{.ContainersRunning}} {{len .DriverStatus}}'; all service ls -q | wc -l
        all stop -t 0 fast; where fast; all rm -f fast a b c; all ps -aq | wc -l
        env DOCKER_HOST=unix://$PWD/cluster.sock docker events --filter event=start --format '{{.Actor.Attributes.name}}' >events 2>&1 & echo $! >events.pid
        "#;
    let output = run(&lab, script)?;
    let expected = "Loaded image: web:1\nfast n3\n[\"A=1\"]\n1\n13\nout\nerror\n3\nin\n4\nn1 n2 n3\nalready in use\nalready in use\n\
        b\nappbridge\nlate\nUnable to find a node that satisfies the following conditions: [storage==tape\ntext\nfast\n4 4\n0\nfast\nfast n3\nfast\na\nb\nc\n0\n";
    ensure!(output == expected, "{output}");
    // Events go on when a node's connection has broken off.
    lab.kill("n3")?;
    lab.start("n3")?;
    let script = "all run -d --name again -e constraint:node==n3 web:1 >/dev/null
        for _ in $(seq 100); do test -s events && break; sleep 0.1; done
        kill $(cat events.pid); cat events";
    let output = run(&lab, script)?;
    ensure!(output == "again\n", "{output}");
    // Those of a node that is down keep their names.
    lab.kill("n3")?;
    let script = "for _ in $(seq 100); do all ps -a 2>&1 | grep -q 'Host Down' && break; sleep 0.1; done
        all ps -a --format '{{.Names}} {{.Status}}'; all run --name again web:1 2>&1 | grep -o 'already in use'
        all exec again true 2>&1 | grep -o 'is down: n3'; all rm -f again || echo refused";
    let output = run(&lab, script)?;
    let expected = "again Host Down\nalready in use\nis down: n3\nrefused\n";
    ensure!(output == expected, "{output}");
    lab.down()
}
