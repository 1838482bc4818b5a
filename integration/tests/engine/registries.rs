//! Images, their tags in services, and a registry with a self-signed certificate.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::process::Process;
use integration::{can_make_labs, command, wait};

use crate::docker::{nodes, run};

const TIMEOUT: Duration = Duration::from_secs(60);

const PREPARE: &str = r#"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry -keyout key.pem -out crt.pem 2>/dev/null
    echo "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000', tls: {certificate: $PWD/crt.pem, key: $PWD/key.pem}}}" >registry.yml
    docker swarm init >/dev/null
"#;

const TAGS: &str = r#"
    app=127.0.0.1:5000/app
    make() { tar -C /bin -c busybox | docker import -m note -c "ENV V=$2" -c 'STOPSIGNAL KILL' - $1 >/dev/null; }
    version() { docker exec $(docker ps -q -f name=$1.1) /busybox sh -c 'echo $V'; }
    make $app:old 1; docker push -q $app:old
    make $app 2; docker push -q $app
    docker pull $app | grep ^Status; docker pull $app:none 2>&1 | grep -o 'manifest unknown'
    docker pull --platform linux/s390x $app 2>&1 | grep -o 'no matching manifest'
    docker rmi $app $app:old >/dev/null; docker pull -q -a $app >/dev/null; docker images --format '{{.Tag}}' $app | sort
    docker image inspect -f '{{.Comment}} {{.Config.StopSignal}}' $app
    make web 3
    docker service create -q --name web --no-resolve-image --update-monitor 1ms web /busybox sleep 1000 >/dev/null
    make web 4; docker service update -q --force web >/dev/null; version web
    docker service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}' web
    make '' 5; docker images -q -f dangling=true | grep -c -m1 .; docker image prune -f | grep -c -m1 ^deleted
"#;

#[test]
fn tags_mean_what_their_registry_or_node_has_now() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("tags", 1)?;
    run(&lab, PREPARE)?;
    let (namespace, settings) = (lab.namespace("n1"), lab.file("registry.yml"));
    let settings = settings.display().to_string();
    let registry = Process::spawn_inside(
        &namespace,
        Path::new("docker-registry"),
        &["serve".to_owned(), settings.clone()],
        &lab.file("registry.log"),
        &settings,
    )?;
    wait::until(TIMEOUT, "the registry answers", || {
        let ask = ["-sfk", "--noproxy", "*", "https://127.0.0.1:5000/v2/"];
        command::run_inside(&namespace, "curl", &ask).is_ok()
    })?;
    let printed = run(&lab, TAGS)?;
    ensure!(registry.terminate(TIMEOUT), "the registry does not end");
    let expected = "127.0.0.1:5000/app:old\n127.0.0.1:5000/app:latest\n\
        Status: Image is up to date for 127.0.0.1:5000/app:latest\nmanifest unknown\nno matching manifest\n\
        latest\nold\nnote KILL\n4\nweb:latest\n1\n1";
    ensure!(printed.trim() == expected, "{printed}");

    let update = "docker service update -d --no-resolve-image --image 127.0.0.1:5000/app web 2>&1";
    let printed = run(&lab, update)?;
    ensure!(printed.contains("may be out of date"), "{printed}");
    // The node's copy of the tag is from the registry.
    for command in ["create -d --name other", "update -d web"] {
        let line = format!("service {command} --image 127.0.0.1:5000/app");
        let refused = format!("{:?}", lab.netctl("n1", &Vec::from_iter(line.split(' '))));
        ensure!(
            refused.starts_with("Err") && refused.contains("Connection refused"),
            "{refused}"
        );
    }
    Ok(())
}
