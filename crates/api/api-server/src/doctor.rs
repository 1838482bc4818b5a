use api::{Finding, MemberState, Verdict};
use control::problems::Code;
use model::{Carrier, NodeName};
use topology::Node;

use super::names::Names;
use super::refusal::Refusal;
use super::{encryption, public_addresses, status};
use crate::managed::problems;
use crate::{Handle, ThisNode};
use agent::{self, Unanswered};

/// Checks take as long as other nodes are waited for: they run beside everything else.
pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<Finding>, Refusal> {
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
    let of_cluster = of_cluster(agent).await?;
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
        .chain(disk(agent))
        .chain(of_cluster)
        .chain(carriers(&state))
        .chain(encryption::check(agent))
        .chain(bypasses)
        .chain(public_addresses::check(agent))
        .chain(found.into_iter().map(|it| finding(&names, it)));
    let mut findings = Vec::from_iter(findings);
    explain_dead_nodes(agent, &mut findings).await;
    let numbered = findings
        .into_iter()
        .zip(1..)
        .map(|(finding, number): (_, u32)| Finding {
            id: number.to_string(),
            ..finding
        });
    Ok(numbered.collect())
}

/// On a manager, the problems of the cluster and the ages of backups. The checks of this host cover its own disk and faults.
async fn of_cluster(agent: &ThisNode) -> Result<Vec<Finding>, Refusal> {
    let Ok(manager) = agent.manager() else {
        return Ok(floating_addresses(agent)
            .chain(stuck_volumes(agent))
            .collect());
    };
    let isolation = problems::confirm_quorum(agent, &manager).await;
    let own = agent.state.borrow().node.to_string();
    let all = problems::find(agent, &manager, isolation).await?;
    let others = all.iter().filter(|problem| {
        ![Code::DiskFull, Code::NodeFault].contains(&problem.code) || problem.object != own
    });
    let findings = others.cloned().map(|problem| {
        // `netctl cluster upgrade` stops at a check that fails, and judges nodes and services by itself.
        let (name, verdict) = match problem.code.topic() {
            "backup" => ("backup", Verdict::Fail),
            "move" => ("drain", Verdict::Fail),
            "copy" => ("volume", Verdict::Fail),
            "address" => ("floating-address", Verdict::Fail),
            _ => (problem.code.name(), Verdict::Warn),
        };
        let place = problem.next_on.map(|node| format!(" on {node}"));
        let advice = format!("run `{}`{}", problem.next, place.unwrap_or_default());
        Finding {
            verdict,
            ..failed(name, &problem.object, problem.cause, advice)
        }
    });
    let backups = crate::managed::backup::status::findings(&manager.state());
    Ok(findings.chain(backups).collect())
}

fn floating_addresses(agent: &Handle) -> impl Iterator<Item = Finding> {
    crate::managed::address::faults(agent)
        .into_iter()
        .map(|(address, fault)| {
            let advice = "see `netctl address ls --no-trunc` and `netctl member ls`".to_owned();
            failed("floating-address", &address.to_string(), fault, advice)
        })
}

/// On a worker, the volumes that keep its drain from ending.
fn stuck_volumes(agent: &Handle) -> Vec<Finding> {
    let assignment = agent.containers.assigned().get();
    let mut nodes = assignment.all::<control::Node>();
    let drained = nodes.find(|node| node.spec.availability == model::spec::Availability::Drain);
    let used = assignment
        .volumes()
        .filter(|volume| volume.moving.is_none() && !volume.users.is_empty());
    let stuck = used.filter_map(|volume| {
        let reason = &volume.failure.as_ref()?.reason;
        Some(failed(
            "drain",
            &drained?.description.hostname,
            format!("volume {} cannot leave: {reason}", volume.name),
            "remove the cause and repeat the drain, or use `netctl volume move`".to_owned(),
        ))
    });
    stuck.collect()
}

fn disk(agent: &Handle) -> Option<Finding> {
    let (verdict, advice) = match status::full_disk(agent) {
        Some(problem) => (Verdict::Warn, problem.needed),
        None => (Verdict::Ok, String::new()),
    };
    Some(Finding {
        verdict,
        ..failed("disk", "", status::disk(agent)?.describe(), advice)
    })
}

/// A node that gossip has lost answers on no port. So the advice to open the ports of tunnels would mislead.
async fn explain_dead_nodes(agent: &Handle, findings: &mut [Finding]) {
    let mut members = crate::member::list(agent).await.unwrap_or_default();
    members.retain(|member| matches!(member.state, MemberState::Dead | MemberState::Left));
    let of_tunnels = findings.iter_mut().filter(|finding| {
        finding.verdict == Verdict::Fail && ["tunnel", "encryption"].contains(&&*finding.name)
    });
    for finding in of_tunnels {
        if members.iter().any(|member| member.name == finding.about) {
            finding.message = format!(
                "{} is down: it does not answer gossip either",
                finding.about
            );
            "start the node, or repair the network to it".clone_into(&mut finding.advice);
        }
    }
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
    let error = workloads::build::installed()
        .err()
        .filter(|it| !matches!(it, workloads::build::BuildError::NoBuildah))?;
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
