//! The one stream of a tab: everything that its screen shows, as named parts, each sent again when it has changed.
//!
//! Every part has a task that asks again after an event that concerns it, or after its period. A slow client holds up only
//! these tasks, and then gets the newest values. The stream ends with netd's events, and the page opens a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{LogEvent, LogQuery};
use api::{ClientError, Event, Feed, Feeder, HistoryQuery, SharedApi, TaskUsage};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::access::Session;

/// Periods of measurements, of the managers' state, and of parts that change only with an event.
const FAST: Duration = Duration::from_secs(2);
const USUAL: Duration = Duration::from_secs(5);
const SLOW: Duration = Duration::from_secs(30);
/// A part rests for this multiple of the time that its answer has taken, within the bounds below.
const REST: u32 = 4;
const MIN_REST: Duration = Duration::from_millis(200);
const MAX_REST: Duration = Duration::from_secs(2);
/// Past lines of each task's log, and most lines in one part.
const LOG_TAIL: u64 = 50;
const LOG_BATCH: usize = 200;
/// Events on the screen `history`, and beside other things.
const MANY_EVENTS: usize = 500;
const FEW_EVENTS: usize = 10;
/// Nodes whose usage the list shows.
const MAX_LOADS: usize = 100;

/// A screen, with its object or filters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct View {
    screen: Screen,
    #[serde(default)]
    service: String,
    #[serde(default)]
    node: String,
    #[serde(default)]
    stack: String,
    /// An ID.
    #[serde(default)]
    task: String,
    #[serde(default)]
    warnings: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Screen {
    Now,
    Services,
    Service,
    Nodes,
    Node,
    Traffic,
    History,
    Stack,
    Task,
    Upkeep,
}

/// A line of the stream. It has a value or an error.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Part {
    name: &'static str,
    value: Option<Box<RawValue>>,
    error: Option<String>,
}

type Concerns = Box<dyn Fn(&Event) -> bool + Send>;

struct Tab {
    api: SharedApi,
    view: Arc<View>,
    out: Arc<Feeder<Part>>,
    tasks: JoinSet<()>,
    triggers: Vec<(Concerns, Arc<Notify>)>,
}

/// Adds a part whose value is the answer of an operation.
macro_rules! part {
    ($tab:ident, $name:literal, $period:ident, $concerns:expr, |$api:ident, $view:pat_param| $answer:expr) => {
        $tab.add($period, Box::new($concerns), |$api, $view| async move {
            Part::new($name, $answer.await)
        })
    };
}

pub(crate) async fn open(
    session: Session,
    view: View,
    place: OwnedSemaphorePermit,
) -> Result<Feed<Part>, ClientError> {
    // Before the first answers, so that no change is missed.
    let events = session.api.events(None).await?;
    let (out, parts) = Feed::new(1);
    out.offer(Part::new("role", Ok(session.role)));
    let mut tab = Tab {
        api: session.api,
        view: Arc::new(view),
        out: Arc::new(out),
        tasks: JoinSet::new(),
        triggers: Vec::new(),
    };
    tab.add_all();
    tokio::spawn(async move {
        tab.run(events).await;
        drop(place);
    });
    Ok(parts)
}

impl Tab {
    fn add_all(&mut self) {
        let never = |_: &Event| false;
        let any = |it: &Event| it.is_shared || it.kind == "netd";
        let (service, node) = (self.view.service.clone(), self.view.node.clone());
        let of_service =
            move |it: &Event| it.is_shared && (it.service == service || it.kind == "node");
        let of_node = move |it: &Event| it.is_shared && it.node == node;
        part!(self, "overview", USUAL, any, |api, _| api.overview());
        match self.view.screen {
            Screen::Services => {}
            Screen::Nodes => part!(self, "loads", USUAL, never, |api, _| loads(api)),
            Screen::Upkeep => part!(self, "backups", FAST, never, |api, _| api.backup_status()),
            Screen::Stack => {
                // The end of a rollback has no event.
                let stack = self.view.stack.clone();
                part!(
                    self,
                    "stack",
                    FAST,
                    move |it: &Event| it.stack == stack,
                    |api, it| api.stack_history(&it.stack, true)
                );
                self.add_history(3 * FEW_EVENTS);
            }
            Screen::Task => {
                part!(self, "task", USUAL, of_service, |api, it| api
                    .task(&it.task));
                part!(self, "container", USUAL, never, |api, it| api
                    .task_container(&it.task));
                self.add_usage_and_logs();
            }
            Screen::Now => self.add_history(FEW_EVENTS),
            Screen::Service => {
                part!(self, "service", SLOW, of_service.clone(), |api, it| api
                    .service(&it.service));
                part!(self, "tasks", SLOW, of_service.clone(), |api, it| async {
                    api.tasks_of(&api.service(&it.service).await?.id).await
                });
                part!(self, "routes", SLOW, of_service.clone(), |api, view| api
                    .http_routes(Some(view.service.clone())));
                part!(self, "requests", USUAL, never, |api, view| api
                    .http_traffic(None, Some(view.service.clone())));
                part!(self, "vip", USUAL, of_service, |api, it| api
                    .vip(&it.service));

                self.add_history(FEW_EVENTS);
                self.add_usage_and_logs();
            }
            Screen::Node => {
                part!(self, "usage", FAST, never, |api, it| api
                    .node_usage(&it.node));
                part!(self, "work", USUAL, of_node, |api, it| api
                    .node_work(&it.node));
                self.add_history(FEW_EVENTS);
            }
            Screen::Traffic => {
                let of_services = |it: &Event| it.kind == "service";
                part!(self, "traffic", FAST, never, |api, _| api.traffic(None));
                part!(self, "denials", USUAL, of_services, |api, _| api.denials());
                part!(self, "rules", SLOW, of_services, |api, _| api
                    .policy_rules());
            }
            Screen::History => self.add_history(MANY_EVENTS),
        }
    }

    fn add_usage_and_logs(&mut self) {
        part!(self, "usage", FAST, |_: &Event| false, |api, it| api
            .service_usage(&it.service));
        self.tasks.spawn(follow_logs(
            self.api.clone(),
            self.view.clone(),
            self.out.clone(),
        ));
    }

    fn add_history(&mut self, limit: usize) {
        let query = HistoryQuery {
            service: self.view.service.clone(),
            stack: self.view.stack.clone(),
            node: self.view.node.clone(),
            warnings: self.view.warnings,
            limit: Some(limit),
            ..HistoryQuery::default()
        };
        // Events of this node name no node yet.
        let live = HistoryQuery {
            node: String::new(),
            ..query.clone()
        };
        self.add(SLOW, Box::new(move |it| live.matches(it)), move |api, _| {
            let query = query.clone();
            async move { Part::new("history", api.history(&query).await) }
        });
    }

    fn add<F: Future<Output = Part> + Send>(
        &mut self,
        period: Duration,
        concerns: Concerns,
        ask: impl Fn(SharedApi, Arc<View>) -> F + Send + 'static,
    ) {
        let (api, view, out) = (self.api.clone(), self.view.clone(), self.out.clone());
        let trigger = Arc::<Notify>::default();
        self.triggers.push((concerns, trigger.clone()));
        self.tasks.spawn(async move {
            let mut sent = None::<Part>;
            loop {
                let begin = Instant::now();
                let part = ask(api.clone(), view.clone()).await;
                let rest = (begin.elapsed() * REST).clamp(MIN_REST, MAX_REST);
                // netd may be starting.
                let period = if part.error.is_some() { FAST } else { period };
                if sent
                    .as_ref()
                    .is_none_or(|it| it.content() != part.content())
                {
                    // Without a client, `run` ends this task.
                    let _ = out.send(vec![sent.insert(part).clone()]).await;
                }
                sleep(rest).await;
                let _ = timeout(period.saturating_sub(rest), trigger.notified()).await;
            }
        });
    }

    async fn run(self, mut events: Feed<Event>) {
        let Self {
            out,
            triggers,
            tasks: _tasks,
            ..
        } = self;
        let trigger = async move {
            while let Ok(Some(event)) = events.next().await {
                let concerned = triggers
                    .iter()
                    .filter(|(concerns, _)| event.action == "skipped" || concerns(&event));
                concerned.for_each(|(_, it)| it.notify_one());
            }
        };
        // The page takes a longer silence for a lost connection.
        let keepalive = async {
            let mut ticks = interval(USUAL);
            while out.send(Vec::new()).await.is_ok() {
                ticks.tick().await;
            }
        };
        tokio::select! {
            () = trigger => {}
            () = keepalive => {}
            () = out.closed() => {}
        }
    }
}

/// The usage of the tasks on each node that answers, by its name.
async fn loads(api: SharedApi) -> Result<BTreeMap<String, Vec<TaskUsage>>, ClientError> {
    let mut asked = JoinSet::new();
    for node in api.nodes().await?.into_iter().take(MAX_LOADS) {
        let api = api.clone();
        asked.spawn(async move {
            Some((
                node.name,
                api.node_usage(&node.id)
                    .await
                    .ok()
                    .filter(|it| it.warnings.is_empty())?
                    .tasks,
            ))
        });
    }
    Ok(asked.join_all().await.into_iter().flatten().collect())
}

/// Sends `logs` with no lines whenever the log starts anew, and `lines` for those that follow.
async fn follow_logs(api: SharedApi, view: Arc<View>, out: Arc<Feeder<Part>>) {
    let query = LogQuery {
        follow: true,
        tail: Some(LOG_TAIL),
        since: None,
    };
    let send = async |name, lines: Result<Vec<LogEvent>, ClientError>| {
        // Without a client, `run` ends this task.
        let _ = out.send(vec![Part::new(name, lines)]).await;
    };
    let follow = async || {
        let mut log = crate::logs::open(&*api, (&view.service, &view.task), &query).await?;
        send("logs", Ok(Vec::new())).await;
        while let Some(first) = log.next().await? {
            let (mut lines, end) = (vec![first], Instant::now() + MIN_REST);
            while lines.len() < LOG_BATCH
                && let Ok(Ok(Some(line))) = tokio::time::timeout_at(end, log.next()).await
            {
                lines.push(line);
            }
            send("lines", Ok(lines)).await;
        }
        Ok(())
    };
    loop {
        if let Err(error) = follow().await {
            send("logs", Err(error)).await;
        }
        sleep(FAST).await;
    }
}

impl Part {
    fn new(name: &'static str, answer: Result<impl Serialize, ClientError>) -> Self {
        let value = answer.map_err(|it| it.to_string());
        let value = value.and_then(|it| to_raw_value(&it).map_err(|it| it.to_string()));
        Self {
            name,
            error: value.as_ref().err().cloned(),
            value: value.ok(),
        }
    }

    fn content(&self) -> (Option<&str>, Option<&str>) {
        (
            self.value.as_deref().map(RawValue::get),
            self.error.as_deref(),
        )
    }
}
