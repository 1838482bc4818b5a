//! The state of one thread: its copy of the tables, with its connections to tasks and its counters.
//!
//! Every thread applies each [`Change`] to its own copy. A request so takes no lock, and touches no other core's cache lines.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use model::Sources;
use model::route::Route;
use tokio::sync::Notify;

use crate::certificates::Certificates;
use crate::counters::{Ledger, Meter};
use crate::picker::Picker;
use crate::pool::Pool;
use crate::router::Router;

pub(crate) struct Shard {
    /// The thread's number. Its round robin begins there, so that the threads' first requests go to different tasks.
    index: u64,
    services: RefCell<HashMap<String, Entry>>,
    pub(crate) router: RefCell<Router<Rc<Target>>>,
    pub(crate) settings: RefCell<Arc<Settings>>,
    pub(crate) ledger: RefCell<Ledger>,
    /// The requests in progress.
    pub(crate) running: Rc<Cell<usize>>,
    pub(crate) changed: Notify,
    pub(crate) is_stopping: Cell<bool>,
    pub(crate) stopped: Notify,
}

/// An update of netd, with all that is done once for all threads.
pub(crate) struct Change {
    pub(crate) removed: Vec<String>,
    /// Each with the number of its waiting requests.
    pub(crate) services: Vec<(String, proxy::Service, Arc<AtomicUsize>)>,
    pub(crate) settings: Option<Arc<Settings>>,
}

/// [`proxy::Settings`] with parsed certificates.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) trusted: Sources,
    pub(crate) https_port: Option<u16>,
    pub(crate) thumbprint: Option<String>,
    pub(crate) certificates: Certificates,
}

/// A route with its tasks. A change of its service replaces it.
pub(crate) struct Target {
    pub(crate) route: Route,
    pub(crate) service: Rc<Service>,
    /// In the order of the picker.
    pub(crate) tasks: Vec<Task>,
    /// For the requests that find no task.
    pub(crate) unserved: Rc<Meter>,
    /// Of the round robin. Were it the service's, a client that alternates between two routes could reach one task on each.
    turn: Cell<u64>,
}

pub(crate) struct Service {
    pub(crate) from: Sources,
    pub(crate) waiting: Arc<AtomicUsize>,
    /// Each request in progress on this thread holds a clone.
    pub(crate) requests: Rc<()>,
    has_affinity: bool,
    picker: Picker,
}

#[derive(Clone)]
pub(crate) struct Task {
    pub(crate) pool: Rc<Pool>,
    pub(crate) meter: Rc<Meter>,
}

#[derive(Default)]
struct Entry {
    targets: Vec<Rc<Target>>,
    /// By task, address and whether it speaks h2c. The name is there because a new task can get the address of an old one.
    pools: HashMap<(String, SocketAddr, bool), Rc<Pool>>,
}

impl Shard {
    pub(crate) fn new(index: u64) -> Self {
        Self {
            index,
            services: RefCell::default(),
            router: Router::new().into(),
            settings: RefCell::default(),
            ledger: RefCell::default(),
            running: Rc::default(),
            changed: Notify::new(),
            is_stopping: Cell::new(false),
            stopped: Notify::new(),
        }
    }

    pub(crate) fn apply(&self, change: &Change, now: Instant) {
        for name in &change.removed {
            self.remove(name)
                .pools
                .values()
                .for_each(|pool| pool.retire());
        }
        for (name, service, waiting) in &change.services {
            let mut earlier = self.remove(name);
            let entry = self.add(name, service, waiting, &mut earlier);
            earlier.pools.values().for_each(|pool| pool.retire());
            self.services.borrow_mut().insert(name.clone(), entry);
        }
        if let Some(settings) = &change.settings {
            self.settings.replace(Arc::clone(settings));
        }
        self.ledger.borrow_mut().sweep(now);
        self.changed.notify_waiters();
    }

    fn remove(&self, name: &str) -> Entry {
        let entry = self.services.borrow_mut().remove(name).unwrap_or_default();
        for target in &entry.targets {
            self.router.borrow_mut().remove(&target.route, name);
        }
        entry
    }

    /// Takes the pools that are still needed out of `earlier`.
    fn add(
        &self,
        name: &str,
        source: &proxy::Service,
        waiting: &Arc<AtomicUsize>,
        earlier: &mut Entry,
    ) -> Entry {
        let service = Rc::new(Service {
            from: source.routes.from.clone(),
            waiting: Arc::clone(waiting),
            requests: (earlier.targets.first())
                .map_or_else(Rc::default, |target| Rc::clone(&target.service.requests)),
            has_affinity: source.routes.has_affinity,
            picker: Picker::new(&source.backends),
        });
        let (mut entry, mut ledger) = (Entry::default(), self.ledger.borrow_mut());
        for route in &source.routes.all {
            let route_name = route.name();
            let tasks = Vec::from_iter(source.backends.iter().map(|backend| {
                let address = SocketAddr::new(backend.address, route.port.get());
                let slot = entry
                    .pools
                    .entry((backend.task.clone(), address, route.is_h2c));
                let pool = slot.or_insert_with_key(|key| {
                    (earlier.pools.remove(key)).unwrap_or_else(|| Pool::new(address, route.is_h2c))
                });
                Task {
                    pool: Rc::clone(pool),
                    meter: ledger.meter(name, &route_name, &backend.task),
                }
            }));
            let replaced = earlier
                .targets
                .iter()
                .find(|target| target.route.place() == route.place());
            let target = Rc::new(Target {
                route: route.clone(),
                service: Rc::clone(&service),
                tasks,
                unserved: ledger.meter(name, &route_name, ""),
                turn: replaced
                    .map_or(self.index, |target| target.turn.get())
                    .into(),
            });
            let rank = (source.generation, name.to_owned());
            self.router
                .borrow_mut()
                .insert(route, rank, Rc::clone(&target));
            entry.targets.push(target);
        }
        entry
    }
}

impl Target {
    pub(crate) fn pick(&self, client: IpAddr, skipped: &[Rc<Pool>]) -> Option<&Task> {
        let is_usable = |index: usize| {
            !skipped
                .iter()
                .any(|pool| Rc::ptr_eq(pool, &self.tasks[index].pool))
        };
        let index = if self.service.has_affinity {
            self.service.picker.by_client(client, is_usable)
        } else {
            let turn = self.turn.replace(self.turn.get().wrapping_add(1));
            self.service.picker.by_turn(turn, is_usable)
        };
        self.tasks.get(index?)
    }
}
