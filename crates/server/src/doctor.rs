use api::{Finding, Verdict};
use model::{Carrier, NodeName};
use topology::Node;

use super::names::Names;
use super::refusal::Refusal;
use super::{encryption, public_addresses, status};
use crate::Handle;
use node::agent::{self, Unanswered};

/// Checks take as long as other nodes are waited for: they run beside everything else.
pub(crate) async fn list(agent: &Handle) -> Result<Vec<Finding>, Refusal> {
    let state = agent.state.borrow().clone();
    let subject = agent.live.subject().await?;
    // The other checks report a data plane that does not answer.
    let firewall = agent.live.attached().await.unwrap_or_default().firewall;
    let bypasses = state.topology.iter().flat_map(|topology| {
        crate::firewall::check(topology, agent.membership.is_some(), firewall.as_ref())
    });
    let checks = tokio::task::spawn_blocking({
        let agent = agent.clone();
        move || {
            (
                dataplane::run_checks(&subject),
                containers(&agent),
                builds(),
            )
        }
    });
    let (mut found, containers, builds) = checks.await.map_err(|_| Unanswered::Stopping)?;
    // A new machine gets both with its cluster or its first container.
    if agent
        .membership
        .as_ref()
        .is_some_and(|it| it.status().is_none())
        && state
            .topology
            .as_ref()
            .is_none_or(|it| it.endpoints.is_empty())
    {
        found.retain(|it| !["underlay", "forwarding"].contains(&it.check));
    }
    let names = Names::new(state.topology.as_deref());
    let membership = status::membership(agent);
    let store = status::store(agent).map(|it| Finding {
        verdict: Verdict::Warn,
        ..failed(&it.code, "", it.message, it.needed)
    });
    let findings = own(&state)
        .into_iter()
        .chain(membership.map(|it| failed(&it.code, "", it.message, it.needed)))
        .chain(store)
        .chain([containers])
        .chain(builds)
        .chain(crate::certificates::check(agent))
        .chain(stuck_volumes(agent))
        .chain(contested_volumes(agent))
        .chain(upkeep(agent))
        .chain(floating_addresses(agent))
        .chain(carriers(&state))
        .chain(encryption::check(agent))
        .chain(bypasses)
        .chain(public_addresses::check(agent))
        .chain(found.into_iter().map(|it| finding(&names, it)));
    let numbered = findings
        .zip(1..)
        .map(|(finding, number): (_, u32)| Finding {
            id: number.to_string(),
            ..finding
        });
    Ok(numbered.collect())
}

/// On a manager, the backups, and the scheduled jobs that fail or are late.
fn upkeep(agent: &Handle) -> Vec<Finding> {
    let Some((state, now)) = agent
        .manager
        .borrow()
        .as_ref()
        .map(|it| (it.state(), it.now()))
    else {
        return Vec::new();
    };
    let jobs = state.all::<control::Service>().filter_map(|it| {
        let (reason, remedy) = control::trouble::of_runs(&state, it, now)?;
        Some(Finding {
            verdict: Verdict::Warn,
            ..failed(
                "schedule",
                it.spec.name.as_str(),
                reason,
                format!("see `{remedy}`"),
            )
        })
    });
    jobs.chain(crate::managed::backup::status::findings(&state))
        .collect()
}

fn floating_addresses(agent: &Handle) -> impl Iterator<Item = Finding> {
    crate::managed::address::faults(agent)
        .into_iter()
        .map(|(address, fault)| {
            let advice = "see `netctl address ls --no-trunc` and `netctl member ls`".to_owned();
            failed("floating-address", &address.to_string(), fault, advice)
        })
}

/// On a manager, the volumes of which another node has shown a valid copy, as after a restore.
fn contested_volumes(agent: &Handle) -> Vec<Finding> {
    let Some(state) = agent.manager.borrow().as_ref().map(raft::Manager::state) else {
        return Vec::new();
    };
    let finding = |volume: &control::Volume| {
        let mut services = state.all::<control::Service>().filter(|it| {
            let is_own = |path: &String| {
                control::unnamed_volume(it.spec.name.as_str(), it.volume_holder(), path)
                    == volume.name
            };
            volume.is_restored
                && control::may_have(it, &volume.name)
                && !it.unnamed_volumes.iter().any(is_own)
        });
        if let Some(service) = services.next() {
            let message = format!(
                "this volume may have newer files of {} than the volumes in the backup",
                service.spec.name
            );
            return Some(failed(
                "volume",
                &volume.name,
                message,
                "to use these files, mount the volume by its name; otherwise remove the volume"
                    .to_owned(),
            ));
        }
        let (name, other) = (
            &volume.name,
            state.get::<control::Node>(volume.contender?.node)?,
        );
        let message = format!(
            "{} has another copy than the owner {}: netd cannot tell which of the two copies is newer",
            other.description.hostname,
            state.node_name(volume.owner?)
        );
        Some(failed(
            "volume",
            name,
            message,
            format!("compare the copies, and pick one with `netctl volume recover {name} NODE`"),
        ))
    };
    state
        .all::<control::Volume>()
        .filter_map(|it| finding(it))
        .collect()
}

/// Drains that are stuck: on a manager those of all nodes, elsewhere that of this one.
fn stuck_volumes(agent: &Handle) -> Vec<Finding> {
    let finding = |node: &control::Node, message| {
        let advice =
            "remove the cause and repeat the drain, or use `netctl volume move`".to_owned();
        failed("drain", &node.description.hostname, message, advice)
    };
    if let Some(state) = agent.manager.borrow().as_ref().map(raft::Manager::state) {
        let stuck = |node| crate::managed::volume::stuck_on(&state, node);
        let nodes = state.all::<control::Node>();
        return nodes
            .flat_map(|node| stuck(node.id).into_iter().map(|it| finding(node, it)))
            .collect();
    }
    let assignment = agent.containers.assigned().get();
    let mut nodes = assignment.all::<control::Node>();
    let drained = nodes.find(|it| it.spec.availability == model::spec::Availability::Drain);
    let used = assignment
        .volumes()
        .filter(|it| it.moving.is_none() && !it.users.is_empty());
    let stuck = used.filter_map(|it| {
        Some(finding(
            drained?,
            format!(
                "volume {} cannot leave: {}",
                it.name,
                it.failure.as_ref()?.reason
            ),
        ))
    });
    stuck.collect()
}

fn finding(names: &Names<'_>, found: dataplane::Finding) -> Finding {
    Finding {
        id: String::new(),
        name: found.check.to_owned(),
        about: match found.about.parse() {
            Ok(address) => names.node(address),
            Err(_) => found.about,
        },
        verdict: match found.verdict {
            dataplane::Verdict::Ok => Verdict::Ok,
            dataplane::Verdict::Warn => Verdict::Warn,
            dataplane::Verdict::Fail => Verdict::Fail,
        },
        message: found.message,
        advice: found.advice,
    }
}

/// Findings from the agent's state: its file, and the problems of its last pass.
fn own(state: &agent::State) -> Vec<Finding> {
    // The checks test these themselves, with fresher results.
    const CHECKED: [&str; 4] = ["capacity", "foreign-firewall", "port-taken", "feature"];
    let problems = state.problems.iter();
    let problems = problems.filter(|it| !CHECKED.contains(&it.code.as_str()));
    let mut findings: Vec<Finding> = problems
        .map(|it| {
            let advice = match it.needed.as_str() {
                "" => "see netd's log".to_owned(),
                needed => needed.to_owned(),
            };
            failed(it.code.as_str(), "", it.message.clone(), advice)
        })
        .collect();
    findings
        .extend(status::rejections(state).map(|it| failed(&it.code, "", it.message, it.needed)));
    let file = state.load.file.display().to_string();
    findings.extend(state.load.errors.iter().map(|error| {
        let advice = "correct the file; the last valid topology stays applied";
        failed("topology", &file, error.to_string(), advice.to_owned())
    }));
    if findings.is_empty() {
        findings.push(Finding {
            id: String::new(),
            name: "netd".to_owned(),
            about: state.node.to_string(),
            verdict: Verdict::Ok,
            message: "everything that the topology asks for is in place".to_owned(),
            advice: String::new(),
        });
    }
    findings
}

/// A node needs no buildah, but one that it has should work.
fn builds() -> Option<Finding> {
    let error = node::build::installed()
        .err()
        .filter(|it| !matches!(it, node::build::BuildError::NoBuildah))?;
    let advice = "upgrade it, or build with `docker buildx build --load`".to_owned();
    Some(Finding {
        verdict: Verdict::Warn,
        ..failed("builds", "", error.to_string(), advice)
    })
}

/// Which program starts containers.
fn containers(agent: &Handle) -> Finding {
    let (verdict, message, advice) = match agent.containers.runtime() {
        Ok(runtime) => {
            let program = runtime.program.display();
            let version = runtime.version();
            let message = format!("started by {version} ({program})");
            let is_used = agent.images.used().is_ok_and(|it| !it.is_empty());
            match version.escapes().filter(|_| is_used) {
                None => (Verdict::Ok, message, ""),
                Some(escapes) => (
                    Verdict::Warn,
                    format!("{message}, whose containers can escape: {escapes}"),
                    "upgrade it, unless the distribution has patched this version",
                ),
            }
        }
        Err(missing) => (
            Verdict::Warn,
            missing.to_string(),
            "install it: services with an image do not run here",
        ),
    };
    Finding {
        id: String::new(),
        name: "containers".to_owned(),
        about: String::new(),
        verdict,
        message,
        advice: advice.to_owned(),
    }
}

/// How packets get to each other node, and why not natively.
fn carriers(state: &agent::State) -> Vec<Finding> {
    let (Some(topology), Some(applied)) = (&state.topology, &state.applied) else {
        return Vec::new();
    };
    let own = topology.nodes.get(&state.node);
    let asks = own.is_some_and(|node| node.carrier == Carrier::Device);
    let carrier = |(name, node): (&NodeName, &Node)| {
        let way = applied.ways.get(&node.address)?;
        let interface = way.interface.as_deref().unwrap_or("its route");
        let (verdict, message, advice) = match &way.device {
            None => (Verdict::Ok, format!("native, by {interface}"), ""),
            Some(reason) if asks => (Verdict::Ok, format!("by the VXLAN device: {reason}"), ""),
            Some(reason) => (
                Verdict::Warn,
                format!("by the VXLAN device, at a higher cost: {reason}"),
                "remove the cause, or set `carrier = \"device\"` for this node",
            ),
        };
        Some(Finding {
            id: String::new(),
            name: "carrier".to_owned(),
            about: name.to_string(),
            verdict,
            message,
            advice: advice.to_owned(),
        })
    };
    topology.nodes.iter().filter_map(carrier).collect()
}

fn failed(name: &str, about: &str, message: String, advice: String) -> Finding {
    Finding {
        id: String::new(),
        name: name.to_owned(),
        about: about.to_owned(),
        verdict: Verdict::Fail,
        message,
        advice,
    }
}
