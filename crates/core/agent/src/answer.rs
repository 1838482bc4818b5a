//! Answers the API's questions from the kernel. Reads never wait for the agent, whose pass may take seconds.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use crate::traffic::Closed;
use crate::{
    Answer, Applied, Attached, BackendLoad as Load, Direction, Drop, Flow, FlowState, Interface,
    PolicyAudit, Question, Sample, Transfer, Unanswered,
};
use dataplane::{CheckInput, NetId, Reader, Status, mac_of, mac_text};
use model::{NodeName, chain};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use topology::Topology;
use tracing::warn;

use crate::denials::{DenialLog, Services, TaskPolicies};
use crate::saved::now_ms;

/// Most questions that are answered at once: a list of flows may take much memory.
const THREADS: usize = 4;

/// The data plane as of the agent's last pass.
#[derive(Debug)]
pub(crate) struct DataplaneView {
    pub(crate) node: NodeName,
    pub(crate) bpffs: PathBuf,
    pub(crate) reader: Option<Reader>,
    pub(crate) topology: Option<Arc<Topology>>,
    /// All views share it, since the kernel reports each connection once.
    pub(crate) traffic: Arc<Mutex<Closed>>,
    pub(crate) denials: Arc<Mutex<DenialLog>>,
    pub(crate) policies: Arc<TaskPolicies>,
    /// Those of them that the kernel audits.
    pub(crate) audited: Arc<TaskPolicies>,
    pub(crate) resolved: Arc<crate::desired::ResolvedNames>,
}

impl DataplaneView {
    fn with_names(&self, mut audits: Vec<PolicyAudit>) -> Vec<PolicyAudit> {
        for audit in &mut audits {
            let names = self.resolved.get(&audit.service).into_iter().flatten();
            audit.names = names
                .map(|(name, it)| (name.clone(), it.keys().copied().collect()))
                .collect();
        }
        audits
    }

    /// Moves the kernel's denials to their file; `None` without a data plane.
    pub(crate) fn read_denials(
        &self,
        judges_all: bool,
    ) -> Option<Result<Arc<Services>, Box<dyn Error>>> {
        let mut log = self.denials.lock().unwrap_or_else(PoisonError::into_inner);

        Some(log.update(
            self.reader.as_ref()?,
            [&self.policies, &self.audited],
            judges_all,
        ))
    }

    /// Adds the connections that have closed to the traffic map, by the names in this topology, and looks at that.
    pub(crate) fn read_traffic<T>(&self, look: impl FnOnce(&Closed) -> T) -> T {
        let mut traffic = self.traffic.lock().unwrap_or_else(PoisonError::into_inner);
        if let (Some(reader), Some(topology)) = (&self.reader, &self.topology) {
            match reader.closed_connections() {
                Ok(closed) => traffic.add((topology, &self.node), &closed),
                Err(error) => warn!(error = chain(&error), "cannot read the traffic map"),
            }
        }
        look(&traffic)
    }
}

/// Runs until the API has ended.
pub(crate) async fn serve(
    mut questions: mpsc::Receiver<Question>,
    views: watch::Receiver<Arc<DataplaneView>>,
) {
    let mut running = JoinSet::new();
    while let Some(question) = questions.recv().await {
        if running.len() == THREADS {
            running.join_next().await;
        }
        let view = views.borrow().clone();
        running.spawn_blocking(move || answer(&view, question));
    }
}

fn answer(view: &DataplaneView, question: Question) {
    let reader = view.reader.as_ref();
    match question {
        Question::Flows(to) => send(
            to,
            reader.map(|it| Ok(it.flows()?.iter().map(flow).collect())),
        ),
        Question::FlowCount(to) => send(to, reader.map(|it| Ok(it.flow_count()?))),
        Question::Drops(to) => send(
            to,
            reader.map(|it| Ok(it.drops()?.iter().map(dropped).collect())),
        ),
        Question::Denials(to) => send(to, view.read_denials(false).map(|it| Ok(it?.denials()))),
        Question::Audits(to) => send(
            to,
            view.read_denials(true)
                .map(|it| Ok(view.with_names(it?.audits(now_ms())))),
        ),
        Question::Loads(to) => send(
            to,
            reader.map(|it| {
                Ok(it
                    .loads()?
                    .iter()
                    .map(|(id, it)| (*id, backend_load(it)))
                    .collect())
            }),
        ),
        Question::Attached(to) => send(
            to,
            reader.map(|it| Ok(attached(it.status(), view.topology.as_deref()))),
        ),
        Question::Trace(place, packet, to) => {
            send(to, reader.map(|it| Ok(it.trace(&place, packet)?)))
        }
        Question::Watch(client, time, to) => {
            send(to, reader.map(|it| Ok(it.watch(&client, time)?)))
        }
        Question::Sightings(to) => send(to, reader.map(|it| Ok(it.trace_events()?))),
        Question::Traffic(to) => send(to, Some(Ok(view.read_traffic(Closed::sums)))),
        Question::Subject(to) => {
            let input = match reader {
                Some(reader) => reader.check_input(view.bpffs.clone()),
                None => CheckInput::bare(view.bpffs.clone()),
            };
            send(to, Some(Ok(input)));
        }
    }
}

/// `result` is `None` without a data plane.
fn send<T>(to: Answer<T>, result: Option<Result<T, Box<dyn Error>>>) {
    let result = result.unwrap_or_else(|| Err("it is not open".into()));
    // The caller may have stopped waiting.
    drop(to.send(result.map_err(|error| Unanswered::Dataplane(chain(&*error)))));
}

/// Host resources that the data plane uses.
pub(crate) fn applied(status: &Status) -> Option<Applied> {
    let underlay = status.underlay.as_ref()?;
    Some(Applied {
        underlay: underlay.interface.clone(),
        address: underlay.address,
        underlay_mtu: underlay.mtu,
        overlay_mtu: status.overlay_mtu?,
        encrypted_mtu: status.encrypted_mtu?,
        encryption: status.encryption.clone(),
        device: status.device.clone(),
        ways: status.node_routes.clone(),
        firewall: status.firewall_kind.as_ref().map(ToString::to_string),
    })
}

fn flow(flow: &dataplane::Flow) -> Flow {
    let direction = match (flow.via, flow.target) {
        (Some(node), _) => Direction::From(node),
        (None, Some(node)) => Direction::To(node),
        (None, None) => Direction::Local,
    };
    let transfer = |packets, bytes| Transfer { packets, bytes };
    Flow {
        net: flow.net.0,
        protocol: flow.protocol,
        client: flow.client,
        frontend: Some(flow.frontend),
        backend: flow.backend_id,
        server: flow.backend,
        service: flow.service_id,
        state: flow_state(flow.state, flow.protocol),
        direction,
        idle: flow.idle,
        expires: flow.expires,
        forward: transfer(flow.forward.packets, flow.forward.bytes),
        reply: transfer(flow.reply.packets, flow.reply.bytes),
    }
}

/// Only TCP signals the end of a flow.
fn flow_state(state: dataplane::FlowState, protocol: u8) -> FlowState {
    use dataplane::FlowState as Seen;
    let tcp = protocol == model::Protocol::Tcp.number();
    match (state, tcp) {
        (Seen::HalfOpen, true) => FlowState::Syn,
        (Seen::Established, true) => FlowState::Established,
        (Seen::Closing, true) => FlowState::Closing,
        (Seen::Closed, true) => FlowState::Closed,
        (Seen::HalfOpen, false) => FlowState::OneWay,
        (Seen::Established | Seen::Closing | Seen::Closed, false) => FlowState::Answered,
    }
}

fn dropped(drop: &dataplane::Drop) -> Drop {
    let sample = |sample: &dataplane::Sample| Sample {
        time: sample.time,
        interface: sample.interface.clone().unwrap_or_default(),
        net: sample.net.map_or(0, |net| net.0),
        protocol: sample.protocol,
        source: sample.source,
        destination: sample.destination,
        length: sample.length,
    };
    Drop {
        number: drop.reason as u32,
        reason: drop.reason.name(),
        description: drop.reason.description(),
        count: drop.count,
        last: drop.last.as_ref().map(sample),
    }
}

const fn backend_load(load: &dataplane::Load) -> Load {
    Load {
        active: load.active(),
        inactive: load.inactive(),
        total: load.total(),
    }
}

fn attached(status: Status, topology: Option<&Topology>) -> Attached {
    let programs = status.programs.into_iter();
    let interface = |(name, host): (String, String)| {
        let mac = topology
            .and_then(|topology| mac(topology, &name))
            .unwrap_or_default();
        (name, Interface { host, mac })
    };
    Attached {
        programs: programs
            .map(|(name, interfaces)| (name.to_owned(), interfaces.into_iter().collect()))
            .collect(),
        endpoints: status
            .host_interfaces
            .into_iter()
            .map(interface)
            .collect::<BTreeMap<_, _>>(),
        flow_capacity: u64::from(status.flow_capacity),
        maps: status.map_usage,
        paths: status.paths,
        path_mtus: status.path_mtus,
        firewall: status.firewall,
    }
}

fn mac(topology: &Topology, endpoint: &str) -> Option<String> {
    let name: model::EndpointName = endpoint.parse().ok()?;
    let home = &topology.endpoints.get(&name)?.network;
    let net = NetId(topology.network_of(home.as_ref())?.vni.get());
    let settings = topology.interfaces.endpoints.get(&name);
    let stated = settings.and_then(|it| it.mac);
    Some(mac_text(stated.unwrap_or_else(|| mac_of(net, endpoint))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tcp_flows_have_a_beginning_and_an_end() {
        use dataplane::FlowState as Seen;
        assert_eq!(flow_state(Seen::HalfOpen, 6), FlowState::Syn);
        assert_eq!(flow_state(Seen::Closed, 6), FlowState::Closed);
        assert_eq!(flow_state(Seen::HalfOpen, 17), FlowState::OneWay);
        assert_eq!(flow_state(Seen::Closed, 17), FlowState::Answered);
    }

    #[test]
    fn an_error_is_told_with_its_causes() {
        let error = anyhow::anyhow!("no such map").context("read flows");
        assert_eq!(chain(error.as_ref()), "read flows: no such map");
    }
}
