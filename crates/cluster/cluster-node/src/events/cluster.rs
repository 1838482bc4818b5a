//! Changes of the replicated state, as events with Docker's attributes and a message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::{Event, Timestamp};
use control::{
    BackupRecord, Cluster, MoveFailure, Node, NodeState, Object, Reachability, Service, State,
    Stored as _, Task, UpdateState, Volume,
};
use model::spec::Mode;
use raft::{Manager, StateEvent};
use tokio::sync::watch;

use workloads::events::{Events, Selection, describe_task};
use workloads::spec::timestamp;

type Attributes = BTreeMap<String, String>;

/// Age from which a change is only recorded, and not logged: this manager is catching up.
const OLD: Duration = Duration::from_secs(60);

/// Publishes the events of the manager on this node, while there is one. Each has the time of its transaction.
pub(super) async fn follow(mut managers: watch::Receiver<Option<Manager>>, events: Events) {
    loop {
        let manager = managers.wait_for(Option::is_some).await;
        let Some(manager) = manager.ok().and_then(|it| it.clone()) else {
            // netd ends.
            return;
        };
        let start = Timestamp(SystemTime::now());
        let mut changes = manager.events();
        drop(manager);
        // After a crash, the last entries of the log are applied again.
        let recorded = last_recorded(&events).await.min(Some(start));
        while let Some(change) = changes.next().await {
            let StateEvent::Applied(all) = change else {
                events.publish(Event {
                    message: "this manager has caught up: its history lacks some changes"
                        .to_owned(),
                    ..Event::now("netd", "gap", "")
                });
                continue;
            };
            let state = managers.borrow().as_ref().map(Manager::state);
            let state = state.unwrap_or_default();
            let new = all.iter().filter(|it| Some(timestamp(it.time)) > recorded);
            for event in new.filter_map(|it| event(&state, it)) {
                if event.time.age(SystemTime::now()) < OLD {
                    events.publish(event);
                } else {
                    events.record(event);
                }
            }
        }
        // Another manager may take its place.
        if managers.changed().await.is_err() {
            return;
        }
    }
}

/// The time of the last change of the state in the history.
async fn last_recorded(events: &Events) -> Option<Timestamp> {
    let (past, _) = events.past(Selection::All).await.ok()?;
    let search = move || {
        let mut last = None;
        let read = past.visit(None, |line| {
            let event = serde_json::from_str::<Event>(line).ok();
            last = event.filter(|it| it.is_shared).map(|it| it.time);
            last.is_none()
        });
        read.ok().and(last)
    };
    tokio::task::spawn_blocking(search).await.ok()?
}

/// `None` for changes that concern managers only.
fn event(state: &State, change: &control::Event) -> Option<Event> {
    let (before, after) = (change.before.as_ref(), change.after.as_ref());
    let object = after.or(before)?;
    let action = match (before, after) {
        (None, _) => "create",
        (_, None) => "remove",
        _ => "update",
    };
    let mut event = Event::now(object.kind().as_str(), action, &object.id().to_string());
    let name = object.name().map(|it| ("name".to_owned(), it.to_owned()));
    let mut detail = "";
    match object {
        Object::Cluster(now) if switches_encryption(before, now) => {
            detail = describe_encryption(now, &mut event);
        }
        Object::Cluster(now) => {
            let before = before.and_then(Cluster::unwrap)?;
            (detail, event.is_warning) = (own_backup_failure(before, now)?, true);
            event
                .attributes
                .insert("name".to_owned(), "backup".to_owned());
        }
        Object::NodeData(now) => {
            let before = before.and_then(control::NodeData::unwrap)?;
            (detail, event.is_warning) = (backup_failure(&before.backup, &now.backup)?, true);
            changed(&mut event.attributes, "backup", ("", "failed"));
        }
        Object::ApiToken(_)
        | Object::StackHistory(_)
        | Object::SavedRevision(_)
        | Object::PortRule(_)
        | Object::LeftTies(_)
        | Object::Alert(_)
        | Object::Proxy(_)
        | Object::AcmeAccount(_)
        | Object::Certificate(_)
        | Object::ProblemRecord(_)
        | Object::Takeover(_)
        | Object::Edge(_)
        | Object::NodeContainers(_)
        | Object::NodeVolumes(_)
        | Object::TaskEndings(_) => return None,
        Object::Volume(now) => {
            let before = before
                .and_then(Volume::unwrap)
                .filter(|_| after.is_some())?;
            detail = describe_volume(state, before, now, &mut event)?;
        }
        Object::Service(now) => {
            detail = describe_service(before.and_then(Service::unwrap), now, &mut event);
        }
        Object::Node(now) => {
            node(before.and_then(Node::unwrap), now, &mut event.attributes);
            if event.attributes.is_empty() && action == "update" {
                return None;
            }
            event.node.clone_from(&now.description.hostname);
            event
                .attributes
                .insert("name".to_owned(), event.node.clone());
            if has_changed(&event, "state") && now.status.state != NodeState::Ready {
                (detail, event.is_warning) = (&now.status.message, true);
            }
            let reachability = event.attributes.get("reachability.new");
            event.is_warning |= reachability.is_some_and(|it| it == "unreachable");
        }
        Object::Task(now) => {
            let before = before.and_then(Task::unwrap);
            if let Some(before) = before {
                let states = (before.status.state.as_str(), now.status.state.as_str());
                changed(&mut event.attributes, "state", states);
            }
            event
                .attributes
                .insert("service.id".to_owned(), now.service.to_string());
            describe_task(state, before.map(Arc::as_ref), now, &mut event);
        }
        Object::Network(_) | Object::Secret(_) | Object::Config(_) => {}
    }
    event.attributes.extend(name);
    if event.kind != "task" {
        event.message = message(&event, detail);
    }
    Some(Event {
        time: timestamp(change.time),
        is_shared: true,
        version: object.meta().version,
        ..event
    })
}

fn switches_encryption(before: Option<&Object>, now: &Cluster) -> bool {
    let before = before.and_then(Cluster::unwrap);
    before.is_some_and(|before| before.spec.encrypted != now.spec.encrypted)
}

/// Fills the event of a cluster whose encryption is switched, and returns its detail.
fn describe_encryption(now: &Cluster, event: &mut Event) -> &'static str {
    event
        .attributes
        .insert("name".to_owned(), "encryption".to_owned());
    event.is_warning = !now.spec.encrypted;
    if now.spec.encrypted {
        "all networks are encrypted between nodes"
    } else {
        "networks are plain text between nodes, unless they have the option encrypted"
    }
}

/// Fills the event of a service, and returns its detail.
fn describe_service<'a>(
    before: Option<&Arc<Service>>,
    now: &'a Service,
    event: &mut Event,
) -> &'a str {
    let mut detail = "";
    service(before, now, &mut event.attributes);
    event.service = now.spec.name.to_string();
    event.stack = control::stack_of(&now.spec.labels)
        .unwrap_or_default()
        .to_owned();
    let update = now
        .update
        .as_ref()
        .filter(|_| has_changed(event, "updatestate"));
    let is_bad = |it| ![UpdateState::Updating, UpdateState::Completed].contains(&it);
    let abort_reason = before.map_or("", |before| canary(before, now, &mut event.attributes));
    if !abort_reason.is_empty() {
        (detail, event.is_warning) = (abort_reason, true);
    } else if let Some(update) = update.filter(|it| is_bad(it.state)) {
        (detail, event.is_warning) = (&update.message, true);
    } else if let Some(it) = now
        .rebalance
        .as_ref()
        .filter(|_| has_changed(event, "rebalance"))
    {
        (detail, event.is_warning) = (&it.error, !it.error.is_empty());
    } else if event.attributes.is_empty() && before.is_some_and(|it| it.spec != now.spec) {
        detail = "its specification has changed";
    }
    detail
}

/// Notes the change of a service's canary. Returns the reason if the leader has aborted it, else an empty text.
fn canary<'a>(before: &Service, now: &'a Service, attributes: &mut Attributes) -> &'a str {
    let (old, new) = (before.canary.as_deref(), now.canary.as_deref());
    if let Some((step, reason)) = super::canary::step(old, new, &now.spec.task) {
        changed(attributes, "canary", ("", step));
        return reason;
    }
    if let Some((old, new)) = old.zip(new) {
        let [old, new] = [old, new].map(|canary| canary.settings.share.to_string());
        changed(attributes, "canaryshare", (&old, &new));
    }
    ""
}

/// The same for a volume; `None` unless it has another owner or a new failure.
fn describe_volume<'a>(
    state: &State,
    before: &Volume,
    now: &'a Volume,
    event: &mut Event,
) -> Option<&'a str> {
    let mut detail = "";
    let owners = [before, now].map(|it| it.owner.map(|it| state.node_name(it)).unwrap_or_default());
    changed(
        &mut event.attributes,
        "owner",
        (owners[0].as_str(), owners[1].as_str()),
    );
    let is_new = |it: &&MoveFailure| {
        before
            .failure
            .as_ref()
            .is_none_or(|before| before.count != it.count)
    };
    let of_move = now
        .failure
        .as_ref()
        .filter(is_new)
        .map(|it| it.reason.as_str());
    let of_backup = backup_failure(&before.backup, &now.backup);
    changed(
        &mut event.attributes,
        "backup",
        ("", of_backup.map_or("", |_| "failed")),
    );
    match of_move.or(of_backup) {
        Some(reason) => (detail, event.is_warning) = (reason, true),
        None if event.attributes.is_empty() => return None,
        None => {}
    }
    event.node.clone_from(&owners[1]);
    Some(detail)
}

fn own_backup_failure<'a>(before: &Cluster, now: &'a Cluster) -> Option<&'a str> {
    let (before, now) = before.backups.as_ref().zip(now.backups.as_ref())?;
    let records = [
        (&before.state, &now.state),
        (&before.retention, &now.retention),
        (&before.check, &now.check),
        (&before.survey, &now.survey),
    ];
    let mut records = records.into_iter();
    records.find_map(|(before, now)| backup_failure(before, now))
}

fn backup_failure<'a>(before: &BackupRecord, now: &'a BackupRecord) -> Option<&'a str> {
    (now.failures > before.failures).then_some(&now.error)
}

fn has_changed(event: &Event, name: &str) -> bool {
    event.attributes.contains_key(&format!("{name}.new"))
}

/// Says what the attributes say: `node n2 is down: DETAIL`. Empty if they say nothing.
fn message(event: &Event, detail: &str) -> String {
    // A node that joins has no name yet.
    let Some(name) = event.attributes.get("name").filter(|it| !it.is_empty()) else {
        return String::new();
    };
    let changes = event.attributes.iter().filter_map(|(key, new)| {
        let key = key.strip_suffix(".new")?;
        let old = event.attributes.get(&format!("{key}.old"))?;
        Some(match (key, new.as_str()) {
            (_, "") | ("reachability", "unknown") => return None,
            ("backup", _) => "is not backed up".to_owned(),
            ("canary", "closed") => "has closed its canary for another release".to_owned(),
            ("canary", _) => format!("has {new} its canary"),
            ("canaryshare", _) => format!("gives its canary {new}% of the traffic"),
            ("rebalance", "failed") => "is not rebalanced".to_owned(),
            ("rebalance", "running") => "is being rebalanced".to_owned(),
            ("rebalance", _) => "is rebalanced".to_owned(),
            ("state", "unknown") => "is not ready".to_owned(),
            ("state", _) => format!("is {new}"),
            ("reachability", _) => format!("is {new} as a manager"),
            ("replicas", _) => format!("is scaled from {old} to {new}"),
            ("updatestate", "updating") => "is being updated".to_owned(),
            ("updatestate", "completed") => "is updated".to_owned(),
            ("updatestate", "paused") => "has paused its update".to_owned(),
            ("updatestate", "rollback_started") => "is being rolled back".to_owned(),
            ("updatestate", "rollback_paused") => "has paused its rollback".to_owned(),
            ("updatestate", _) => "is rolled back".to_owned(),
            _ => format!("has the {key} {new}"),
        })
    });
    let changes = match event.action.as_str() {
        "create" => "is created".to_owned(),
        "remove" => "is removed".to_owned(),
        _ => changes.collect::<Vec<_>>().join(", and "),
    };
    let kind = &event.kind;
    match (changes.as_str(), detail) {
        ("", "") => String::new(),
        (_, "") => format!("{kind} {name} {changes}"),
        ("", _) => format!("{kind} {name}: {detail}"),
        _ => format!("{kind} {name} {changes}: {detail}"),
    }
}

/// Notes a value that has changed.
fn changed(attributes: &mut Attributes, name: &str, (old, new): (&str, &str)) {
    if old != new {
        attributes.insert(format!("{name}.old"), old.to_owned());
        attributes.insert(format!("{name}.new"), new.to_owned());
    }
}

fn service(before: Option<&Arc<Service>>, now: &Service, attributes: &mut Attributes) {
    let Some(before) = before else {
        return;
    };
    let image = |it: &Service| {
        let container = it.spec.task.process.container.as_ref();
        container.map_or_else(String::new, |it| it.image.clone())
    };
    changed(attributes, "image", (&image(before), &image(now)));
    let replicas = |it: &Service| match it.spec.mode {
        Mode::Replicated { replicas } => replicas.to_string(),
        Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => String::new(),
    };
    changed(attributes, "replicas", (&replicas(before), &replicas(now)));
    let update = |it: &Service| match it.update.as_ref().map(|it| it.state) {
        None => "",
        Some(UpdateState::Updating) => "updating",
        Some(UpdateState::Paused) => "paused",
        Some(UpdateState::Completed) => "completed",
        Some(UpdateState::RollbackStarted) => "rollback_started",
        Some(UpdateState::RollbackPaused) => "rollback_paused",
        Some(UpdateState::RollbackCompleted) => "rollback_completed",
    };
    changed(attributes, "updatestate", (update(before), update(now)));
    let rebalance = |it: &Service| match &it.rebalance {
        None => "",
        Some(it) if !it.error.is_empty() => "failed",
        Some(it) if it.moves.is_empty() => "completed",
        Some(_) => "running",
    };
    changed(attributes, "rebalance", (rebalance(before), rebalance(now)));
}

fn node(before: Option<&Arc<Node>>, now: &Node, attributes: &mut Attributes) {
    let Some(before) = before else {
        return;
    };
    let state = |it: &Node| match it.status.state {
        NodeState::Unknown => "unknown",
        NodeState::Ready => "ready",
        NodeState::Down => "down",
    };
    changed(attributes, "state", (state(before), state(now)));
    let reachability = |it: &Node| match it.manager.as_ref().map(|it| it.reachability) {
        None => "",
        Some(Reachability::Unknown) => "unknown",
        Some(Reachability::Reachable) => "reachable",
        Some(Reachability::Unreachable) => "unreachable",
    };
    changed(
        attributes,
        "reachability",
        (reachability(before), reachability(now)),
    );
    let role = |it: &Node| format!("{:?}", it.role).to_lowercase();
    changed(attributes, "role", (&role(before), &role(now)));
    let availability = |it: &Node| format!("{:?}", it.spec.availability).to_lowercase();
    changed(
        attributes,
        "availability",
        (&availability(before), &availability(now)),
    );
}
