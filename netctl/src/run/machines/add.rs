//! `netctl node add`: check all machines ─► install and run `doctor` on all ─► join one after the other.

use std::collections::BTreeSet;
use std::io::Write;

use api::cluster::{Availability, Entered, Founding, Joining, Membership, NodePlace, Role};
use api::{Client, NodeApi as _};

use super::{Package, Server, all, check_ready};
use crate::args::machines::{Add, Health};
use crate::failure::Failure;
use crate::message;
use crate::run::print::{say, warn};

/// Time for new nodes to find each other by gossip.
const PEERS_TIMEOUT_MS: u64 = 15_000;
/// The ports of managers, gossip and the data path: the usual ones, and those beside a swarm.
const USUAL: Ports = Ports {
    managers: 2377,
    gossip: 7946,
    data_path: 4789,
};
const BESIDE_SWARM: Ports = Ports {
    managers: 2378,
    gossip: 7950,
    data_path: 4790,
};
const UNCHANGED: &str = "no machine was changed";

/// `known` is the netd that the command is for, if there is one.
pub(in crate::run) async fn add(
    known: Option<&Client>,
    args: Add,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let servers = all(
        args.machines.iter().cloned().map(Server::inspect),
        UNCHANGED,
    )
    .await?;
    let first = servers.first().expect("the argument is required");
    let mut cluster = None;
    let known = known.filter(|it| it.socket() != first.client.socket());
    for client in known
        .into_iter()
        .chain(first.runs_netd().then_some(&first.client))
    {
        let advise = |error| {
            Failure::Over(format!(
                "{}\nFor a new cluster, use `netctl --host ssh://{} node add`.",
                Failure::from(error).explanation(),
                first.machine
            ))
        };
        let id = client.membership().await.map_err(advise)?.cluster_id;
        if !id.is_empty() {
            // Only a manager with a quorum answers.
            client.join_tokens().await?;
            cluster = Some((client, id));
            break;
        }
    }
    let packages = Package::open_all(&match (&*args.package, &cluster) {
        ([], Some((manager, _))) => Package::find(&manager.status().await?.version),
        ([], None) => Package::find(env!("CARGO_PKG_VERSION")),
        (named, _) => named.to_vec(),
    })?;
    let id = cluster.as_ref().map_or("", |it| &it.1);
    let plans = all(servers.iter().map(|it| it.plan(id, &packages)), UNCHANGED).await?;
    let ports = ports(cluster.as_ref().map(|it| it.0), &servers).await?;
    let preparing = servers
        .iter()
        .zip(plans)
        .map(|(it, package)| it.prepare(package, (id, ports), &args.health));
    all(
        preparing,
        "no machine has joined: correct the errors above, and repeat the command",
    )
    .await?;

    let place = NodePlace {
        advertise_address: args.interface.clone(),
        listen_address: (ports.managers != USUAL.managers)
            .then(|| format!("0.0.0.0:{}", ports.managers)),
    };
    let manager = cluster.as_ref().map_or(&first.client, |it| it.0);
    let mut notes = BTreeSet::new();
    if cluster.is_none() {
        let mut founding = Founding {
            place: place.clone(),
            ..Founding::default()
        };
        founding.spec.data_path_port = Some(ports.data_path);
        let created = manager.found(&founding).await;
        let created = created.map_err(|error| first.fault(error))?;
        warn(&created.warnings);
        say(
            &[format!(
                "Cluster created: use it with `netctl --host ssh://{}`.",
                first.machine
            )],
            out,
        )?;
        say_once(created.notes, &mut notes, out)?;
    }
    for server in &servers {
        let entered = server.join(manager, &place, &args).await?;
        warn(&entered.warnings);
        say_once(entered.notes, &mut notes, out)?;
        say(&[server.wait_until_ready(manager, &args).await?], out)?;
    }
    // Only now can the ports between nodes be checked.
    let checks = servers.iter().map(|it| {
        it.wait(args.health.timeout.min(PEERS_TIMEOUT_MS), async || {
            it.check_host(&args.health).await
        })
    });
    all(
        checks,
        "all machines have joined, but checks of `netctl doctor` fail",
    )
    .await
    .map(drop)
}

/// Prints the notes that no earlier machine has had.
fn say_once(
    mut notes: Vec<String>,
    said: &mut BTreeSet<String>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    notes.retain(|note| said.insert(note.clone()));
    say(&notes, out)
}

#[derive(Clone, Copy)]
struct Ports {
    managers: u16,
    gossip: u16,
    data_path: u16,
}

/// The ports of new nodes. A cluster keeps its own after the end of a swarm.
async fn ports(manager: Option<&Client>, servers: &[Server]) -> Result<Ports, Failure> {
    let in_swarm = servers.iter().find(|it| !it.fact("swarm").is_empty());
    let Some(manager) = manager else {
        let Ports {
            managers,
            gossip,
            data_path,
        } = BESIDE_SWARM;
        if in_swarm.is_some() {
            message::note(&format!(
                "a swarm has the usual ports: netd takes {managers}/tcp, {gossip}/tcp+udp, {}/tcp and {data_path}/udp",
                gossip + 1
            ));
        }
        return Ok(in_swarm.map_or(USUAL, |_| BESIDE_SWARM));
    };
    let gossip = manager
        .members()
        .await?
        .first()
        .map_or(USUAL.gossip, |it| it.address.port());
    match in_swarm {
        Some(server) if gossip == USUAL.gossip => Err(server.fault(
            "a Docker swarm on the machine uses the ports of this cluster: name the machine in the `netctl node add` that creates the cluster, so that netd takes other ports",
        )),
        None if gossip != BESIDE_SWARM.gossip => Ok(Ports { gossip, ..USUAL }),
        Some(_) | None => Ok(Ports {
            gossip,
            ..BESIDE_SWARM
        }),
    }
}

impl Server {
    fn runs_netd(&self) -> bool {
        !self.fact("socket").is_empty()
    }

    /// The package to install, if it needs one.
    async fn plan<'a>(
        &self,
        cluster: &str,
        packages: &'a [Package],
    ) -> Result<Option<&'a Package>, Failure> {
        if self.runs_netd() {
            self.check_cluster(&self.client.membership().await?, cluster)?;
            let version = self.client.status().await?.version;
            if packages.iter().any(|it| it.release() != version) {
                warn(&[format!(
                    "{} keeps its netd {version}, because `node add` upgrades no node: see `netctl cluster upgrade`",
                    self.machine
                )]);
            }
            Ok(None)
        } else if !self.fact("installed").is_empty() {
            Err(self
                .fault("netd is installed, and does not run: see `systemctl status netd` there"))
        } else if !self.fact("state").is_empty() {
            Err(self.fault(format!("{} has the state of an earlier node: move the directory away, or install netd on the machine by hand", self.fact("state"))))
        } else {
            self.select(packages).map(Some)
        }
    }

    fn check_cluster(&self, found: &Membership, cluster: &str) -> Result<(), Failure> {
        if !["", cluster].contains(&&*found.cluster_id) {
            Err(self.fault(format!("the machine is in another cluster, {}: run `netctl cluster leave` on the machine, or name a manager of its cluster with --host", found.cluster_id)))
        } else if ["error", "locked"].contains(&&*found.state) {
            Err(self.fault(format!(
                "the node's state is `{}`: run `netctl cluster inspect` on the machine",
                found.state
            )))
        } else {
            Ok(())
        }
    }

    async fn prepare(
        &self,
        package: Option<&Package>,
        (cluster, ports): (&str, Ports),
        health: &Health,
    ) -> Result<(), Failure> {
        if let Some(package) = package {
            self.install(package).await?;
        }
        let found = self
            .wait(health.timeout, async || {
                Ok(self.client.membership().await?)
            })
            .await?;
        self.check_cluster(&found, cluster)?;
        if found.cluster_id.is_empty() {
            if ports.gossip != USUAL.gossip {
                let set = self
                    .machine
                    .run(
                        include_str!("gossip.sh"),
                        &ports.gossip.to_string(),
                        std::process::Stdio::null(),
                    )
                    .await;
                set.map_err(|it| self.fault(format!("set gossip_port: {it}")))?;
                self.wait(health.timeout, async || {
                    Ok(self.client.membership().await?)
                })
                .await?;
            }
            self.check_host(health)
                .await
                .map_err(|it| self.fault(it.explanation()))?;
        }
        Ok(())
    }

    /// Joins the machine, unless it is in the cluster already.
    async fn join(
        &self,
        manager: &Client,
        place: &NodePlace,
        args: &Add,
    ) -> Result<Entered, Failure> {
        if !self.client.membership().await?.cluster_id.is_empty() {
            return Ok(Entered::default());
        }
        let tokens = manager.join_tokens().await?;
        let joining = Joining {
            managers: manager.membership().await?.managers,
            token: if args.manager {
                tokens.manager
            } else {
                tokens.worker
            },
            availability: Availability::Active,
            place: place.clone(),
        };
        let joined = self.client.join(&joining).await;
        joined.map_err(|error| self.fault(Failure::from(error).explanation()))
    }

    /// Returns the line to print.
    async fn wait_until_ready(&self, manager: &Client, args: &Add) -> Result<String, Failure> {
        let id = self.client.membership().await?.node_id;
        let ready = async || {
            let node = manager.node(&id).await?;
            check_ready(&node).map(|()| node)
        };
        let node = self.wait(args.health.timeout, ready).await?;
        if args.manager && node.spec.role != Role::Manager {
            return Err(self.fault(format!(
                "the machine is a worker already: see `netctl node promote {}`",
                node.name
            )));
        }
        Ok(format!(
            "{} is ready, as a {} at {}.",
            node.name,
            node.role.as_str(),
            node.address
        ))
    }
}
