//! Waits until drained nodes are empty.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::cluster::{Availability, Task};
use api::{AddressMode, Client, ClientError, NodeApi as _, NodeWork, Subject, Volume};

use super::changes::{Changes, MAX_WAIT};
use super::line::Line;
use super::print::warn;
use super::progress::SILENCE;
use crate::failure::Failure;
use crate::judge::{describe, has_ended};
use crate::noun::volume::progress;
use crate::output::plain;

/// Time between two looks while there are floating addresses, whose holders are not in the state of managers.
const POLL: Duration = Duration::from_millis(100);
/// Time for which a drain has to be stuck: after a failed move, managers try another node.
const STUCK: Duration = Duration::from_secs(2);

/// The tasks, volumes and addresses that keep a node from being empty.
#[derive(Debug, Default)]
struct Rest {
    /// A line for each thing that is under way.
    moving: Vec<String>,
    /// A line for each volume that stays.
    stuck: Vec<String>,
    /// A warning for each volume without a task, and each address that does not move.
    idle: Vec<String>,
    has_addresses: bool,
}

/// Shows the progress until no task is left on these nodes.
///
/// # Errors
/// With what is left, when that cannot move.
pub(super) async fn follow(client: &Client, nodes: &[String]) -> Result<(), Failure> {
    let (mut line, mut services) = (Line::default(), BTreeSet::new());
    let (mut answered, mut progressed) = (Instant::now(), Instant::now());
    let (mut changes, mut limit) = (Changes::of(client, Subject::Node, nodes), MAX_WAIT);
    let result = loop {
        match changes
            .look(limit, look(client, nodes, &mut services))
            .await
        {
            Ok(rest) if rest.moving.is_empty() && rest.stuck.is_empty() => break Ok(rest.idle),
            Ok(rest) if rest.moving.is_empty() && progressed.elapsed() > STUCK => {
                let list = rest.stuck.join("\n  ");
                break Err(Failure::Over(format!(
                    "the drain is stuck, and managers try again later:\n  {list}"
                )));
            }
            Ok(rest) => {
                answered = Instant::now();
                limit = if rest.has_addresses { POLL } else { MAX_WAIT };
                if !rest.moving.is_empty() {
                    progressed = answered;
                    line.show(&plain(&rest.moving.join(" | ")));
                }
            }
            Err(error) if answered.elapsed() > SILENCE || error.status() == Some(404) => {
                break Err(error.into());
            }
            Err(_) => {}
        }
    };
    line.clear();
    warn(&result?);
    if !services.is_empty() {
        warn(&homeless(client, &services).await?);
        warn(&unowned(client, nodes).await?);
    }
    Ok(())
}

/// A warning for each of these services whose task has found no other node.
async fn homeless(
    client: &Client,
    services: &BTreeSet<String>,
) -> Result<Vec<String>, ClientError> {
    let mut warnings = Vec::new();
    for service in services {
        let tasks = client.tasks_of(service).await?;
        let waiting = tasks
            .iter()
            .find(|task| task.node.is_empty() && !has_ended(task) && !task.error.is_empty());
        warnings.extend(waiting.map(describe));
    }
    Ok(warnings)
}

/// A warning for each volume with files that services have had on these nodes, and that does not move.
async fn unowned(client: &Client, nodes: &[String]) -> Result<Vec<String>, ClientError> {
    let mut volumes = Vec::new();
    for node in nodes {
        let node = client.node(node).await?;
        let listed = client
            .list_cluster_volumes(Some(node.id))
            .await?
            .into_iter();
        volumes.extend(listed.filter(|volume| volume.node.as_ref() == Some(&node.name)));
    }
    let warning = |volume: Volume| {
        let node = volume.node.filter(|_| {
            !volume.name.contains(".old-")
                && volume
                    .labels
                    .get("netd.scope")
                    .is_none_or(|it| it != "node")
                && volume.options.is_empty()
                && volume.size_bytes != Some(0)
        })?;
        let services = volume
            .ownership
            .filter(|it| it.owner.is_empty())?
            .services
            .join(", ");
        Some(format!(
            "the files of volume {} stay on {node}: tasks of {services} on other nodes have copies of their own",
            volume.name
        ))
    };
    Ok(volumes.into_iter().filter_map(warning).collect())
}

/// Adds the services that have had tasks on the nodes to `services`.
async fn look(
    client: &Client,
    nodes: &[String],
    services: &mut BTreeSet<String>,
) -> Result<Rest, ClientError> {
    let mut rest = Rest::default();
    for name in nodes {
        let node = client.node(name).await?;
        let work = client.node_work(&node.id).await?;
        services.extend(
            work.tasks
                .iter()
                .map(|it| it.service_id.clone())
                .filter(|it| !it.is_empty()),
        );
        if node.spec.availability != Availability::Drain {
            rest.stuck
                .push(format!("node {} is not drained any more", node.name));
        } else if node.state == "down" {
            for it in client.addresses().await? {
                rest.has_addresses = true;
                let own = it
                    .notes
                    .iter()
                    .filter(|it| it.starts_with(&format!("{}: it does not answer", node.name)));
                rest.idle
                    .extend(own.map(|note| format!("address {}: {note}", it.address)));
                rest.move_address(client, &node.name, &it).await;
            }
            let used = work.volumes.iter().filter(|it| {
                it.ownership
                    .as_ref()
                    .is_some_and(|it| !it.services.is_empty())
            });
            rest.stuck.extend(
                used.map(|it| format!("volume {} is on {}, which is down: if the node is lost, see `netctl volume recover --help`", it.name, node.name)),
            );
            let runs = work.tasks.iter().filter(|it| {
                !it.service.is_empty() && it.desired_state == "running" && !has_ended(it)
            });
            rest.stuck.extend(runs.map(|it| {
                format!(
                    "task {} may still run on {}, which is down",
                    it.name, node.name
                )
            }));
        } else {
            rest.add(&node.name, &work);
            for address in client.addresses().await? {
                rest.has_addresses = true;
                rest.add_address(&node.name, &address);
            }
        }
    }
    Ok(rest)
}

impl Rest {
    /// A holder that has lost only its managers does not hear of its drain.
    async fn move_address(&mut self, client: &Client, node: &str, it: &api::FloatingAddress) {
        if it.holders.iter().all(|it| it != node) {
            if it.is_settling || it.faults.iter().any(|it| it.contains(" take ")) {
                self.add_address(node, it);
            }
            return;
        }
        let moved = match it.standbys.first().filter(|_| it.mode == AddressMode::One) {
            Some(heir) => client
                .move_address(&it.address.to_string(), heir)
                .await
                .map(drop)
                .map_err(|it| it.to_string()),
            None => Err("the node reaches no manager".to_owned()),
        };
        let stays = |reason| format!("address {} stays on {node}: {reason}", it.address);
        self.stuck.extend(moved.err().map(stays));
    }

    /// A cloud routes an address to the node until the hook of its next holder has succeeded.
    fn add_address(&mut self, node: &str, it: &api::FloatingAddress) {
        let is_here = it.holders.iter().any(|it| it == node);
        let has_heir = !it.standbys.is_empty() || it.holders.len() > 1;
        // It stays with a task that is stuck.
        let is_due = self.stuck.is_empty() && has_heir && (is_here || it.holders.is_empty());
        if is_due || it.is_settling {
            self.moving.push(format!("address {} moves", it.address));
        } else if !it.faults.is_empty() {
            self.stuck.push(format!(
                "address {} may still lead to {node}: {}",
                it.address,
                it.faults.join("; ")
            ));
        } else if is_here {
            self.idle.push(format!(
                "address {} stays on {node}, and is down without the node: no other node can take the address, see `netctl address ls`",
                it.address
            ));
        }
    }

    fn add(&mut self, node: &str, work: &NodeWork) {
        let mut left: Vec<&Task> = work
            .tasks
            .iter()
            .filter(|it| !it.service.is_empty() && !has_ended(it))
            .collect();
        for volume in &work.volumes {
            let Some(ownership) = &volume.ownership else {
                continue;
            };
            let is_user = |task: &&Task| ownership.services.contains(&task.service);
            match (&ownership.moving, &ownership.error) {
                (Some(moving), _) => {
                    self.moving
                        .push(format!("{}: {}", volume.name, progress(moving)))
                }
                (None, Some(error)) if ownership.owner != node => {
                    self.stuck.push(format!(
                        "volume {} is on {}: {error}",
                        volume.name, ownership.owner
                    ));
                }
                (None, Some(error))
                    if work.tasks.iter().any(|it| !has_ended(it) && is_user(&it)) =>
                {
                    let services = ownership.services.join(", ");
                    self.stuck.push(format!(
                        "volume {} of {services} stays on {node}: {error}",
                        volume.name
                    ));
                }
                (None, _) => {
                    if ownership.owner == node && !ownership.services.is_empty() {
                        let (name, services) = (&volume.name, ownership.services.join(", "));
                        self.idle.push(format!("volume {name} of {services} has no task, and stays on {node}: see `netctl volume move`"));
                    }
                    continue;
                }
            }
            left.retain(|it| !is_user(it));
        }
        if !left.is_empty() {
            self.moving
                .push(format!("{node}: tasks left: {}", left.len()));
        }
    }
}
