//! `netctl cluster upgrade`. It keeps no state: the versions of the nodes say what is left.

use std::io::Write;
use std::time::Duration;

use api::cluster::{Node, Role, Service, UnlockKey};
use api::{Client, NodeApi as _, PROXY_SERVICE};
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, Package, Server, all, check_ready, numbers, wait};
use crate::args::machines::{Health, Upgrade};
use crate::failure::Failure;
use crate::judge::{Goal, is_job};
use crate::message;
use crate::run::input::confirm;
use crate::run::print::{say, warn};
use crate::run::progress::{self, Reach};

/// Time for which a node has to stay healthy. Managers notice a lost one within it.
const STABLE: Duration = Duration::from_secs(3);

struct Step<'a> {
    node: Node,
    server: Server,
    package: &'a Package,
    health: &'a Health,
}

pub(in crate::run) async fn upgrade(
    client: &Client,
    args: &Upgrade,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (packages, mut nodes) = (Package::open_all(&args.packages)?, client.nodes().await?);
    let target = packages.first().expect("the argument is required");
    check_release(&nodes, target.release())?;
    nodes.retain(|node| !is_skipped(node, &args.health));
    for node in nodes.iter().filter(|node| node.state == "down") {
        warn(&[format!(
            "node {0} is down: if its machine is off, use --ignore {0}",
            node.name
        )]);
    }
    let steps = all(
        nodes.into_iter().map(|it| Step::new(it, args, &packages)),
        "no node was changed",
    )
    .await?;
    let is_downgrade = steps
        .iter()
        .any(|it| numbers(it.server.fact("installed")) > numbers(&target.version));
    let (mut done, mut left): (Vec<_>, Vec<_>) = steps.into_iter().partition(Step::is_done);
    let key = client.unlock_key().await?;
    while !left.is_empty() {
        let nodes = client.nodes().await?;
        let rank = |step: &Step<'_>| {
            nodes.iter().find(|it| it.id == step.node.id).map(|it| {
                (
                    check_ready(it).is_ok(),
                    it.manager_status == "leader",
                    it.role == Role::Manager,
                )
            })
        };
        left.sort_by_key(rank);
        let step = left.remove(0);
        let Node {
            name,
            engine_version,
            ..
        } = &step.node;
        if args.dry_run {
            say(
                &[format!(
                    "{name} would go from {engine_version} to {}.",
                    target.version
                )],
                out,
            )?;
            continue;
        }
        // The way back, and the repair of a node that is not ready, do not wait for the health that they are to restore.
        if !is_downgrade && rank(&step).is_some_and(|it| it.0) {
            check_health(
                client,
                &key,
                done.iter().chain([&step]).collect(),
                &args.health,
            )
            .await?;
        }
        let question = format!(
            "{name} is the last node. After its upgrade, only a backup leads to an earlier release. Continue?"
        );
        if left.is_empty() && !is_downgrade && !args.yes && !confirm(&question) {
            return Err(Failure::Over(format!(
                "{name} is not upgraded: confirm, or use --yes"
            )));
        }
        step.take(client, &key).await.map_err(|failure| {
            message::error(&failure.explanation());
            let back = if left.is_empty() || is_downgrade { "" } else { ", or go back with the former packages" };
            Failure::Over(format!("the upgrade has stopped at {name}: on a manager that works, repeat the command{back}"))
        })?;
        say(&[format!("{name} runs {}.", target.version)], out)?;
        done = vec![step];
    }
    if args.dry_run {
        return Ok(());
    }
    check_health(client, &key, done.iter().collect(), &args.health).await?;
    let outcome = outcome(&client.nodes().await?, target, &args.health)?;
    restart_proxy(client, &args.health, out).await?;
    say(&[outcome], out)
}

/// Replaces the tasks of the proxy, which outlive netd, and so still run the program of the former release.
async fn restart_proxy(
    client: &Client,
    health: &Health,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let services = client.services().await?;
    let is_proxy =
        |service: &&Service| service.name == PROXY_SERVICE && service.spec.task.container.is_none();
    let Some(proxy) = services.iter().find(is_proxy) else {
        return Ok(());
    };
    warn(&client.restart_service(&proxy.id).await?.warnings);
    if health.ignore.contains(&proxy.name) {
        return Ok(());
    }
    let (ids, goal) = ([proxy.id.clone()], (Goal::NewSpec, Reach::Nodes));
    let hint = format!("; the proxy is still restarting: see `netctl service ps {PROXY_SERVICE}`");
    let limit = Duration::from_millis(health.timeout.saturating_mul(proxy.desired.max(1)));
    progress::within(Some(limit), &hint, progress::converge(client, &ids, goal)).await?;
    say(&["The proxy is restarted.".to_owned()], out)
}

/// The last line of an upgrade. Fails if a node has another release, and was not left out.
fn outcome(nodes: &[Node], target: &Package, health: &Health) -> Result<String, Failure> {
    let (skipped, others): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|node| is_skipped(node, health));
    if let Some(node) = others
        .iter()
        .find(|node| node.engine_version != target.release())
    {
        return Err(Failure::Over(format!(
            "the upgrade is incomplete, because {} runs {}: repeat the command",
            node.name, node.engine_version
        )));
    }
    let names = Vec::from_iter(skipped.iter().map(|node| node.name.as_str())).join(", ");
    Ok(if names.is_empty() {
        format!("All nodes run {}.", target.version)
    } else {
        format!(
            "The other nodes run {}. Repeat the command for {names} later.",
            target.version
        )
    })
}

/// Whether `--ignore` leaves a node out. A name may also be that of a service or a check, so only a node that is down counts.
fn is_skipped(node: &Node, health: &Health) -> bool {
    node.state == "down" && health.ignore.contains(&node.name)
}

/// Refuses a release that cannot join these nodes: one before theirs, or one that skips a release.
fn check_release(nodes: &[Node], release: &str) -> Result<(), Failure> {
    if nodes
        .iter()
        .all(|it| numbers(&it.engine_version) > numbers(release))
    {
        return Err(Failure::Over(format!(
            "no node runs {} any more, so the release may be unable to read the cluster's data: only a backup leads back, see `netctl cluster restore --help`",
            release
        )));
    }
    if let Some((node, next)) = nodes
        .iter()
        .find_map(|node| Some((node, skipped_release(&node.engine_version, release)?)))
    {
        return Err(Failure::Over(format!(
            "{} runs {}, and a cluster mixes only with the release before: upgrade to {next} first",
            node.name, node.engine_version
        )));
    }
    Ok(())
}

/// The release after `present`, if an upgrade to `target` would skip it.
fn skipped_release(present: &str, target: &str) -> Option<String> {
    let (present, target) = (numbers(present), numbers(target));
    let (&[major, minor, ..], &[target_major, target_minor, ..]) = (&present[..], &target[..])
    else {
        return None;
    };
    let next = minor.saturating_add(1);
    (major == target_major && target_minor > next).then(|| format!("{major}.{next}.0"))
}

/// Waits until these nodes pass `doctor`, all nodes are ready, and all services have their tasks. A comparison with the
/// state before would let each repeated command spread a fault to one more node.
async fn check_health(
    client: &Client,
    key: &UnlockKey,
    steps: Vec<&Step<'_>>,
    health: &Health,
) -> Result<(), Failure> {
    for step in steps {
        let check = async || {
            step.unlock(key).await?;
            step.server.check_host(health).await
        };
        step.server.wait(health.timeout, check).await?;
    }
    let check = async || {
        let nodes = client.nodes().await?;
        nodes
            .iter()
            .filter(|node| !is_skipped(node, health))
            .try_for_each(check_ready)?;
        let lacks_tasks = |it: &Service| {
            !is_job(it) && it.running < it.desired && !health.ignore.contains(&it.name)
        };
        match client.services().await?.into_iter().find(lacks_tasks) {
            Some(Service { name, .. }) => Err(Failure::Over(format!(
                "service {name} lacks tasks: see `netctl service ps {name}`, or use --ignore {name}"
            ))),
            None => Ok(()),
        }
    };
    wait(health.timeout, check).await
}

impl<'a> Step<'a> {
    async fn new(node: Node, args: &'a Upgrade, packages: &'a [Package]) -> Result<Self, Failure> {
        let url = args
            .ssh
            .replace("{name}", &node.name)
            .replace("{address}", &format!("[{}]", node.address));
        let server = Server::inspect(
            url.parse()
                .map_err(|it| Failure::Over(format!("--ssh: {it}")))?,
        )
        .await?;
        // Its netd may be down. Private addresses can lead to other machines from here.
        let is_node = match server.client.membership().await {
            Ok(it) => it.node_id == node.id,
            Err(_) => {
                server.fact("hostname") == node.name
                    && server
                        .fact("addresses")
                        .split(' ')
                        .any(|it| it.parse() == Ok(node.address))
            }
        };
        if !is_node {
            return Err(server.fault(format!(
                "the machine at this URL is not node {}: correct the URL with --ssh",
                node.name
            )));
        } else if ["installed", "half-configured", "unpacked", "half-installed"]
            .iter()
            .all(|it| server.fact(it).is_empty())
        {
            return Err(server
                .fault("netd on the machine is not from a package: upgrade this cluster by hand"));
        }
        Ok(Self {
            package: server.select(packages)?,
            node,
            server,
            health: &args.health,
        })
    }

    fn is_done(&self) -> bool {
        self.server.fact("installed") == self.package.version
            && self.node.engine_version == self.package.release()
    }

    /// Installs the package, and waits until the node stays ready with it.
    async fn take(&self, client: &Client, key: &UnlockKey) -> Result<(), Failure> {
        self.server.install(self.package).await?;
        let is_stable = async || {
            let start = Instant::now();
            while start.elapsed() < STABLE {
                self.unlock(key).await?;
                let node = client.node(&self.node.id).await?;
                check_ready(&node)?;
                if node.engine_version != self.package.release() {
                    return Err(Failure::Over(format!(
                        "the node still runs {}",
                        node.engine_version
                    )));
                }
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        self.server.wait(self.health.timeout, is_stable).await
    }

    /// Fails until the node has a session.
    async fn unlock(&self, key: &UnlockKey) -> Result<(), Failure> {
        let state = self.server.client.membership().await?.state;
        if state == "locked" {
            self.server.client.unlock(key).await?;
        }
        (state == "active").then_some(()).ok_or_else(|| {
            Failure::Over(format!(
                "netd is {state}, not active: run `netctl cluster inspect` on the machine"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_skips_no_release() {
        for (present, target, skipped) in [
            ("0.9.0", "0.11.0", Some("0.10.0")),
            ("0.8.2", "0.11.0", Some("0.9.0")),
            ("0.10.0", "0.11.3", None),
            ("0.11.0", "0.10.0", None),
            ("", "0.11.0", None),
        ] {
            assert_eq!(
                skipped_release(present, target).as_deref(),
                skipped,
                "{present}"
            );
        }
    }
}
