//! Carries out the effects of the election. Those that wait for the network or for a program run as tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use dataplane::floating::{
    FloatingError, Host, announce, answering, is_ping_forbidden, machine_name, probe, reaches_any,
};
use gossip::floating::{
    Answer, Echoes, Effect, HookVerb, Input, Observation, Placement, Question, RequestId,
};
use model::chain;
use model::edge::{Eligible, Holders, InterfaceChoice};
use swim::Cluster;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{info, warn};

use super::keeper::KeeperProcess;
use super::listeners::Listeners;
use super::placement::TopologyPlacement;
use super::{hook, replies};
use crate::answer::DataplaneView;

pub(super) struct Executor {
    host: Host,
    /// The node's Ethernet addresses, if a probe has needed them since the last observation.
    macs: Option<Arc<[[u8; 6]]>>,
    listeners: Listeners,
    hook: Option<PathBuf>,
    /// The last call of the hook for each address.
    calls: BTreeMap<IpAddr, AbortHandle>,
    keeper: KeeperProcess,
    cluster: watch::Receiver<Option<Cluster>>,
    view: watch::Receiver<Arc<DataplaneView>>,
    eligible: watch::Sender<Eligible>,
    holders: watch::Sender<BTreeMap<IpAddr, Holders>>,
    tasks: JoinSet<Option<Input>>,
}

impl Executor {
    pub(super) fn new(
        instance: String,
        hook: Option<PathBuf>,
        cluster: watch::Receiver<Option<Cluster>>,
        view: watch::Receiver<Arc<DataplaneView>>,
        eligible: watch::Sender<Eligible>,
    ) -> Result<Self, FloatingError> {
        let holders = watch::Sender::default();
        tokio::spawn(replies::run(holders.subscribe(), view.clone()));
        Ok(Self {
            host: Host::open(&instance)?,
            macs: None,
            listeners: Listeners::default(),
            keeper: KeeperProcess::new(instance, hook.is_some()),
            hook,
            calls: BTreeMap::new(),
            cluster,
            view,
            eligible,
            holders,
            tasks: JoinSet::new(),
        })
    }

    /// The next answer of a task; `None` if no task is left.
    pub(super) async fn next_answer(&mut self) -> Option<Input> {
        loop {
            if let Ok(Some(answer)) = self.tasks.join_next().await? {
                return Some(answer);
            }
        }
    }

    /// Returns the answer if it is there at once.
    pub(super) async fn carry_out(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Observe { choices, ports_at } => match self.observe(choices, ports_at).await {
                Ok(observation) => return Some(Input::Observed(observation)),
                Err(error) => warn!(error = chain(&error), "cannot update floating addresses"),
            },
            Effect::Lease {
                address,
                interface,
                seconds,
            } => {
                let leased = self.host.lease(&interface, address, seconds).await;
                return Some(Input::Leased(
                    address,
                    leased.map_err(|error| chain(&error)),
                ));
            }
            Effect::Release(address) => {
                if let Err(error) = self.host.release(address).await {
                    warn!(%address, error = chain(&error), "cannot release a floating address");
                }
            }
            Effect::Announce(address, interface) => {
                let sent = announce(&interface, address).map_err(|error| error.to_string());
                return Some(Input::Announced(address, sent));
            }
            Effect::Publish(changes) => {
                if let Err(error) = self.gossip()?.write(changes).await {
                    warn!(%error, "cannot publish this node's floating addresses");
                }
            }
            Effect::Probe(request, question) => {
                let error = self.probe(request, question).await.err()?;
                return Some(Input::Probed(request, Answer::Failed(chain(&error))));
            }
            Effect::PingNode { node, tunnel_end } => {
                let ping = move || Some(Input::NodePinged(node, ping(node, tunnel_end)));
                self.tasks.spawn_blocking(ping);
            }
            Effect::ListNeighbours(interface) => {
                let known = self.host.neighbours(&interface).await;
                return Some(Input::Neighbours(interface, known));
            }
            Effect::AskNeighbour(interface, neighbour) => {
                let is_answered = self.host.question(&interface, neighbour);
                let reply = Input::NeighbourReplied(interface.index, neighbour);
                self.tasks
                    .spawn_blocking(move || is_answered().then_some(reply));
            }
            Effect::RunHook(request, verb) => self.run_hook(request, verb),
            Effect::KillHook(address) => self.calls.remove(&address)?.abort(),
            Effect::Keep(node, standbys) => {
                self.keeper.replace(node, standbys, self.gossip()).await;
            }
            Effect::RedirectReplies(holders) => drop(self.holders.send_replace(holders)),
            Effect::Store(eligible) => drop(self.eligible.send_replace(eligible)),
            Effect::LogClaim(address, claim) if claim.is_holder() => {
                info!(%address, term = claim.term, "floating address taken");
            }
            Effect::LogClaim(address, claim) => {
                info!(%address, now = ?claim.stance, "floating address released");
            }
            Effect::LogHookFault(fault) => warn!(fault, "the address hook has failed"),
        }
        None
    }

    fn gossip(&self) -> Option<Cluster> {
        self.cluster.borrow().clone()
    }

    async fn observe(
        &mut self,
        choices: BTreeSet<InterfaceChoice>,
        ports_at: Option<Vec<IpAddr>>,
    ) -> Result<Observation, FloatingError> {
        self.host.observe().await?;
        self.macs = None;
        let mut interfaces = BTreeMap::new();
        for choice in choices {
            let found = self.host.interface(&choice).await;
            interfaces.insert(choice, found);
        }
        let topology = self.view.borrow().topology.clone();
        let ports = topology.as_ref().zip(ports_at).and_then(|(topology, at)| {
            let ports = self.listeners.ports(topology, &at);
            ports
                .inspect_err(
                    |error| warn!(%error, "cannot read the ports of this node's processes"),
                )
                .ok()
        });
        let placement = |topology| -> Arc<dyn Placement> { Arc::new(TopologyPlacement(topology)) };
        Ok(Observation {
            addresses: self.host.addresses(),
            interfaces,
            placement: topology.map(placement),
            ports,
        })
    }

    async fn probe(&mut self, request: RequestId, question: Question) -> Result<(), FloatingError> {
        let probed = move |answer: io::Result<Answer>| {
            let answer = answer.unwrap_or_else(|error| Answer::Failed(error.to_string()));
            Some(Input::Probed(request, answer))
        };
        match question {
            Question::Members => {
                let gossip = self.gossip();
                self.tasks.spawn(async move {
                    let is_heard = match gossip {
                        Some(gossip) => gossip.is_heard().await,
                        None => false,
                    };
                    probed(Ok(reply_if(is_heard)))
                })
            }
            Question::Ping(targets) => self
                .tasks
                .spawn_blocking(move || probed(reaches_any(&targets).map(reply_if))),
            Question::Owner(interface) => {
                let own = match self.macs.take() {
                    Some(macs) => macs,
                    None => self.host.macs().await?.into(),
                };
                self.macs = Some(own.clone());
                let named = |mac| Answer::ReplyFrom(machine_name(mac));
                self.tasks.spawn_blocking(move || {
                    let owner = probe(&interface, request.address, &own);
                    probed(owner.map(|owner| owner.map_or(Answer::Silence, named)))
                })
            }
        };
        Ok(())
    }

    fn run_hook(&mut self, request: RequestId, verb: HookVerb) {
        let program = self.hook.clone();
        let call = self.tasks.spawn(async move {
            let result = hook::call(&program?, verb, request.address).await;
            Some(Input::HookEnded(request, result))
        });
        self.calls.retain(|_, call| !call.is_finished());
        self.calls.insert(request.address, call);
    }
}

const fn reply_if(is_answered: bool) -> Answer {
    if is_answered {
        Answer::Reply
    } else {
        Answer::Silence
    }
}

fn ping(node: IpAddr, tunnel_end: Option<IpAddr>) -> Echoes {
    let targets = Vec::from_iter(tunnel_end.into_iter().chain([node]));
    let answered = answering(&targets).unwrap_or_default();
    let is_tunnelled = tunnel_end.is_some_and(|end| answered.contains(&end));
    Echoes {
        is_direct: answered.contains(&node),
        is_tunnelled,
        is_forbidden: !is_tunnelled && tunnel_end.is_some_and(is_ping_forbidden),
    }
}
