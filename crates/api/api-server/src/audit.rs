//! An event for each change that this node has accepted, with the identity of its client.

use std::fs;

use api::{Caller, Event};
use control::{Node, Service, State, stack_of};

use crate::ThisNode;

/// Operations with the method POST that change nothing that lasts, or only the bookkeeping of a command.
const ROUTINE: [&str; 17] = [
    "attach",
    "attach_container",
    "check_login",
    "check_token",
    "collect",
    "hold_stack",
    "image_digest",
    "migration_step",
    "node_backup",
    "plan_action",
    "plan_service",
    "plan_stack",
    "send",
    "unmoved_volumes",
    "volume_claims",
    "watch",
    "write_takeover",
];

/// A call of an operation.
pub(crate) struct Request<'a> {
    pub(crate) operation: &'static str,
    pub(crate) method: &'static str,
    pub(crate) route: &'static str,
    /// `{case}` of the route.
    pub(crate) case: Option<&'static str>,
    /// Name or ID of its object, as the client has given it.
    pub(crate) object: Option<&'a str>,
    /// The services of one step of a deploy.
    pub(crate) services: &'a [String],
}

impl Request<'_> {
    /// The event for its success; `None` unless it is a change. Call this before the object is removed or renamed.
    pub(crate) fn event(&self, agent: &ThisNode) -> Option<Event> {
        if self.method != "POST" || ROUTINE.contains(&self.operation) {
            return None;
        }
        let object = self.object.unwrap_or_default();
        let mut event = Event::now("request", self.operation, object);
        let state = agent.manager().map(|it| it.state()).unwrap_or_default();
        let collection = self.case.or(self.route.split('/').nth(1));
        let name = locate(agent, &state, collection.unwrap_or_default(), &mut event);
        let caller = describe(&Caller::current());
        let verb = match self.operation {
            "found" => "init cluster".to_owned(),
            "replace_authority" => "rotate CA".to_owned(),
            other => other.replace('_', " "),
        };
        let noun = self.case.unwrap_or_default();
        let words = [&verb, noun.trim_end_matches('s'), &name];
        let words: Vec<_> = words.into_iter().filter(|it| !it.is_empty()).collect();
        event.message = format!("{caller}: {}", words.join(" "));
        event.attributes = [("caller".to_owned(), caller), ("name".to_owned(), name)].into();
        // Probes and builds run containers and commands all day, which would displace what matters.
        if collection == Some("containers") {
            event.message.clear();
        }
        if !self.services.is_empty() {
            let services = self.services.join(" ");
            event.message = format!("{}: {services}", event.message);
            event.attributes.insert("services".to_owned(), services);
        }
        Some(event)
    }
}

/// Notes the service, stack or node of an event, and returns the name of its object. Docker's clients send IDs.
fn locate(agent: &ThisNode, state: &State, collection: &str, event: &mut Event) -> String {
    let name = event.id.clone();
    match collection {
        "services" => {
            // A new service may have a name that begins the ID of another one.
            let found = state
                .find::<Service>(&name)
                .ok()
                .filter(|_| event.action != "create_service");
            let stack = found.as_ref().and_then(|it| stack_of(&it.spec.labels));
            event.stack = stack.unwrap_or_default().to_owned();
            event.service = found.map_or(name, |it| it.spec.name.to_string());
            event.service.clone()
        }
        "nodes" => {
            event.node = state
                .find::<Node>(&name)
                .map_or(name, |it| state.node_name(it.id));
            event.node.clone()
        }
        "containers" if event.action != "create_container" => {
            let found = agent.containers.lookup(&name);
            found.map_or(name, |it| it.name().to_owned())
        }
        "stacks" => {
            event.stack.clone_from(&name);
            name
        }
        _ => name,
    }
}

fn describe(caller: &Caller) -> String {
    match caller {
        // Requests of managers arrive by a tunnel that netd connects to its own socket.
        Caller::Process { pid, .. } if *pid == Some(std::process::id()) => "a manager".to_owned(),
        Caller::Process { uid, pid } => {
            // sudo(8) keeps the login's user; all ones mean none.
            let login =
                pid.and_then(|pid| fs::read_to_string(format!("/proc/{pid}/loginuid")).ok());
            match login
                .and_then(|it| it.parse().ok())
                .filter(|it| ![*uid, u32::MAX].contains(it))
            {
                Some(login) => format!("user {} as {}", user(login), user(*uid)),
                None => format!("user {}", user(*uid)),
            }
        }
        Caller::Token(name) => format!("token {name}"),
        Caller::Certificate(subject) => format!("certificate {subject}"),
        Caller::Unknown => "a client".to_owned(),
    }
}

/// The name of a local user, else the number. getpwuid(3) may wait for a directory server.
fn user(uid: u32) -> String {
    let (users, number) = (
        fs::read_to_string("/etc/passwd").unwrap_or_default(),
        uid.to_string(),
    );
    let line = users
        .lines()
        .find(|it| it.split(':').nth(2) == Some(&number));
    line.and_then(|it| it.split(':').next())
        .unwrap_or(&number)
        .to_owned()
}
