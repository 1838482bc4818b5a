//! Standalone containers and those of tasks, as Docker's clients see them.

use anyhow::{Result, ensure};
use integration::can_make_labs;

use crate::docker::{nodes, run};

#[test]
fn containers_and_tasks_are_shown_as_they_run() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("shown", 1)?;
    let script = r#"
        api() { curl -s -m 60 --unix-socket "$socket" -H 'Content-Type: application/json' "http://docker/v1.52/$@"; }
        soon() { for _ in $(seq 300); do eval "$1" && break; sleep 0.2; done; }
        events() {
            docker events --since 1h --until $(($(date +%s) + 1)) "$@" --format '{{.Action}}{{index .Actor.Attributes "exitCode"}}' | xargs
        }
        docker load -q -i web.tar >/dev/null; docker swarm init >/dev/null
        docker create --name base -e A=image -e B=image -l role=proxy -u 1000 --health-cmd true --health-interval 200ms web:1 sleep 1000 >/dev/null
        docker commit base app:1 >/dev/null
        docker service create -d --name web -e A=own --stop-grace-period 0s app:1 >/dev/null 2>&1

        docker run -d --rm --name box -e A=own -v /data -m 40m --health-retries 7 app:1 >/dev/null
        soon 'test $(docker ps -q -f label=role=proxy -f health=healthy | wc -l) = 2'
        for it in $(docker ps -q); do
            docker inspect -f '{{.Config.User}} {{.Path}} {{.Config.Healthcheck.Test}} {{.Config.Healthcheck.Interval}}' $it
            docker inspect -f '{{range .Config.Env}}{{println .}}{{end}}' $it | grep '^[AB]=' | xargs
        done
        docker exec box sh -c 'echo $(id -u) $A $B; exit 3'
        soon 'events -f container=box -f event=exec_die | grep exec_die'
        touch note; docker cp -a -q note box:/; docker exec box stat -c %u /note
        docker top box -o pid,comm | awk '$2 == "COMMAND" || $2 == "sleep" {print $2}' | xargs
        docker update --cpu-shares 300 --memory 50m --memory-swap 60m box >/dev/null
        docker inspect -f '{{with .HostConfig}}{{.CpuShares}} {{.Memory}} {{.MemorySwap}} {{.ShmSize}}{{end}}' box
        id=$(api containers/box/exec -d '{"Cmd": ["printf", "ab"], "Tty": true, "AttachStdout": true}' | grep -oE '[0-9a-f]{64}')
        api exec/$id/start -d '{"Tty": false}' | od -An -tx1

        docker exec -u 0 box touch /data/file /dev/shm/shared; kept=$(docker volume create)
        docker run --rm --volumes-from box --pid container:box --ipc container:box -v $kept:/kept web:1 \
            sh -c 'ls /data/file /dev/shm/shared; cat /proc/1/comm' | sort | xargs
        api system/df | grep -o '"VolumeUsage":{[^}]*}' | grep -o '"TotalCount":[0-9]*'
        docker rm -f box >/dev/null; soon 'test "$(docker volume ls -q)" = $kept'; docker volume ls -q | grep -c .

        docker run -d --name again --restart always --network none -v $PWD/gone:/gone web:1 sh -c 'sleep 0.5; exit 7' >/dev/null
        docker wait again; docker stop -t 0 again >/dev/null; rmdir gone; docker start again; docker rm -f again >/dev/null

        docker service rm web >/dev/null
        soon 'events -f label=com.docker.swarm.service.name=web | grep -q destroy'
        events -f label=com.docker.swarm.service.name=web -f label=role=proxy
        "#;
    let socket = lab.socket(&lab.nodes()[0]);
    let output = run(&lab, &format!("socket={}\n{script}", socket.display()))?;
    let expected = "1000 sleep [CMD-SHELL true] 200ms\nA=own B=image\n".repeat(2)
        + "1000 own image\nexec_die3\n1000\nCOMMAND sleep\n300 52428800 62914560 67108864\n 01 00 00 00 00 00 00 02 61 62\n\
        /data/file /dev/shm/shared sleep\n\"TotalCount\":2\n1\n7\nagain\n\
        create start health_status: healthy kill kill die137 stop destroy\n";
    ensure!(output == expected, "{output}");
    lab.down()
}
