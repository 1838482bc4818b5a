//! Services of a manager for other nodes.

use control::ca::{BadToken, JoinSecret};
use control::command::add_node;
use control::{JoinObstacle, Node, Origin, Service, State, prepare_join};
use formats::Format;
use model::Id;
use model::spec::Role;
use raft::{Log, Manager};
use rpc::{
    Applicant, BlobPart, BlobQuery, Candidate, Chain, Denied, FromManager, FromNode, Identity,
    LogEvent, LogQuery, MessageReceiver, MessageSender, Services, Session, Tls, Tunnel,
};
use tokio::sync::RwLock;
use tokio::time::sleep;

use super::blobs::BlobBroker;
use super::dispatcher;
use super::encryption::{UNTIL_SENT, send_probe, test_tunnel_ports};
use super::image_copies::Coordinator;
use super::issuing::issue;
use super::other_nodes::OtherNodes;
use super::state_dir::StateDir;
use super::task_logs::LogBroker;
use super::tunnels::TunnelBroker;
use workloads::host::random;
use workloads::images::Images;

/// Implementation of [`Services`] on this node's manager.
#[derive(Debug)]
pub(super) struct ManagerServices {
    pub(super) log: Log,
    pub(super) manager: Manager,
    pub(super) dir: StateDir,
    pub(super) notifier: dispatcher::Notifier,
    /// Credentials for signing servers.
    pub(super) tls: Tls,
    /// Forwards logs of tasks.
    pub(super) logs: LogBroker,
    /// Forwards images between nodes.
    pub(super) blobs: BlobBroker,
    /// Chooses the nodes that keep images.
    pub(super) copies: Coordinator,
    /// Connects managers with the API of nodes.
    pub(super) tunnels: TunnelBroker,
    /// The images of this node.
    pub(super) images: Images,
    pub(super) others: OtherNodes,
    /// Locked for writing while the nodes begin to encrypt for a joining node. Concurrent joins wait for that, too.
    pub(super) switch: RwLock<()>,
}

impl ManagerServices {
    /// Adds a joining node. If encryption begins with it, the node gets its certificate only when the others have
    /// stopped sending plain packets: none may be sent to its public address.
    async fn admit(
        &self,
        state: &State,
        (secret, candidate): (JoinSecret, Candidate),
        request: &[u8],
    ) -> Result<Chain, Denied> {
        let cluster = state.cluster().ok_or(Denied::Unavailable)?;
        let role = cluster.trust.secrets.role(&secret).ok_or(BadToken)?;
        let mut switch = None;
        if let Some(end) = candidate.end {
            let begins = state.check_join(end);
            if begins == Err(JoinObstacle::Untested) {
                send_probe((end.address, end.port).into()).await;
            }
            if begins? {
                switch = Some(self.switch.write().await);
                // A concurrent join may have begun encryption meanwhile.
                let tested = test_tunnel_ports(&self.others, &self.manager.state()).await;
                tested.map_err(JoinObstacle::Unprepared)?;
            }
        }
        let node = Id::new(random());
        let certificate = issue(state, &self.tls, request, (node, role)).await?;
        let adding = self.manager.command(|draft| {
            let begins = check_room(draft).and_then(|()| match candidate.end {
                Some(end) => Ok(prepare_join(draft, end)?),
                None => Ok(false),
            });
            if begins.is_ok() {
                add_node(draft, node, role)?;
                draft.change::<Node>(node, |added| {
                    added.spec.availability = candidate.availability
                });
            }
            Ok(begins)
        });
        if adding.await.map_err(|_| Denied::Unavailable)?? {
            sleep(UNTIL_SENT).await;
        }
        if switch.is_none() {
            drop(self.switch.read().await);
        }
        Ok(certificate)
    }
}

impl Services for ManagerServices {
    fn format(&self) -> Format {
        self.manager.state().format()
    }

    fn knows(&self, node: &Identity) -> bool {
        let state = self.manager.state();
        // A manager that has just been added to the log has no state yet.
        state.cluster().is_none() || state.get::<Node>(node.node).is_some()
    }

    fn may_be_behind(&self) -> bool {
        !self.log.has_leader()
    }

    fn is_manager(&self, node: &Identity) -> bool {
        let state = self.manager.state();
        if has_manager(&state, node.node) {
            return true;
        }
        // Without a leader that it knows, this manager may be behind: the entries it lacks may come from a new one.
        let leader = self.log.leader().filter(|_| self.log.has_leader());
        !state.managers().any(|manager| Some(manager.raft) == leader)
    }

    async fn log(&self, node: Identity, format: Format, request: Vec<u8>) -> Vec<u8> {
        if has_manager(&self.manager.state(), node.node) {
            self.log.handle(format, &request).await
        } else {
            self.log.handle_unconfirmed(format, &request).await
        }
    }

    async fn certificate(&self, applicant: Applicant, request: Vec<u8>) -> Result<Chain, Denied> {
        let state = self.manager.latest().await;
        let state = state.map_err(|_| Denied::Unavailable)?;
        match applicant {
            Applicant::Node(identity) => {
                let node = state.get::<Node>(identity.node).ok_or(Denied::Removed)?;
                issue(&state, &self.tls, &request, (node.id, node.role)).await
            }
            Applicant::Joining(secret, candidate) => {
                self.admit(&state, (secret, candidate), &request).await
            }
        }
    }

    async fn session(
        &self,
        node: Identity,
        origin: Origin,
        session: Session<FromManager, FromNode>,
    ) {
        let logs = self.logs.register(node.node);
        let blobs = self.blobs.register((node.node, node.role));
        let tunnels = self.tunnels.register(node.node);
        let place = (&self.manager, &self.dir);
        let requests = (logs, blobs, tunnels);
        dispatcher::attend(
            place,
            (&self.notifier, &self.copies),
            (node.node, origin),
            session,
            requests,
        )
        .await;
        self.logs.unregister(node.node);
        self.blobs.unregister(node.node);
        self.tunnels.unregister(node.node);
    }

    async fn send_logs(&self, node: Identity, query: LogQuery, sender: MessageSender<LogEvent>) {
        let logs = &self.logs;
        logs.answer(&self.manager, node.node, query, sender).await;
    }

    async fn receive_logs(
        &self,
        node: Identity,
        request: u64,
        receiver: MessageReceiver<LogEvent>,
    ) {
        self.logs.receive(node.node, request, receiver).await;
    }

    async fn send_blob(&self, node: Identity, query: BlobQuery, sender: MessageSender<BlobPart>) {
        let blobs = &self.blobs;
        blobs.answer(&self.images, node.node, query, sender).await;
    }

    async fn receive_blob(
        &self,
        node: Identity,
        request: u64,
        receiver: MessageReceiver<BlobPart>,
    ) {
        self.blobs.receive(node.node, request, receiver).await;
    }

    async fn open_tunnel(&self, from: Identity, to: Id, tunnel: Tunnel) {
        let is_allowed =
            |state: &State| has_manager(state, from.node) && state.get::<Node>(to).is_some();
        let forbidden = async {
            let mut index = 0;
            while is_allowed(&self.manager.state()) {
                index = self.manager.changed(index).await;
            }
        };
        tokio::select! {
            () = self.tunnels.open(to, tunnel) => {}
            () = forbidden => {}
        }
    }

    async fn accept_tunnel(&self, node: Identity, request: u64, tunnel: Tunnel) {
        self.tunnels.accept(node.node, request, tunnel);
    }

    async fn serve_api(&self, node: Identity, tunnel: Tunnel) {
        let has_api_task = runs_api_task(&self.manager.state(), node.node);
        let is_allowed = |state: &State| {
            state.get::<Node>(node.node).is_some()
                && (!has_api_task || runs_api_task(state, node.node))
        };
        let forbidden = async {
            let mut index = 0;
            while is_allowed(&self.manager.state()) {
                index = self.manager.changed(index).await;
            }
        };
        tokio::select! {
            () = self.others.serve_client(tunnel, has_api_task) => {}
            () = forbidden => {}
        }
    }
}

/// Whether a node has a task that gets a socket of the API.
fn runs_api_task(state: &State, node: Id) -> bool {
    let mut alive = state
        .tasks_on(node)
        .filter(|it| !it.status.state.has_ended());
    alive.any(|task| control::has_api_socket(state.get::<Service>(task.service), task))
}

fn has_manager(state: &State, node: Id) -> bool {
    let node = state.get::<Node>(node);
    node.is_some_and(|it| it.role == Role::Manager)
}

/// Refuses a further node beyond the limit.
fn check_room(state: &State) -> Result<(), Denied> {
    const MAX_NODES: u64 = 16_384;
    if state.node_count() as u64 >= MAX_NODES {
        return Err(Denied::Full(MAX_NODES));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use control::Draft;

    use super::*;

    #[test]
    fn the_node_beyond_the_limit_is_refused_with_its_number() {
        let mut draft = Draft::new(&State::default(), workloads::host::now(), 0);
        for number in 1..=16_384 {
            check_room(&draft).unwrap();
            add_node(&mut draft, Id::new(number), Role::Worker).unwrap();
        }
        let refusal = check_room(&draft).unwrap_err().to_string();
        assert_eq!(refusal, "a cluster can have at most 16384 nodes");
    }
}
