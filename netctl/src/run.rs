//! Runs a command: one module for each noun turns its arguments into requests, and prints the answers.

use std::io::Write;

use api::DataKind;
use clap_complete::Shell;

use crate::args::container::ContainerVerb;
use crate::args::image::ImageVerb;
use crate::args::volume::VolumeVerb;
use crate::args::{Args, Noun, help};
use crate::failure::Failure;
use crate::output::OutputError;
use crate::remote;

mod alert;
mod backup;
mod canary;
mod changes;
mod cluster;
mod conflict;
mod container;
mod copy;
mod data;
mod datapath;
mod dns;
mod drain;
mod each;
mod edge;
mod events;
mod gossip;
mod host;
mod image;
mod input;
mod line;
mod login;
mod logs;
mod machines;
mod network;
mod node;
mod policy;
mod print;
mod progress;
mod proxy;
mod render;
mod requests;
mod route;
mod service;
mod stack;
mod stream;
mod takeover;
mod task;
mod token;
mod trace;
mod traffic;
mod ui;
mod upkeep;
mod usage;
mod volume;

/// Runs a command; its results go to `out`.
pub(crate) async fn run(args: Args, out: &mut impl Write) -> Result<(), Failure> {
    if !args.socket.is_empty() && (args.context.is_some() || args.remote_host.is_some()) {
        return Err(Failure::Over(
            "use only one of --socket, --host and --context".to_owned(),
        ));
    }
    let remote::Target { client, is_known } = remote::target(
        args.context.as_deref(),
        args.named_socket(|it| std::env::var_os(it)),
    )?;
    let client = &if args.stale { client.content() } else { client };
    match args.noun {
        Noun::Status { format } => host::status(client, &format, out).await,
        Noun::Cluster(verb) => cluster::execute(client, verb, out).await,
        Noun::Node(verb) => node::execute(client, is_known, verb, out).await,
        Noun::Stack(verb) => stack::execute(client, verb, out).await,
        Noun::Service(verb) => service::execute(client, verb, out).await,
        Noun::Canary(verb) => canary::execute(client, verb, out).await,
        Noun::Task(verb) => task::execute(client, verb, out).await,
        Noun::Run(run) => container::start_new(client, *run, out).await,
        Noun::Exec(exec) => container::exec(client, exec).await,
        Noun::Stats(it) => container::execute(client, ContainerVerb::Stats(it), out).await,
        Noun::Top(it) => container::execute(client, ContainerVerb::Top(it), out).await,
        Noun::Problems { format } => alert::problems(client, &format, out).await,
        Noun::Alert(verb) => alert::execute(client, verb, out).await,
        Noun::Events(options) => until_interrupted(events::show(client, &options, out)).await,
        Noun::Ui(options) => until_interrupted(ui::serve(client.clone(), options, out)).await,
        Noun::Container(verb) if container::succeeds_on_interrupt(&verb) => {
            until_interrupted(container::execute(client, verb, out)).await
        }
        Noun::Container(verb) => container::execute(client, verb, out).await,
        Noun::Image(verb @ ImageVerb::Known(_)) => image::execute(client, verb, out).await,
        Noun::Image(verb) => until_interrupted(image::execute(client, verb, out)).await,
        Noun::Volume(verb @ (VolumeVerb::Known(_) | VolumeVerb::Recover { .. })) => {
            volume::execute(client, verb, out).await
        }
        Noun::Volume(verb) => until_interrupted(volume::execute(client, verb, out)).await,
        Noun::Backup(verb) => backup::execute(client, verb, out).await,
        Noun::Migrate(args) => Box::pin(takeover::execute(client, args, out)).await,
        Noun::Network(verb) => network::execute(client, verb, out).await,
        Noun::Policy(verb) => policy::execute(client, verb, out).await,
        Noun::Route(verb) => route::execute(client, verb, out).await,
        Noun::Traffic {
            stack,
            http: true,
            watch,
            format,
        } => until_interrupted(requests::show(client, stack, watch, format.as_deref(), out)).await,
        Noun::Traffic {
            stack,
            http: false,
            watch,
            format,
        } => until_interrupted(traffic::show(client, stack, watch, format.as_deref(), out)).await,
        Noun::Proxy(verb) => proxy::execute(client, verb, out).await,
        Noun::Certificate(verb) => proxy::certificates(client, verb, out).await,
        Noun::Address(verb) => edge::addresses(client, verb, out).await,
        Noun::Block(verb) => edge::blocks(client, verb, out).await,
        Noun::Secret(verb) => data::execute(client, DataKind::Secret, verb, out).await,
        Noun::Config(verb) => data::execute(client, DataKind::Config, verb, out).await,
        Noun::Token(verb) => token::execute(client, verb, out).await,
        Noun::Endpoint(verb) => gossip::endpoints(client, verb, out).await,
        Noun::Vip(verb) => datapath::vips(client, verb, out).await,
        Noun::Port(verb) => datapath::ports(client, verb, out).await,
        Noun::Flow(verb) => datapath::flows(client, verb, out).await,
        Noun::Drop(verb) => datapath::drops(client, verb, out).await,
        Noun::Member(verb) => gossip::members(client, verb, out).await,
        Noun::Convergence { list } => gossip::convergence(client, &list, out).await,
        Noun::Dns(verb) => dns::execute(client, verb, out).await,
        Noun::Key(verb) => gossip::key(client, verb, out).await,
        Noun::Doctor { filter, format } => host::doctor(client, &filter, &format, out).await,
        Noun::Trace { ends, format } => {
            let others = args.socket.into_iter().skip(1).map(remote::client);
            let others = others.collect::<Result<_, _>>()?;
            trace::execute(client.clone(), others, ends, &format, out).await
        }
        Noun::Watch(options) => render::execute(client, &options, out).await,
        Noun::Completion { shell } => complete(shell, out),
        Noun::Manual { directory } => {
            let written = clap_mangen::generate_to(help::command(), directory);
            Ok(written.map_err(OutputError::Write)?)
        }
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

/// Writes a shell's completion script.
fn complete(shell: Shell, out: &mut impl Write) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut help::command(), "netctl", &mut script);
    let written = out.write_all(&script).and_then(|()| out.flush());
    Ok(written.map_err(OutputError::Write)?)
}

#[cfg(test)]
mod tests;
