//! Asks, picks what was asked for, and shows it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::SystemTime;

use api::DataKind::{Config, Secret};
use api::{Client, ClientError, Member, NodeApi as _, Trace, TraceQuestion, Verdict};
use clap::CommandFactory;
use clap_complete::Shell;

use crate::args::Args;
use crate::args::container::ContainerVerb;
use crate::failure::Failure;
use crate::noun::{
    data, dns, drops, endpoint, flow, member, network, node, service, status, task, trace, vip,
};
use crate::output::{Format, Listing, OutputError, Row, Shown, Style, inspect, single};
use crate::request::{List, Named, Question, Request};
use crate::watch;

mod change;
mod cluster;
mod container;
mod copy;
mod edge;
mod events;
mod image;
mod login;
mod logs;
mod mutation;
mod policy;
mod probe;
mod progress;
mod render;
mod stack;
mod stream;
mod token;
mod traffic;
mod ui;
mod usage;
mod volume;

/// Does what was asked; the answer goes to `out`.
pub(crate) async fn run(request: Request, out: &mut impl Write) -> Result<(), Failure> {
    let client = token::client(request.socket)?;
    let client = if request.stale {
        client.content()
    } else {
        client
    };
    match request.question {
        Question::Status(format) => {
            let answer = client.status().await?;
            let human = |answer: &_| status::describe(answer, SystemTime::now());
            Ok(single(&answer, &format, human, out)?)
        }
        Question::List(what, style) => list(&client, what, &style, out).await,
        Question::Inspect(kind, names, format) => {
            inspect_all(&client, kind, &names, &format, out).await
        }
        Question::Logs(of, wanted, style) => {
            until_interrupted(logs::show(&client, of, wanted, &style, out)).await
        }
        Question::WatchFlows(filter, style) => {
            refuse_unknown_service(&client, &filter).await?;
            until_interrupted(watch::flows(&client, &filter, &style, out)).await
        }
        Question::WatchDrops(filter, style) => {
            refuse_unknown(&filter, &client.drops().await?)?;
            until_interrupted(watch::drops(&client, &filter, &style, out)).await
        }
        Question::Events(query, is_watching, style) => {
            until_interrupted(events::show(&client, query, is_watching, &style, out)).await
        }
        Question::Ui(options) => until_interrupted(ui::serve(client, options, out)).await,
        Question::Render(options) => render::execute(&client, &options, out).await,
        Question::Doctor(filter, style) => {
            let mut findings = client.doctor().await?;
            let fails = findings.iter().any(|it| it.verdict == Verdict::Fail);
            findings.retain(|it| filter.takes(it));
            Listing::new(&style).show(&findings, out)?;
            if fails {
                Err(Failure::ChecksFailed)
            } else {
                Ok(())
            }
        }
        Question::Resolve(lookup, format) => resolve(&client, lookup, &format, out).await,
        Question::DnsCounts(format) => {
            let counts = client.dns_counts().await?;
            Ok(single(&counts, &format, dns::describe_counts, out)?)
        }
        Question::Change(what, format) => change::change(&client, &what, &format, out).await,
        Question::Mutation(mutation) => mutation::execute(&client, mutation, out).await,
        Question::Stack(request, format) => stack::execute(&client, *request, &format, out).await,
        Question::Image(verb) => until_interrupted(image::execute(&client, verb, out)).await,
        Question::Volume(verb) => until_interrupted(volume::execute(&client, verb, out)).await,
        // Ctrl-C is for the container.
        Question::Container(ContainerVerb::Run(run)) => {
            container::start_new(&client, *run, out).await
        }
        Question::Container(ContainerVerb::Exec(args)) => container::exec(&client, args).await,
        Question::Container(verb) => {
            until_interrupted(container::execute(&client, verb, out)).await
        }
        Question::Cluster(request) => cluster::execute(&client, request, out).await,
        Question::Policy(request) => policy::execute(&client, request, out).await,
        Question::Traffic(request) => {
            until_interrupted(traffic::execute(&client, request, out)).await
        }
        Question::Edge(request) => edge::execute(&client, request, out).await,
        Question::Token(request) => token::execute(&client, request, out).await,
        Question::Trace(ends, format) => {
            let others = request.others.into_iter().map(token::client);
            let others = others.collect::<Result<_, _>>()?;
            let trace = match ends.sending() {
                None => follow(client, others, ends.question()).await?,
                Some(timeout) => probe::send(client, others, ends.question(), timeout).await?,
            };
            Ok(single(&trace, &format, trace::describe, out)?)
        }
        Question::Completion(shell) => complete(shell, out),
        Question::Manual(directory) => {
            let written = clap_mangen::generate_to(Args::command(), directory);
            Ok(written.map_err(OutputError::Write)?)
        }
    }
}

/// Shows what a name is answered with; none is a failure.
async fn resolve(
    client: &Client,
    lookup: dns::Lookup,
    format: &Format,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let answer = client.dns(&lookup.question()).await?;
    single(&answer, format, dns::describe, out)?;
    if dns::resolves(&answer) {
        Ok(())
    } else {
        Err(Failure::Unresolved)
    }
}

/// Writes a shell's completion script.
fn complete(shell: Shell, out: &mut impl Write) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Args::command(), "netctl", &mut script);
    let written = out.write_all(&script).and_then(|()| out.flush());
    Ok(written.map_err(OutputError::Write)?)
}

/// Asks one netd after the other what becomes of a packet, as far as their sockets are known.
async fn follow(
    first: Client,
    others: Vec<Client>,
    question: TraceQuestion,
) -> Result<Trace, Failure> {
    let mut trace = first.trace(&question).await?;
    let mut clients = BTreeMap::new();
    if trace.next.is_some() {
        if others.is_empty() {
            match first.cluster_trace(&question).await {
                // Not a manager, or one before 0.9.0.
                Err(error) if matches!(error.status(), Some(404 | 503)) => {}
                answer => return Ok(answer?),
            }
        }
        for client in others.into_iter().chain([first]) {
            clients.insert(client.status().await?.node, client);
        }
    }
    while let Some(next) = trace.next.take() {
        // Query each node once: a second visit means a loop.
        let Some(client) = clients.remove(&next.node) else {
            trace.next = Some(next);
            break;
        };
        trace.extend(client.trace(&next.question).await?);
    }
    match &trace.next {
        Some(next) if trace.hops.is_empty() => Err(Failure::Elsewhere(next.node.clone())),
        _ => Ok(trace),
    }
}

/// Lets a watch run until the user has seen enough, which is no failure.
async fn until_interrupted(
    watch: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    tokio::select! {
        ended = watch => ended,
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(Failure::Start),
    }
}

async fn list(
    client: &Client,
    what: List,
    style: &Style,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match what {
        List::Networks => show(client.networks().await?, |_| true, style, out),
        List::Endpoints(filter) => show(
            client.endpoints().await?,
            |row| filter.takes(row),
            style,
            out,
        ),
        List::Vips(filter) => show(client.vips().await?, |row| filter.takes(row), style, out),
        List::Ports(filter) => show(client.ports().await?, |row| filter.takes(row), style, out),
        List::Flows(filter) => {
            refuse_unknown_service(client, &filter).await?;
            show(client.flows().await?, |row| filter.takes(row), style, out)
        }
        List::Drops(filter) => {
            let rows = client.drops().await?;
            refuse_unknown(&filter, &rows)?;
            show(rows, |row| filter.takes(row), style, out)
        }
        List::Members => show(client.members().await?, |_| true, style, out),
        List::Convergence => show(client.convergence().await?, |_| true, style, out),
        List::Nodes => show(client.nodes().await?, |_| true, style, out),
        List::Services => show(client.services().await?, |_| true, style, out),
        List::Stacks => show(client.stacks().await?, |_| true, style, out),
        List::StackServices(name) => {
            show(stack::services(client, &name).await?, |_| true, style, out)
        }
        List::Tasks(of, filter) => {
            let rows = mutation::tasks(client, of).await?;
            show(rows, |row| filter.takes(row), style, out)
        }
        List::Secrets => show(client.list_data(Secret).await?, |_| true, style, out),
        List::Containers(filter) => {
            let all = if filter.tasks {
                client.container_history().await?
            } else {
                client.containers().await?
            };
            show(all, |row| filter.takes(row), style, out)
        }
        List::Processes(name) => show(client.processes(&name).await?, |_| true, style, out),
        List::Changes(name) => show(client.container_changes(&name).await?, |_| true, style, out),
        List::Usage(names) => show(usage::rates(client, names).await?, |_| true, style, out),
        // The names are for `volume rm`, which acts on this node.
        List::Volumes if style.quiet => show(client.volumes().await?, |_| true, style, out),
        List::Volumes => show(volume::list(client).await?, |_| true, style, out),
        List::Images => show(client.images().await?, |_| true, style, out),
        List::Configs => show(client.list_data(Config).await?, |_| true, style, out),
    }
}

fn show<T: Row>(
    mut rows: Vec<T>,
    takes: impl Fn(&T) -> bool,
    style: &Style,
    out: &mut impl Write,
) -> Result<(), Failure> {
    rows.retain(takes);
    Ok(Listing::new(style).show(&rows, out)?)
}

/// A misspelt service would look like one without flows.
async fn refuse_unknown_service(client: &Client, filter: &flow::Filter) -> Result<(), Failure> {
    let Some(wanted) = filter.service() else {
        return Ok(());
    };
    let is_it = |name: &str| name.eq_ignore_ascii_case(wanted);
    let is_known = client.vips().await?.iter().any(|vip| is_it(&vip.name))
        || client
            .ports()
            .await?
            .iter()
            .any(|port| is_it(&port.service));
    if is_known {
        Ok(())
    } else {
        Err(Failure::UnknownService(wanted.to_owned()))
    }
}

/// A misspelt reason would look like one that never occurs.
fn refuse_unknown(filter: &drops::Filter, drops: &[api::DropCount]) -> Result<(), Failure> {
    let unknown: Vec<_> = filter.unknown(drops).map(ToOwned::to_owned).collect();
    if unknown.is_empty() {
        Ok(())
    } else {
        Err(Failure::UnknownReasons(unknown))
    }
}

async fn inspect_all(
    client: &Client,
    kind: Named,
    names: &[String],
    format: &Format,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match kind {
        Named::Network => {
            let found = each(names, |name| client.network(name)).await?;
            found.show(format, network::describe, out)
        }
        Named::Endpoint => {
            let found = each(names, |name| client.endpoint(name)).await?;
            found.show(format, endpoint::describe, out)
        }
        Named::Vip => {
            let found = each(names, |name| client.vip(name)).await?;
            found.show(format, vip::describe, out)
        }
        Named::Member => {
            let found = pick_members(&client.members().await?, names);
            let now = SystemTime::now();
            found.show(format, |it| member::describe(it, now), out)
        }
        Named::Node => {
            let found = each(names, |name| client.node(name)).await?;
            found.show(format, node::describe, out)
        }
        Named::Service => {
            let found = each(names, |name| client.service(name)).await?;
            found.show(format, service::describe, out)
        }
        Named::Task => {
            let found = each(names, |name| task_detail(client, name)).await?;
            found.show(format, task::describe, out)
        }
        Named::Secret => {
            let found = each(names, |name| client.data(Secret, name)).await?;
            found.show(format, data::describe, out)
        }
        Named::Volume => {
            let found = each(names, |name| volume::find(client, name)).await?;
            found.show(format, crate::noun::volume::describe, out)
        }
        Named::Image => {
            let found = each(names, |name| client.image(name)).await?;
            found.show(format, crate::noun::image::describe, out)
        }
        Named::Container => {
            let found = each(names, |name| client.container(name)).await?;
            found.show(format, crate::noun::container::describe, out)
        }
        Named::Config => {
            let found = each(names, |name| client.data(Config, name)).await?;
            found.show(format, data::describe, out)
        }
    }
}

/// A task with its mounts, and with its health if its node answers.
async fn task_detail(client: &Client, name: &str) -> Result<task::Detail, ClientError> {
    let task = client.task(name).await?;
    let spec = match &task.spec {
        Some(spec) => (**spec).clone(),
        None => client.service(&task.service_id).await?.spec.task,
    };
    let container = match spec.container {
        Some(_) if task.state == "running" || task.state == "starting" => {
            Some(client.task_container(&task.id).await)
        }
        Some(_) | None => None,
    };
    Ok(task::Detail::new(task, spec, container))
}

/// The objects found, and the errors for the others.
struct Found<T> {
    objects: Vec<T>,
    refusals: Vec<String>,
}

/// There are few members, and netd gives them all at once.
fn pick_members(members: &[Member], names: &[String]) -> Found<Member> {
    let mut found = Found {
        objects: Vec::new(),
        refusals: Vec::new(),
    };
    for name in names {
        match member::find(members, name) {
            Some(member) => found.objects.push(member.clone()),
            None => found.refusals.push(format!("member {name} not found")),
        }
    }
    found
}

async fn each<'a, T, F: Future<Output = Result<T, ClientError>>>(
    names: &'a [String],
    ask: impl Fn(&'a str) -> F,
) -> Result<Found<T>, Failure> {
    let mut objects = Vec::new();
    let mut refusals = Vec::new();
    for name in names {
        match ask(name).await {
            Ok(object) => objects.push(object),
            Err(refusal @ ClientError::Refused { .. }) => refusals.push(refusal.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Found { objects, refusals })
}

impl<T: Shown> Found<T> {
    /// Prints the objects found, then reports the missing ones.
    fn show(
        &self,
        format: &Format,
        human: impl Fn(&T) -> Vec<String>,
        out: &mut impl Write,
    ) -> Result<(), Failure> {
        inspect(&self.objects, format, human, out)?;
        self.complain()
    }
}

impl<T> Found<T> {
    /// Reports the refusals.
    fn complain(&self) -> Result<(), Failure> {
        for refusal in &self.refusals {
            // Nothing is left to be done when messages cannot be written either.
            let _ = writeln!(io::stderr(), "netctl: {refusal}");
        }
        if self.refusals.is_empty() {
            Ok(())
        } else {
            Err(Failure::Incomplete)
        }
    }
}

#[cfg(test)]
mod tests;
