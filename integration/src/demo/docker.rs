//! The same cluster with Docker's own command line, as tutorials of Swarm use it.

use std::fs;

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{command, image};

use super::console::Console;

/// A command, the node whose netd it asks, and a part of its output.
type Step = (&'static str, &'static str, &'static str);

const CLUSTER: [Step; 5] = [
    ("n1", "docker swarm init", "Swarm initialized"),
    (
        "n2",
        "docker swarm join --token $TOKEN $MANAGER",
        "joined a swarm as a worker",
    ),
    (
        "n3",
        "docker swarm join --token $TOKEN $MANAGER",
        "joined a swarm as a worker",
    ),
    ("n1", "docker node ls", "Leader"),
    ("n1", "docker load -i shop.tar", "Loaded image: shop:1"),
];

const SERVICE: [Step; 10] = [
    (
        "n1",
        "docker network create -d overlay --attachable app",
        "",
    ),
    ("n1", "echo sesame | docker secret create key -", ""),
    (
        "n1",
        "docker service create -q --name web --replicas 3 --network app -p 8080:8080 --secret key --mount source=data,target=/data \
         --stop-grace-period 0s --update-monitor 1s --update-failure-action rollback shop:1",
        "",
    ),
    ("n1", "docker service ps web", "Running"),
    (
        "n1",
        "docker service inspect --format '{{json .Endpoint.VirtualIPs}}' web",
        "Addr",
    ),
    (
        "n1",
        "docker exec $(docker ps -q -f name=web) cat /run/secrets/key",
        "sesame",
    ),
    (
        "n2",
        "docker run --rm --network app shop:1 wget -q -O- http://web:8080/",
        "from an image",
    ),
    ("n1", "docker service scale -d web=5", "scaled to 5"),
    (
        "n1",
        "docker service update -q --update-parallelism 2 --update-delay 1s --env-add COLOUR=blue web",
        "web",
    ),
    ("n1", "docker service rollback -q web", "web"),
];

const NODES: [Step; 4] = [
    ("n1", "docker node update --availability drain n2", "n2"),
    ("n1", "docker node promote n3", "promoted"),
    ("n1", "docker node demote n3", "demoted"),
    ("n1", "docker node ls", "Drain"),
];

const STACK: [Step; 5] = [
    (
        "n1",
        "docker stack deploy --detach=true -c stack.yml shop",
        "Creating service shop_talk",
    ),
    ("n1", "docker stack services shop", "shop_talk"),
    (
        "n1",
        "until docker service logs shop_talk 2>/dev/null | grep -m1 talk; do sleep 0.2; done",
        "talk",
    ),
    ("n1", "docker stack rm shop", "Removing service shop_talk"),
    ("n1", "docker service rm web", "web"),
];

const COMPOSE: &str = r#"version: "3.8"
services:
  talk:
    image: shop:1
    command: ["sh", "-c", "while true; do echo talk; sleep 1; done"]
"#;

/// Creates the lab, runs all commands and removes the lab.
///
/// # Errors
/// Without docker's command line, or when the lab cannot be created.
pub(super) fn run(console: &mut Console) -> Result<()> {
    let version = command::run("docker", &["--version"]);
    let version = version.context("install docker's command line: apt install docker.io")?;
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("demo"), 3)
    })?;
    image::write("shop:1", &lab.file("shop.tar"))?;
    fs::write(lab.file("stack.yml"), COMPOSE)?;
    let parts = [
        ("Create a swarm of three nodes", &CLUSTER[..]),
        ("Deploy and update a service", &SERVICE),
        ("Manage nodes", &NODES),
        ("Deploy a stack", &STACK),
    ];
    for (title, steps) in parts {
        console.section(title)?;
        if title == parts[0].0 {
            console.say(&format!("{}, connected to netd:", version.trim()))?;
        }
        for (node, text, expected) in steps {
            console.command(&format!("{text}   (on {node})"))?;
            let output = ask(&lab, node, text);
            if let Ok(output) = &output {
                console.output(output)?;
            }
            console.check("as expected", || {
                ensure!(output?.contains(expected), "the output lacks `{expected}`");
                Ok(())
            })?;
        }
    }
    console.section("Clean up")?;
    let result = lab.down();
    console.check("the lab is removed", || result)
}

/// What a command prints that asks the netd of a node.
fn ask(lab: &Lab, node: &str, text: &str) -> Result<String> {
    let own = lab.socket("n1");
    let own = own.display();
    let place = lab.file("");
    let (place, socket) = (place.display(), lab.socket(node));
    let socket = socket.display();
    let script = format!(
        "cd {place}; export DOCKER_CONFIG=$PWD/docker DOCKER_HOST=unix://{socket}\n\
         TOKEN=$(docker -H unix://{own} swarm join-token -q worker 2>/dev/null)\n\
         MANAGER=$(docker -H unix://{own} info --format '{{{{range .Swarm.RemoteManagers}}}}{{{{.Addr}}}}{{{{end}}}}' 2>/dev/null)\n\
         {text}"
    );
    command::run("sh", &["-c", &script])
}
