//! Changes of the replicated state, as events of Docker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use api::Event;
use control::{Node, NodeState, Object, Reachability, Service, Stored as _, UpdateState};
use model::spec::Mode;
use raft::{Manager, StateEvent};
use tokio::sync::watch;

use super::Events;

type Attributes = BTreeMap<String, String>;

/// Publishes the events of the manager on this node, while there is one.
pub async fn follow(mut managers: watch::Receiver<Option<Manager>>, events: Events) {
    loop {
        let manager = managers.wait_for(Option::is_some).await;
        let Some(manager) = manager.ok().and_then(|it| it.clone()) else {
            // netd ends.
            return;
        };
        let mut changes = manager.events();
        drop(manager);
        while let Some(change) = changes.next().await {
            // After a snapshot it is not known what has happened.
            let StateEvent::Applied(all) = change else {
                continue;
            };
            for change in all.iter() {
                if let Some(event) = event(change.before.as_ref(), change.after.as_ref()) {
                    events.publish(event);
                }
            }
        }
        // Another manager may take its place.
        if managers.changed().await.is_err() {
            return;
        }
    }
}

/// `None` for changes that concern managers only.
fn event(before: Option<&Object>, after: Option<&Object>) -> Option<Event> {
    let object = after.or(before)?;
    let action = match (before, after) {
        (None, _) => "create",
        (_, None) => "remove",
        _ => "update",
    };
    let mut attributes = Attributes::new();
    match object {
        Object::Cluster(_)
        | Object::Volume(_)
        | Object::ApiToken(_)
        | Object::StackHistory(_)
        | Object::Edge(_)
        | Object::NodeContainers(_) => return None,
        Object::Service(now) => {
            service(before.and_then(Service::unwrap), now, &mut attributes);
        }
        Object::Node(now) => {
            node(before.and_then(Node::unwrap), now, &mut attributes);
            if attributes.is_empty() && action == "update" {
                return None;
            }
            attributes.insert("name".to_owned(), now.description.hostname.clone());
        }
        Object::Task(now) => {
            if let Some(Object::Task(before)) = before {
                let states = (before.status.state.as_str(), now.status.state.as_str());
                changed(&mut attributes, "state", states);
            }
            attributes.insert("service.id".to_owned(), now.service.to_string());
        }
        Object::Network(_) | Object::Secret(_) | Object::Config(_) => {}
    }
    let name = object.name().map(|it| ("name".to_owned(), it.to_owned()));
    attributes.extend(name);
    Some(Event {
        time: SystemTime::now().into(),
        kind: object.kind().as_str().to_owned(),
        action: action.to_owned(),
        id: object.id().to_string(),
        is_shared: true,
        attributes,
    })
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
