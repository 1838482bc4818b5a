//! Images from a registry that comes and goes.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::registry::Registry;
use integration::{can_make_labs, image, wait};

use super::{REPLACED, alone, run_in};

const PORT: u16 = 5000;
/// The last one gets the image when there is no registry any more.
const NODES: u8 = 11;

#[test]
fn services_do_not_depend_on_their_registry() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("store"), NODES)
    };
    let [address, _] = spec.underlay().node(0);
    let address = SocketAddr::new(address, PORT);
    for node in spec.node_names() {
        let args = vec![format!("--insecure-registry={address}")];
        spec.node_args.insert(node, args);
    }
    let lab = Lab::started(spec)?;
    let archive = lab.file("web.tar");
    image::write_large("web:1", &archive, 500)?;
    let registry = Registry::start(&lab, "n1", address)?;
    let image = registry.push(&archive, "web:1")?;
    let create = [
        "service",
        "create",
        "--detach",
        "--name=web",
        "--mode=global",
    ];
    let options = ["--constraint=node.hostname!=n11", "--image", &image];
    lab.netctl("n1", &[&create[..], &options].concat())?;
    let runs = |count| {
        let running = || lab.running_tasks("web").is_ok_and(|all| all.len() == count);
        wait::until(3 * REPLACED, &format!("{count} tasks run"), running).with_context(|| {
            lab.netctl("n1", &["service", "ps", "web"])
                .unwrap_or_default()
        })
    };
    // It is gone while the nodes copy the image, and comes back.
    wait::until(REPLACED, "a node prepares its task", || {
        let tasks = lab.netctl("n1", &["service", "ps", "web"]);
        tasks.is_ok_and(|it| it.contains("preparing") || it.contains("running"))
    })?;
    registry.stop()?;
    let registry = Registry::start(&lab, "n1", address)?;
    runs(usize::from(NODES) - 1)?;
    let downloads = registry.downloads()?;
    // One may have ended with the first registry.
    ensure!(
        (2..=4).contains(&downloads),
        "{downloads} downloads of two blobs"
    );
    let own = format!("{address}/own:2");
    lab.netctl("n1", &["image", "pull", &image])?;
    lab.netctl("n1", &["image", "tag", &image, &own])?;
    let digest = lab.netctl("n1", &["image", "push", &own])?;
    lab.netctl("n1", &["image", "rm", &own])?;
    lab.netctl("n1", &["image", "pull", &own])?;
    let pulled = ["image", "inspect", "--format={{.Digest}}", &own];
    ensure!(lab.netctl("n1", &pulled)? == digest, "{digest}");
    registry.stop()?;
    let update = [
        "service",
        "update",
        "--detach",
        "--constraint-rm=node.hostname!=n11",
        "web",
    ];
    lab.netctl("n1", &update)?;
    runs(usize::from(NODES))?;
    let others = lab.netctl("n11", &["image", "ls"])?;
    ensure!(others.contains("web"), "{others}");
    // Without the registry, a worker's image counts only if it was loaded there.
    let create = |image| {
        lab.netctl(
            "n1",
            &[
                "service",
                "create",
                "--name=idle",
                "--replicas=0",
                "--detach",
                "--image",
                image,
            ],
        )
    };
    let refused = format!("{:?}", create(&own));
    ensure!(refused.contains("the lookup of image"), "{refused}");
    let loaded = "127.0.0.1:1/loaded:1";
    image::write(loaded, &archive)?;
    lab.netctl("n2", &["image", "load", &archive.to_string_lossy()])?;
    create(loaded)?;
    lab.down()
}

#[test]
fn a_stored_login_pulls_the_next_image_while_the_old_task_runs() -> Result<()> {
    /// `me` with the password `sesame`.
    const USER: &str = "me:$2b$04$abcdefghijklmnopqrstuuinwY/tkBVrn3xrxQI/TgnMHhkvl85RW\n";
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("login"), 2)
    };
    let address = SocketAddr::new(spec.underlay().node(0)[0], PORT);
    for node in spec.node_names() {
        let args = vec![format!("--insecure-registry={address}")];
        spec.node_args.insert(node, args);
    }
    let lab = Lab::started(spec)?;
    let registry = Registry::start(&lab, "n1", address)?;
    for (name, files) in [("web:1", 1), ("web:2", 2)] {
        let archive = lab.file(&format!("{files}.tar"));
        image::write_large(name, &archive, files)?;
        registry.push(&archive, name)?;
    }
    registry.stop()?;
    std::fs::write(lab.file("registry/htpasswd"), USER)?;
    let registry = Registry::start(&lab, "n1", address)?;
    // The registry's answers to n2 are lost during the update.
    let script = format!(
        r#"
        login() {{ echo sesame | docker login --username me --password-stdin {address}; }}
        shows() {{ netctl service ps web --format '{{{{.State}}}}' | grep -q "$1"; }}
        wall() {{ ip netns exec {node} nft "$@"; }}
        soon login
        netctl service create --name web --constraint node.hostname==n2 --stop-signal KILL --with-registry-auth --image {address}/web:1
        docker logout {address}
        not netctl image pull {address}/web:1
        login
        wall 'table inet wall {{ chain wall {{ type filter hook input priority 0; tcp sport {PORT} drop; }}; }}'
        netctl service update --detach --with-registry-auth --image {address}/web:2 web
        soon shows preparing
        netctl --socket n2.sock container ls --tasks | grep web:1
        wall delete table inet wall
        soon netctl --socket n2.sock exec web.1 test -e /data/xaaab
        "#,
        node = lab.namespace("n2"),
    );
    run_in(&lab, &script)?;
    registry.stop()?;
    lab.down()
}

#[test]
fn a_name_without_a_registry_leads_to_the_mirror_of_a_lab_and_then_to_loopback() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("hub"), 1)
    };
    let mirror = SocketAddr::new(spec.underlay().node(0)[0], PORT);
    let args = ["registry-mirror", "insecure-registry"].map(|name| format!("--{name}={mirror}"));
    spec.node_args.insert("n1".to_owned(), args.into());
    let lab = Lab::started(spec)?;
    image::write("web:1", &lab.file("web.tar"))?;
    let registry = Registry::start(&lab, "n1", mirror)?;
    registry.push(&lab.file("web.tar"), "library/web:1")?;
    lab.netctl("n1", &["image", "pull", "web:1"])?;
    let refusal = run_in(&lab, "not netctl image pull web:2 2>&1")?;
    ensure!(
        refusal.contains("through the proxy http://127.0.0.1:1"),
        "{refusal}"
    );
    registry.stop()?;
    lab.down()
}
