//! The agent's handle to the name servers: publishes the current and the pending index.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use crate::{Index, TaskPolicies};
use dataplane::{Desired, Problem, ProblemCode, Resolver};
use model::NodeName;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::sync::{mpsc, watch};
use topology::{TaskId, Topology};
use tracing::warn;

use super::client::{ServerContext, Views};
use super::counts::Counters;
use super::holder::{self, Held};
use super::lookup::Lookup;
use super::observer::Observer;
use super::thread::{self, ServerCommand};

/// The name servers of this node's tasks.
#[derive(Debug)]
pub struct Names {
    node: NodeName,
    commands: mpsc::UnboundedSender<ServerCommand>,
    said: watch::Sender<Option<Arc<Index>>>,
    counters: Arc<Counters>,
    served: BTreeMap<PathBuf, Served>,
    holder: holder::Client,
    /// Copies of new sockets, for the holder as soon as the kernel knows the task.
    fresh: Held,
    /// Index of the applied topology.
    current: Option<Arc<Index>>,
    /// Index of the topology being applied.
    coming: Option<Arc<Index>>,
    /// The tasks whose names are not served.
    problems: Vec<Problem>,
}

/// A task that has a name server.
#[derive(Clone, Copy, Debug)]
struct Served {
    resolver: Resolver,
    /// Of its namespace.
    identity: Option<(u64, u64)>,
}

impl Names {
    /// Starts the thread that serves them, with the sockets that the last netd of this instance has left;
    /// `upstream` are the resolvers to ask instead of the node's own.
    pub fn start(
        node: NodeName,
        instance: &str,
        upstream: Vec<SocketAddr>,
        observer: Option<Observer>,
    ) -> Self {
        open_many_files();
        let (commands, received) = mpsc::unbounded_channel();
        let (said, heard) = watch::channel(None);
        let counters = Arc::new(Counters::default());
        let shared = Arc::clone(&counters);
        let reports = observer.as_ref().map(|it| it.reports.clone());
        let holder = holder::Client::new(instance, node.clone(), upstream.clone(), reports);
        let has_gone = holder.notifier();
        let serve = move || {
            let mut context = ServerContext::new(&upstream, shared);
            context.observer = observer;
            if let Err(error) = thread::run(received, Views::Live(heard), context, has_gone) {
                warn!(%error, "tasks' names are not served");
            }
        };
        let thread = std::thread::Builder::new().name("dns".to_owned());
        if let Err(error) = thread.spawn(serve) {
            warn!(%error, "tasks' names are not served");
        }
        Self {
            node,
            commands,
            said,
            counters,
            served: BTreeMap::new(),
            holder,
            fresh: Held::default(),
            current: None,
            coming: None,
            problems: Vec::new(),
        }
    }

    /// Takes another name for this node. Its tasks are served anew: they are known by it.
    pub fn rename(&mut self, node: &NodeName) {
        self.node = node.clone();
        for (namespace, _) in std::mem::take(&mut self.served) {
            self.submit(ServerCommand::Leave(namespace));
        }
    }

    /// Problems that keep tasks from being served.
    pub fn problems(&self) -> &[Problem] {
        &self.problems
    }

    /// Opens the sockets of new tasks. Queries wait there until names are available.
    pub async fn open(&mut self, topology: &Topology) {
        self.problems.clear();
        self.fresh.look();
        let node = self.node.clone();
        for (task, _) in topology.tasks_on(&node) {
            self.listen(task).await;
        }
    }

    /// Call before applying `desired`, this node's part of the topology. Opens the sockets of new
    /// tasks, and restricts answers to those valid both before and after.
    pub async fn prepare(
        &mut self,
        topology: &Arc<Topology>,
        policies: TaskPolicies,
        desired: &mut Desired,
    ) {
        self.open(topology).await;
        let tasks = topology.tasks_on(&self.node).map(|(id, _)| &id.namespace);
        desired.resolvers = tasks
            .filter_map(|it| Some((it.clone(), self.served.get(it)?.resolver)))
            .collect();
        let mut coming = match &self.current {
            Some(current) if Arc::ptr_eq(current.topology(), topology) => Arc::clone(current),
            Some(current) => Arc::new(current.updated(Arc::clone(topology))),
            None => Arc::new(Index::new(Arc::clone(topology))),
        };
        if coming.policies != policies {
            Arc::make_mut(&mut coming).policies = policies;
        }
        if let Some(current) = &self.current
            && !Arc::ptr_eq(current, &coming)
        {
            self.said
                .send_replace(Some(Arc::new(current.between(&coming))));
        }
        self.coming = Some(coming);
    }

    /// After the kernel was brought there, or, unless `has_changed`, was left where it was.
    pub fn settle(&mut self, has_changed: bool) {
        let coming = self.coming.take().filter(|_| has_changed);
        self.current = coming.or_else(|| self.current.take());
        self.said.send_replace(self.current.clone());
        let Some(current) = &self.current else { return };
        let tasks = &current.topology().tasks;
        let is_over = |namespace: &PathBuf| {
            let (node, namespace) = (self.node.clone(), namespace.clone());
            !tasks.contains_key(&TaskId { node, namespace })
        };
        let over = self.served.keys().filter(|it| is_over(it)).cloned();
        for namespace in over.collect::<Vec<_>>() {
            self.served.remove(&namespace);
            self.holder.release(namespace.clone());
            self.submit(ServerCommand::Leave(namespace));
        }
        self.holder.release_left();
        for namespace in self.served.keys() {
            if let Some(sockets) = self.fresh.take(namespace) {
                self.holder.hold(namespace.clone(), sockets);
            }
        }
        if has_changed {
            self.holder.remember(self.node.clone(), Arc::clone(current));
        }
    }

    /// Asks in tasks' places.
    pub fn lookup(&self) -> Lookup {
        Lookup {
            said: self.said.subscribe(),
            counters: Arc::clone(&self.counters),
        }
    }

    async fn listen(&mut self, task: &TaskId) {
        let identity = thread::identity(&task.namespace);
        let known = self.served.get(&task.namespace);
        if known.is_some_and(|it| it.identity == identity) {
            return;
        }
        self.served.remove(&task.namespace);
        // Without a namespace there is no task: the data plane reports that.
        if identity.is_none() {
            return;
        }
        let opened = match self.holder.take(&task.namespace) {
            Some(sockets) => Ok(sockets),
            None => dataplane::open_resolver_sockets(&task.namespace).await,
        };
        let ports = opened.and_then(|sockets| {
            let (copy, resolver) = (sockets.try_clone()?, sockets.resolver()?);
            Ok((sockets, copy, resolver))
        });
        match ports {
            Ok((sockets, copy, resolver)) => {
                let served = Served { resolver, identity };
                self.served.insert(task.namespace.clone(), served);
                self.fresh.insert(task.namespace.clone(), copy);
                self.submit(ServerCommand::Serve(task.clone(), sockets));
            }
            Err(error) => {
                let namespace = task.namespace.display();
                let error = model::chain(&error);
                self.problems.push(Problem {
                    code: ProblemCode::Refused,
                    message: format!("names are not served in {namespace}: {error}"),
                    needed: String::new(),
                });
            }
        }
    }

    fn submit(&self, command: ServerCommand) {
        // A thread that has ended has logged the reason.
        let _ = self.commands.send(command);
    }
}

/// Each task takes two files, and each question to others one.
pub(super) fn open_many_files() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, files) {
        warn!(%error, "cannot raise the limit of open files");
    }
}
