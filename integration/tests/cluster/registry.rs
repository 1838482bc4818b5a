//! Images from a registry that comes and goes.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::registry::Registry;
use integration::{can_make_labs, image, wait};

use super::{REPLACED, alone};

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
    lab.down()
}
