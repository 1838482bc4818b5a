//! Questions about what changes with every packet, answered from the kernel, and requests to drain.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant, SystemTime};

use dataplane::probe::{ProbeFilter, TraceEvent};
pub use dataplane::trace::TraceOrigin;
use dataplane::trace::{Packet, PacketPath};
use model::{BackendState, NodeName};
use serde::{Deserialize, Serialize};
use swim::Acknowledgement;
use tokio::sync::{mpsc, oneshot};

/// Sums of connections by client, server and the server's port.
pub type TrafficSums = BTreeMap<(String, String, u16), dataplane::traffic::TrafficCount>;

/// This node's audit of a service's policy. `denials.json` stores it, so later releases only add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PolicyAudit {
    /// The service, in lowercase.
    pub service: String,
    /// The rules that its tasks on this node had last.
    pub rules: String,
    /// Milliseconds for which a task has run on this node under audit.
    pub observed_ms: u64,
    /// Why records are missing; `None` if none are.
    pub gap: Option<String>,
    /// The names by which its tasks have recently found addresses outside. Only answers have them.
    #[serde(skip)]
    pub names: BTreeMap<String, Vec<IpAddr>>,
}

/// Asks the agent. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Live {
    questions: mpsc::Sender<Question>,
    drains: mpsc::Sender<DrainRequest>,
}

/// Why there is no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unanswered {
    /// The agent is shutting down.
    #[error("netd is shutting down")]
    Stopping,
    /// The data plane is not there, or its tables could not be read.
    #[error("the data plane does not answer: {0}")]
    Dataplane(String),
}

/// Why an endpoint does not drain, or goes on draining.
#[derive(Debug, thiserror::Error)]
pub enum DrainError {
    /// It is not this node's.
    #[error("node {node} has no endpoint {endpoint}: ask the node that has it")]
    Foreign {
        /// Its name.
        endpoint: String,
        /// This node.
        node: NodeName,
    },
    /// One file describes all nodes.
    #[error(
        "in static mode, drain a backend in the topology file: `state = \"draining\"` in `backends`"
    )]
    Static,
    /// The change would be lost on restart.
    #[error("save the list of draining endpoints")]
    Unwritten(#[from] std::io::Error),
}

/// A read of the data plane, with its reply channel.
#[derive(Debug)]
pub enum Question {
    /// Every flow that has not expired.
    Flows(Answer<Vec<Flow>>),
    /// How many flows have not expired.
    FlowCount(Answer<usize>),
    /// Every reason for which a packet has been dropped.
    Drops(Answer<Vec<Drop>>),
    /// The traffic that policies have refused or audited.
    Denials(Answer<Vec<dataplane::Denial>>),
    /// The audits of policies, once their open connections are among the denials.
    Audits(Answer<Vec<PolicyAudit>>),
    /// The connections that tasks have closed.
    Traffic(Answer<TrafficSums>),
    /// Connections of each backend, by its number.
    Loads(Answer<BTreeMap<u32, Load>>),
    /// Objects that the data plane has created for tasks and attached to interfaces.
    Attached(Answer<Attached>),
    /// Input for `doctor`.
    Subject(Answer<dataplane::CheckInput>),
    /// Predict the path of a packet.
    Trace(TraceOrigin, Packet, Answer<PacketPath>),
    /// Trace a client's packets for a duration; `false` while another client is traced.
    Watch(ProbeFilter, Duration, Answer<bool>),
    /// Trace events recorded since then.
    Sightings(Answer<Vec<TraceEvent>>),
}

/// A request that waits for a pass of the agent.
#[derive(Debug)]
pub enum DrainRequest {
    /// Drain an endpoint of this node, or return it to service; acknowledged when all nodes have
    /// applied it.
    Endpoint(
        String,
        BackendState,
        oneshot::Sender<Acknowledgement>,
        Answer<Result<(), DrainError>>,
    ),
    /// Have all endpoints of this node drain, for it is about to leave; how many those are.
    Node(
        oneshot::Sender<Acknowledgement>,
        Answer<Result<usize, DrainError>>,
    ),
}

/// Where one answer goes.
pub type Answer<T> = oneshot::Sender<Result<T, Unanswered>>;

impl Live {
    /// Creates a handle and its receivers. `backlog` is the length of each queue.
    pub fn new(backlog: usize) -> (Self, mpsc::Receiver<Question>, mpsc::Receiver<DrainRequest>) {
        let ((questions, asked), (drains, requested)) =
            (mpsc::channel(backlog), mpsc::channel(backlog));
        (Self { questions, drains }, asked, requested)
    }

    /// Every flow that has not expired, in no particular order.
    pub async fn flows(&self) -> Result<Vec<Flow>, Unanswered> {
        self.ask(Question::Flows).await
    }

    /// How many flows have not expired.
    pub async fn flow_count(&self) -> Result<usize, Unanswered> {
        self.ask(Question::FlowCount).await
    }

    /// Every reason for which a packet has been dropped, with its count.
    pub async fn drops(&self) -> Result<Vec<Drop>, Unanswered> {
        self.ask(Question::Drops).await
    }

    /// The traffic that the policies of this node's tasks have refused or audited.
    pub async fn denials(&self) -> Result<Vec<dataplane::Denial>, Unanswered> {
        self.ask(Question::Denials).await
    }

    /// Adds the open connections of audited tasks to the denials, and returns the audits.
    pub async fn audits(&self) -> Result<Vec<PolicyAudit>, Unanswered> {
        self.ask(Question::Audits).await
    }

    /// The connections that this node's tasks have closed.
    pub async fn traffic(&self) -> Result<TrafficSums, Unanswered> {
        self.ask(Question::Traffic).await
    }

    /// Connections of each backend that this node has picked, by the backend's number.
    pub async fn loads(&self) -> Result<BTreeMap<u32, Load>, Unanswered> {
        self.ask(Question::Loads).await
    }

    /// Lists the objects that the data plane has created for tasks and attached to interfaces.
    pub async fn attached(&self) -> Result<Attached, Unanswered> {
        self.ask(Question::Attached).await
    }

    /// Collects the input for `doctor`.
    pub async fn subject(&self) -> Result<dataplane::CheckInput, Unanswered> {
        self.ask(Question::Subject).await
    }

    /// Predicts the path of a packet on this node.
    pub async fn trace(
        &self,
        place: TraceOrigin,
        packet: Packet,
    ) -> Result<PacketPath, Unanswered> {
        self.ask(|to| Question::Trace(place, packet, to)).await
    }

    /// Has the programs note the packets that `filter` selects for a while; `false` when they note another's.
    pub async fn watch(&self, filter: ProbeFilter, time: Duration) -> Result<bool, Unanswered> {
        self.ask(|to| Question::Watch(filter, time, to)).await
    }

    /// Stops tracing a client and returns its events.
    pub async fn sightings(&self) -> Result<Vec<TraceEvent>, Unanswered> {
        self.ask(Question::Sightings).await
    }

    /// Has an endpoint of this node drain, or take part again, and waits until all nodes have applied it.
    pub async fn drain(
        &self,
        endpoint: String,
        state: BackendState,
    ) -> Result<Result<Acknowledgement, DrainError>, Unanswered> {
        let (told, known) = oneshot::channel();
        let taken = request(&self.drains, |to| {
            DrainRequest::Endpoint(endpoint, state, told, to)
        })
        .await?;
        if let Err(error) = taken {
            return Ok(Err(error));
        }
        Ok(Ok(known.await.map_err(|_| unapplied())?))
    }

    /// Drains an endpoint, and asks again until `limit`. Returns the live nodes that have not confirmed it; none if the
    /// endpoint is gone, or no node can be notified.
    pub async fn drain_within(&self, endpoint: &str, limit: Duration) -> Vec<NodeName> {
        let (begin, mut missing) = (Instant::now(), None::<Vec<_>>);
        while let Ok(Ok(known)) = self
            .drain(endpoint.to_owned(), BackendState::Draining)
            .await
        {
            // A confirmation in any round is enough.
            let missing = missing.get_or_insert_with(|| known.missing.clone());
            missing.retain(|it| known.missing.contains(it));
            if missing.is_empty() || begin.elapsed() >= limit {
                return missing.clone();
            }
        }
        Vec::new()
    }

    /// Has all endpoints of this node drain for good, and waits until all nodes have applied it. Returns how
    /// many they are, too.
    pub async fn depart(&self) -> Result<Result<(usize, Acknowledgement), DrainError>, Unanswered> {
        let (told, known) = oneshot::channel();
        let endpoints = match request(&self.drains, |to| DrainRequest::Node(told, to)).await? {
            Ok(endpoints) => endpoints,
            Err(error) => return Ok(Err(error)),
        };
        Ok(Ok((endpoints, known.await.map_err(|_| unapplied())?)))
    }

    async fn ask<T>(&self, question: impl FnOnce(Answer<T>) -> Question) -> Result<T, Unanswered> {
        request(&self.questions, question).await
    }
}

async fn request<R, T>(
    queue: &mpsc::Sender<R>,
    request: impl FnOnce(Answer<T>) -> R,
) -> Result<T, Unanswered> {
    let (answer, answered) = oneshot::channel();
    let sent = queue.send(request(answer)).await;
    sent.map_err(|_| Unanswered::Stopping)?;
    answered.await.map_err(|_| Unanswered::Stopping)?
}

fn unapplied() -> Unanswered {
    Unanswered::Dataplane("the change was saved, but not applied".to_owned())
}

/// A flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Number of the network in which client and backend meet: a VNI.
    pub net: u32,
    /// IP protocol number.
    pub protocol: u8,
    /// The client, as the server sees it.
    pub client: SocketAddr,
    /// Address that the client dialled; `None` for a flow that is not translated.
    pub frontend: Option<SocketAddr>,
    /// The number of the backend, 0 for a flow that is not translated.
    pub backend: u32,
    /// Where packets go; `None` where another node translates.
    pub server: Option<SocketAddr>,
    /// The number of the service, 0 for a flow that is not translated.
    pub service: u32,
    /// Where it is in its life.
    pub state: FlowState,
    /// Where it came from or goes to.
    pub direction: Direction,
    /// Since its last packet.
    pub idle: Duration,
    /// Until it is forgotten, if no packet comes.
    pub expires: Duration,
    /// From the client.
    pub forward: Transfer,
    /// To the client.
    pub reply: Transfer,
}

/// Where a flow is in its life. The first four are TCP's, the last two everything else's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowState {
    /// TCP that has not been answered.
    Syn,
    /// TCP that has.
    Established,
    /// One side has closed the connection.
    Closing,
    /// Both have, or one has reset the connection.
    Closed,
    /// Nothing has come back.
    OneWay,
    /// Both sides have spoken.
    Answered,
}

/// Where a flow came from or goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Both ends meet here.
    Local,
    /// Its backend is on the node with this underlay address.
    To(IpAddr),
    /// It entered at the node with this underlay address.
    From(IpAddr),
}

/// Packets and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfer {
    /// Packets.
    pub packets: u64,
    /// Bytes of whole frames.
    pub bytes: u64,
}

/// A reason for which packets are dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drop {
    /// Its number.
    pub number: u32,
    /// Its name: `no-backend`.
    pub reason: &'static str,
    /// Human-readable explanation.
    pub description: &'static str,
    /// How often, since the data plane was made.
    pub count: u64,
    /// The last packet of which a sample was taken since netd started.
    pub last: Option<Sample>,
}

/// A dropped packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// When.
    pub time: SystemTime,
    /// Name of the interface, or its number when that is gone.
    pub interface: String,
    /// Number of the network, 0 when the packet was in none.
    pub net: u32,
    /// IP protocol number, 0 when unknown.
    pub protocol: u8,
    /// Source, with port 0 when there is none; `None` when the packet was not understood that far.
    pub source: Option<SocketAddr>,
    /// Destination, likewise.
    pub destination: Option<SocketAddr>,
    /// Bytes of the whole frame.
    pub length: u32,
}

/// Connections of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Answered, and not ended.
    pub active: u64,
    /// Not answered yet.
    pub inactive: u64,
    /// Ever given to it.
    pub total: u64,
}

/// Objects created by the data plane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attached {
    /// The programs, by name, with the interfaces that they are attached to.
    pub programs: BTreeMap<String, Vec<String>>,
    /// Attachments of tasks on this node, by the endpoint's name.
    pub endpoints: BTreeMap<String, Interface>,
    /// Entries that the flow table has room for.
    pub flow_capacity: u64,
    /// Usage of the maps.
    pub maps: Vec<dataplane::MapUsage>,
    /// The results of probes for routing without encapsulation.
    pub paths: dataplane::Paths,
    /// The largest outer packet to each other node in bytes, by underlay address.
    pub path_mtus: BTreeMap<IpAddr, u32>,
    /// The host's firewall; `None` without one.
    pub firewall: Option<dataplane::HostFirewall>,
}

/// A task's attachment as it is in the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// Name of the node's end.
    pub host: String,
    /// Ethernet address of the task's end, as `02:00:00:00:00:01`.
    pub mac: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_drain_asks_a_busy_node_again_until_its_limit() {
        for (limit, missing, requests) in [(Duration::MAX, 0, 3), (Duration::ZERO, 1, 1)] {
            let ((questions, _), (drains, mut received)) = (mpsc::channel(1), mpsc::channel(1));
            let agent = tokio::spawn(async move {
                let mut count = 0;
                while let Some(DrainRequest::Endpoint(_, _, known, taken)) = received.recv().await {
                    count += 1;
                    taken.send(Ok(Ok(()))).unwrap();
                    let missing = vec![if count < 3 { "n2" } else { "n3" }.parse().unwrap()];
                    known
                        .send(Acknowledgement {
                            members: 1,
                            missing,
                            after: Duration::ZERO,
                        })
                        .unwrap();
                }
                count
            });
            let left = Live { questions, drains }.drain_within("web", limit).await;
            assert_eq!((left.len(), agent.await.unwrap()), (missing, requests));
        }
    }
}
