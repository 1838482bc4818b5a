//! openraft's requests to other members.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use formats::Format;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::durable::Durable;
use crate::transport::{Answer, Member, Transport, Unreachable};
use crate::wire::{
    self, AppendAnswer, Envelope, LogId, Request, SnapshotAnswer, SnapshotFault, Types, Vote,
    VoteAnswer,
};
use crate::write_format::WriteFormat;

/// Creates a [`MemberClient`] for each member.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) durable: Durable,
    pub(crate) write_format: WriteFormat,
    pub(crate) contacts: Contacts,
}

/// Time of each follower's last answer to this member as the leader. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts(Arc<Mutex<BTreeMap<u64, Instant>>>);

impl Contacts {
    fn record(&self, member: u64) {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.insert(member, Instant::now());
    }

    /// Time since the last answer; `None` without one.
    pub(crate) fn silence(&self, member: u64) -> Option<Duration> {
        let times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.get(&member).map(Instant::elapsed)
    }
}

/// Sends requests to one member.
pub(crate) struct MemberClient {
    transport: Arc<dyn Transport>,
    to: Member,
    durable: Durable,
    write_format: WriteFormat,
    contacts: Contacts,
    /// The present `AppendEntries` request. openraft gives up after the heartbeat interval, 100 ms, and sends the same
    /// request again: a large entry would never arrive, nor any answer from a distant member. The mutex only makes the
    /// future `Sync`.
    under_way: Mutex<Option<(AppendId, PendingRequest)>>,
}

/// Identifies an `AppendEntries` request: the vote, the entry before the first one, and the last one.
type AppendId = (Vote, Option<LogId>, Option<LogId>);

type Answered<T, E = openraft::error::Infallible> =
    Result<T, RPCError<u64, String, RaftError<u64, E>>>;

/// Time after which an unanswered heartbeat is sent again: the member may have been unreachable.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// A request whose answer has not arrived.
pub(crate) struct PendingRequest {
    since: Instant,
    answer: Answer,
    format: Format,
    name: &'static str,
}

/// The other log has stopped, or its answer is malformed.
#[derive(Debug, thiserror::Error)]
#[error("no answer from the log")]
struct NoAnswer;

impl MemberClient {
    fn ask(&self, request: Request) -> PendingRequest {
        ask(
            (&*self.transport, self.write_format.spoken()),
            &self.to,
            request,
        )
    }
}

/// Sends a request in a format that the member knows.
pub(crate) fn ask(
    (transport, format): (&dyn Transport, Format),
    to: &Member,
    request: Request,
) -> PendingRequest {
    let name = request.answer();
    let envelope = Envelope { to: to.id, request };
    let request = wire::encode(format, "Envelope", &envelope);
    PendingRequest {
        since: Instant::now(),
        answer: transport.send(to, format, request),
        format,
        name,
    }
}

impl PendingRequest {
    /// The answer; `None` if it is malformed.
    pub(crate) async fn answer<T: DeserializeOwned>(&mut self) -> Result<Option<T>, Unreachable> {
        let answer = (&mut self.answer).await?;
        Ok(formats::decode(self.format, self.name, &answer).ok())
    }

    async fn answered<T, E>(&mut self) -> Answered<T, E>
    where
        T: DeserializeOwned,
        E: std::error::Error,
    {
        let answer = self.answer().await;
        let answer = answer.map_err(|error| openraft::error::Unreachable::new(&error))?;
        answer.ok_or_else(no_answer)
    }
}

fn no_answer<E: std::error::Error>() -> RPCError<u64, String, RaftError<u64, E>> {
    NetworkError::new(&NoAnswer).into()
}

impl RaftNetworkFactory<Types> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, id: u64, address: &String) -> MemberClient {
        let address = address.clone();
        MemberClient {
            transport: self.transport.clone(),
            to: Member { id, address },
            durable: self.durable.clone(),
            write_format: self.write_format.clone(),
            contacts: self.contacts.clone(),
            under_way: Mutex::default(),
        }
    }
}

impl RaftNetwork<Types> for MemberClient {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        if let Some(committed) = request.leader_commit {
            // Followers have committed entries on disk. They must not learn that an entry is committed before it is on
            // the leader's disk, too.
            let durable = self.durable.wait_for(committed.index).await;
            durable.map_err(|fault| openraft::error::Unreachable::new(&fault))?;
        }
        let last = request.entries.last().map(|last| last.log_id);
        let sent = (request.vote, request.prev_log_id, last);
        let under_way = self.under_way.get_mut();
        let under_way = under_way.unwrap_or_else(PoisonError::into_inner);
        let is_usable =
            |request: &PendingRequest| last.is_some() || request.since.elapsed() < HEARTBEAT;
        let same = under_way.take();
        let same = same.filter(|(before, request)| *before == sent && is_usable(request));
        let member = (&*self.transport, self.write_format.spoken());
        let send = || ask(member, &self.to, Request::Append(request.into()));
        let (_, request) = under_way.insert(same.unwrap_or_else(|| (sent, send())));
        let answer: Answered<AppendAnswer> = request.answered().await;
        *under_way = None;
        let answer = answer?;
        self.contacts.record(self.to.id);
        answer.map(Into::into).map_err(|()| no_answer())
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let answer: SnapshotAnswer = self
            .ask(Request::Snapshot(request.into()))
            .answered()
            .await?;
        answer.map(Into::into).map_err(|fault| match fault {
            SnapshotFault::APIError(error) => {
                RemoteError::new(self.to.id, RaftError::APIError(error.into())).into()
            }
            SnapshotFault::Fatal => no_answer(),
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Answered<VoteResponse<u64>> {
        let answer: VoteAnswer = self.ask(Request::Vote(request.into())).answered().await?;
        answer.map(Into::into).map_err(|()| no_answer())
    }

    /// Shorter than the election timeout, so that a member that returns does not start an election.
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(Duration::from_millis(150)))
    }
}
