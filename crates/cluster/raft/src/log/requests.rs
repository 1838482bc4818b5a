//! Answers to requests of other members.

use formats::Format;
use openraft::error::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, VoteRequest,
};
use tokio::time::Instant;

use super::{Log, within_timeout};
use crate::wire::{
    self, AppendAnswer, Envelope, Request, SnapshotAnswer, SnapshotFault, Types, VoteAnswer,
};

impl Log {
    /// Answers a request of another manager's [`Transport`] in the same format. The answer is empty if the request is
    /// for another member.
    pub async fn handle(&self, format: Format, request: &[u8]) -> Vec<u8> {
        match formats::decode(format, "Envelope", request) {
            Ok(Envelope { to, request }) if to == self.id => self.answer(format, request).await,
            _ => Vec::new(),
        }
    }

    /// The same without proposals, for a sender that this member's state does not know as a manager: it may have been
    /// demoted, or promoted by entries that this member lacks.
    pub async fn handle_unconfirmed(&self, format: Format, request: &[u8]) -> Vec<u8> {
        match formats::decode(format, "Envelope", request) {
            Ok(Envelope { to, request })
                if to == self.id && !matches!(request, Request::Propose(_)) =>
            {
                self.answer(format, request).await
            }
            _ => Vec::new(),
        }
    }

    async fn answer(&self, format: Format, request: Request) -> Vec<u8> {
        let name = request.answer();
        match request {
            Request::Append(it) => wire::encode(format, name, &self.append(it.into()).await),
            Request::Snapshot(it) => wire::encode(format, name, &self.install(it.into()).await),
            Request::Vote(it) => wire::encode(format, name, &self.vote(it.into()).await),
            Request::PreVote => wire::encode(format, name, &!self.has_leader()),
            Request::ReadIndex => wire::encode(format, name, &self.read_index_here().await),
            Request::Propose(transaction) => {
                let transaction = transaction.at(self.clock.now());
                let committed = within_timeout(self.queue(transaction)).await;
                wire::encode(format, name, &committed.map(drop))
            }
            Request::Presence => {
                let leads = self.leadership.borrow().is_leader();
                wire::encode(format, name, &leads)
            }
        }
    }

    async fn append(&self, request: AppendEntriesRequest<Types>) -> AppendAnswer {
        self.leader_seen.send_replace(Some(Instant::now()));
        let last = request.entries.last().map(|entry| entry.log_id);
        let last = last.or(request.prev_log_id);
        let answer = self.raft.append_entries(request).await.map_err(drop)?;
        let has = match answer {
            AppendEntriesResponse::Success => last,
            AppendEntriesResponse::PartialSuccess(last) => last,
            AppendEntriesResponse::Conflict | AppendEntriesResponse::HigherVote(_) => None,
        };
        if let Some(last) = has {
            self.durable.wait_for(last.index).await.map_err(drop)?;
        }
        Ok(answer.into())
    }

    async fn install(&self, request: InstallSnapshotRequest<Types>) -> SnapshotAnswer {
        self.leader_seen.send_replace(Some(Instant::now()));
        let answer = self.raft.install_snapshot(request).await;
        answer.map(Into::into).map_err(|error| match error {
            RaftError::APIError(error) => SnapshotFault::APIError(error.into()),
            RaftError::Fatal(_) => SnapshotFault::Fatal,
        })
    }

    async fn vote(&self, request: VoteRequest<u64>) -> VoteAnswer {
        let (term, last) = (request.vote.leader_id().term, request.last_log_id);
        let answer = self.raft.vote(request).await.map_err(drop)?;
        if answer.vote_granted {
            self.leader_seen.send_replace(None);
        } else if answer.last_log_id > last {
            self.refused.send_replace(term);
        }
        Ok(answer.into())
    }
}
