//! Sends mutations to the managers and prints the results.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::path::Path;

use api::cluster::{
    Attaching, Change, Contents, DataSpec, NodeSpec, Reference, RegistryLogin, Scale, ServiceSpec,
    Task,
};
use api::{Accepted, Client, ClientError, NodeApi as _};

use super::progress::Goal;
use super::{Found, each, image, login, progress, stack};
use crate::args::managed::NodeArgs;
use crate::args::service::Update;
use crate::failure::Failure;
use crate::output::OutputError;
use crate::request::{Mutation, TasksOf, Wait};

/// Maximum attempts on version conflicts.
pub(super) const TRIES: usize = 10;

/// First format in which all managers notice that `ServiceSpec::docker` is outdated.
const OUTDATED_FORM_SINCE: u16 = 8;

/// Runs a mutation. Prints the ID of a created object, and other names as typed.
pub(super) async fn execute(
    client: &Client,
    mutation: Mutation,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut until = Wait::No;
    let mut goal = Goal::NewSpec;
    let made = match mutation {
        Mutation::CreateNetwork(spec) => client.create_network(&spec).await?,
        Mutation::UpdateNetwork(name, change) => {
            let updated = client.update_network(&name, &change).await?;
            progress::network(client, &updated.id, &change).await?;
            return say(&[name], out);
        }
        Mutation::Connect(container, wanted) => {
            client.connect_container(&container, &wanted).await?;
            return say(&[container], out);
        }
        Mutation::Disconnect(container, network) => {
            client.disconnect_container(&container, &network).await?;
            return say(&[container], out);
        }
        Mutation::Attach(attaching) => return attach(client, &attaching, out).await,
        Mutation::CreateService {
            mut spec,
            has_login,
            wait,
        } => {
            until = wait;
            if has_login {
                add_login(&mut spec);
            }
            accepted(client.create_service(&spec).await?)
        }
        Mutation::CreateData {
            collection,
            name,
            labels,
            file,
            template,
        } => {
            let spec = DataSpec {
                name,
                labels,
                data: Contents(read(&file)?),
                template,
            };
            client.create_data(collection, &spec).await?
        }
        Mutation::UpdateService { update, wait } => {
            until = wait;
            update_service(client, &update).await?
        }
        Mutation::RollBack { name, wait } => {
            until = wait;
            goal = Goal::Rollback;
            client.roll_back(&name).await?
        }
        Mutation::UpdateNodes(change) => {
            let update = async |name: &str| done(update_node(client, name, &change).await, name);
            return each(&change.names, update).await?.report(out);
        }
        Mutation::Scale { scales, wait } => {
            let names: Vec<_> = scales.iter().map(|it| it.name.clone()).collect();
            let scale = async |name: &str| {
                let wanted = scales.iter().rfind(|it| it.name == name);
                let replicas = wanted.map_or(0, |it| it.value);
                let scaled = client.scale(name, &Scale { replicas }).await;
                done(scaled, &format!("{name} scaled to {replicas}"))
            };
            each(&names, scale).await?.report(out)?;
            return finish(client, wait, goal, &names).await;
        }
        Mutation::Remove(collection, names) => {
            let remove = async |name: &str| done(client.remove(collection, name).await, name);
            return each(&names, remove).await?.report(out);
        }
        Mutation::ForceRemoveNodes(names) => {
            let remove = async |name: &str| done(client.force_remove_node(name).await, name);
            return each(&names, remove).await?.report(out);
        }
    };
    let made = [made.id];
    say(&made, out)?;
    finish(client, until, goal, &made).await
}

/// Waits until the attachment is ready, then prints how to enter it.
async fn attach(
    client: &Client,
    attaching: &Attaching,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let id = client.attach(attaching).await?.id;
    let task = progress::attachment(client, &id).await?;
    let endpoint = client.endpoint(&format!("{}.{id}", task.name)).await?;
    let addresses: Vec<_> = endpoint.addresses.iter().map(ToString::to_string).collect();
    let (name, network, node) = (&task.name, &endpoint.network, &task.node);
    let lines = [
        format!(
            "{name} is on network {network}, at {}.",
            addresses.join(" and ")
        ),
        String::new(),
        format!("To run a command there, on {node}:"),
        String::new(),
        format!("    nsenter --net={} COMMAND", endpoint.namespace),
    ];
    say(&lines, out)
}

async fn finish(
    client: &Client,
    wait: Wait,
    goal: Goal,
    services: &[String],
) -> Result<(), Failure> {
    match wait {
        Wait::ForAll(limit) => progress::follow(client, services, goal, limit).await,
        Wait::No => Ok(()),
    }
}

/// The tasks that were asked for.
pub(super) async fn tasks(client: &Client, of: TasksOf) -> Result<Vec<Task>, Failure> {
    let mut wanted = BTreeSet::new();
    match of {
        TasksOf::All => Ok(client.tasks().await?),
        TasksOf::Stack(name) => stack::tasks(client, &name).await,
        TasksOf::Services(names) => {
            for name in names {
                wanted.insert(client.service(&name).await?.id);
            }
            let mut tasks = Vec::new();
            for service in wanted {
                tasks.extend(client.tasks_of(&service).await?);
            }
            Ok(tasks)
        }
        TasksOf::Nodes(names) => {
            for name in names {
                wanted.insert(client.node(&name).await?.id);
            }
            let mut tasks = client.tasks().await?;
            tasks.retain(|task| wanted.contains(&task.node_id));
            Ok(tasks)
        }
    }
}

/// Maps a successful answer to `text`.
fn done(answer: Result<Reference, ClientError>, text: &str) -> Result<String, ClientError> {
    answer.map(|_| text.to_owned())
}

/// Adds the stored login for the registry of the service's image, if there is one.
pub(super) fn add_login(spec: &mut ServiceSpec) {
    if let Some(container) = &mut spec.task.container {
        let login = login::credentials(&container.image);
        container.login = login.map(|(user, password)| RegistryLogin { user, password });
    }
}

/// Managers change services, too, and each change makes another version.
async fn update_service(client: &Client, update: &Update) -> Result<Reference, ClientError> {
    let mut tries = 1..TRIES;
    loop {
        let service = client.service(&update.name).await?;
        let (version, mut spec) = (service.version, service.spec);
        if spec.docker.is_some() {
            let cluster = client.membership().await?.cluster;
            spec.docker
                .take_if(|_| cluster.is_some_and(|it| it.format < OUTDATED_FORM_SINCE));
        }
        let before = spec.task.container.as_ref().map(|it| it.image.clone());
        let mut warnings = update.clone().apply(&mut spec);
        if update.with_registry_auth {
            add_login(&mut spec);
        }
        if update.has_image() {
            warnings.extend(image::pin(client, &mut spec, before).await);
        }
        let change = Change { version, spec };
        match client.update_service(&service.id, &change).await {
            Err(error) if error.is_out_of_sequence() && tries.next().is_some() => {}
            answer => {
                warn(&warnings);
                return answer.map(accepted);
            }
        }
    }
}

/// Prints the managers' warnings about a service.
fn accepted(Accepted { id, warnings }: Accepted) -> Reference {
    warn(&warnings);
    Reference { id }
}

pub(super) fn warn(warnings: &[String]) {
    for warning in warnings {
        let _ = writeln!(io::stderr(), "netctl: {warning}");
    }
}

async fn update_node(
    client: &Client,
    name: &str,
    update: &NodeArgs,
) -> Result<Reference, ClientError> {
    let mut tries = 1..TRIES;
    loop {
        let node = client.node(name).await?;
        let (version, mut spec) = (node.version, node.spec);
        apply(update, &mut spec);
        let change = Change { version, spec };
        match client.update_node(&node.id, &change).await {
            Err(error) if error.is_out_of_sequence() && tries.next().is_some() => {}
            answer => return answer,
        }
    }
}

fn apply(update: &NodeArgs, spec: &mut NodeSpec) {
    spec.role = update.role.unwrap_or(spec.role);
    spec.availability = update.availability.unwrap_or(spec.availability);
    spec.labels
        .retain(|name, _| !update.label_rm.contains(name));
    let added = update.label_add.iter();
    let added = added.map(|it| (it.name.clone(), it.value.clone()));
    spec.labels.extend(added);
}

pub(super) fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let mut data = Vec::new();
    let read = if file == Path::new("-") {
        io::stdin().read_to_end(&mut data)
    } else {
        std::fs::File::open(file).and_then(|mut file| file.read_to_end(&mut data))
    };
    match read {
        Ok(_) => Ok(data),
        Err(source) => Err(Failure::File {
            file: file.to_owned(),
            source,
        }),
    }
}

pub(super) fn say(lines: &[String], out: &mut impl Write) -> Result<(), Failure> {
    let mut write = || {
        for line in lines {
            writeln!(out, "{line}")?;
        }
        out.flush()
    };
    Ok(write().map_err(OutputError::Write)?)
}

impl Found<String> {
    /// Prints the successes, then the failures.
    pub(super) fn report(&self, out: &mut impl Write) -> Result<(), Failure> {
        say(&self.objects, out)?;
        self.complain()
    }
}
