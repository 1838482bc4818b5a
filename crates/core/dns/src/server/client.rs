//! One task that asks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use crate::{Asker, Channel, Index, Saved, Verdict};
use tokio::sync::{Semaphore, watch};
use topology::TaskId;

use super::counts::{Counters, Loss};
use super::observer::Observer;
use super::resolvers::Source;
use super::upstream::Upstream;

/// Resolver configuration of the node.
const RESOLV_CONF: &str = "/etc/resolv.conf";

/// How many questions of one task others may be asked at a time: each takes a socket.
const ERRANDS: usize = 64;

/// The current name index; `None` until a topology is applied.
pub(super) type IndexReceiver = watch::Receiver<Option<Arc<Index>>>;

/// Where tasks' views of the names come from.
#[derive(Clone, Debug)]
pub(super) enum Views {
    /// The topology in force, as it changes.
    Live(IndexReceiver),
    /// Names saved by the previous netd.
    Saved(Arc<Saved>),
}

impl Views {
    /// Waits for the first view of the names; queries wait until then.
    async fn ready(&mut self) {
        if let Self::Live(said) = self {
            // A sender that has gone took all tasks along.
            let _ = said.wait_for(Option::is_some).await;
            said.mark_changed();
        }
    }

    /// The view of a task, if it is another one than at the last look.
    fn changed(&mut self, task: &TaskId) -> Option<Option<Asker>> {
        let Self::Live(said) = self else { return None };
        if !said.has_changed().unwrap_or_default() {
            return None;
        }
        let index = said.borrow_and_update();
        Some(index.as_ref().and_then(|index| index.asker(task)))
    }
}

/// State shared by all clients.
#[derive(Debug)]
pub(super) struct ServerContext {
    pub(super) counters: Arc<Counters>,
    /// The way to the node's resolvers.
    upstream: Rc<Upstream>,
    /// Ways to the resolvers that tasks have of their own.
    others: RefCell<BTreeMap<Vec<SocketAddr>, Rc<Upstream>>>,
    /// Counts up from a random number; the order of addresses is a hash of it.
    pub(super) random: Cell<u64>,
    pub(super) observer: Option<Observer>,
}

impl ServerContext {
    /// `upstream` are the resolvers to ask instead of the node's own.
    pub(super) fn new(upstream: &[SocketAddr], counters: Arc<Counters>) -> Self {
        let source = Source::new(RESOLV_CONF.into(), upstream);
        Self {
            upstream: Rc::new(Upstream::new(source, Arc::clone(&counters))),
            others: RefCell::default(),
            observer: None,
            counters,
            // Nothing else in the standard library is as hard to foresee.
            random: Cell::new(RandomState::new().hash_one(0)),
        }
    }

    /// The way to the resolvers of a task: its own, or those of the node.
    fn upstream(&self, task: &TaskId) -> Rc<Upstream> {
        let own = dataplane::name_servers(&task.namespace);
        if own.is_empty() {
            return Rc::clone(&self.upstream);
        }
        let own: Vec<_> = own.into_iter().map(|it| SocketAddr::new(it, 53)).collect();
        let mut others = self.others.borrow_mut();
        others.retain(|_, it| Rc::strong_count(it) > 1);
        let new = || {
            let source = Source::new(RESOLV_CONF.into(), &own);
            Rc::new(Upstream::new(source, Arc::clone(&self.counters)))
        };
        Rc::clone(others.entry(own.clone()).or_insert_with(new))
    }
}

/// A task, and what it may know.
#[derive(Debug)]
pub(super) struct Client {
    task: TaskId,
    views: RefCell<Views>,
    /// `None` for a task that is not in the topology.
    asker: RefCell<Option<Asker>>,
    errands: Semaphore,
    upstream: Rc<Upstream>,
    pub(super) context: Rc<ServerContext>,
}

/// Immediate action for a query.
pub(super) enum Reply {
    Bytes(Vec<u8>),
    /// [`Client::forward`] it.
    Later,
    None,
}

impl Client {
    /// Waits for the first view of the names.
    pub(super) async fn new(task: TaskId, mut views: Views, context: Rc<ServerContext>) -> Self {
        views.ready().await;
        let asker = match &views {
            Views::Live(_) => None,
            Views::Saved(saved) => saved.asker(&task.namespace),
        };
        Self {
            upstream: context.upstream(&task),
            task,
            views: RefCell::new(views),
            asker: RefCell::new(asker),
            errands: Semaphore::new(ERRANDS),
            context,
        }
    }

    /// Answers, and counts.
    pub(super) fn answer(&self, query: &[u8], channel: Channel) -> Reply {
        self.keep_up();
        let counters = &self.context.counters;
        let random = self.context.random.get();
        self.context.random.set(random.wrapping_add(1));
        let asker = self.asker.borrow();
        let Some(asker) = asker.as_ref() else {
            return Reply::None;
        };
        match asker.answer(query, channel, random) {
            Verdict::Answer(reply) => {
                counters.add(&counters.answered);
                Reply::Bytes(reply)
            }
            Verdict::Refusal(reply, fault) => {
                counters.fault(fault);
                Reply::Bytes(reply)
            }
            Verdict::Forward => Reply::Later,
            Verdict::Drop(fault) => {
                counters.fault(fault);
                Reply::None
            }
        }
    }

    /// Has the node's resolvers answer; `None` when the task has too many such questions already.
    pub(super) async fn forward(&self, query: &[u8], channel: Channel) -> Option<Vec<u8>> {
        let counters = &self.context.counters;
        let Ok(_errand) = self.errands.try_acquire() else {
            counters.loss(Loss::Busy);
            return None;
        };
        counters.add(&counters.forwarded);
        let reply = self.upstream.answer(query, channel).await;
        if let Some(observer) = &self.context.observer {
            observer.report(&self.task.namespace, &reply).await;
        }
        Some(reply)
    }

    fn keep_up(&self) {
        if let Some(asker) = self.views.borrow_mut().changed(&self.task) {
            self.asker.replace(asker);
        }
    }
}
