//! `netctl node`.

use std::collections::BTreeSet;
use std::io::Write;

use api::cluster::{Availability, Change, Role};
use api::{Client, NodeApi as _, Resource};

use super::each::{change_each, each, remove_each};
use super::{conflict, print};
use crate::args::Verbs;
use crate::args::managed::{NodeArgs, NodeVerb, Tasks};
use crate::failure::Failure;
use crate::noun::node::describe;

pub(super) async fn execute(
    client: &Client,
    is_known: bool,
    verb: NodeVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let with_role = |names, role| NodeArgs {
        names,
        role: Some(role),
        ..NodeArgs::default()
    };
    match verb {
        NodeVerb::Known(Verbs::Ls { list, .. }) => print::rows(&client.nodes().await?, &list, out),
        NodeVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.node(name)).await?;
            found.show(&format, describe, out)
        }
        NodeVerb::Add(it) => super::machines::add(is_known.then_some(client), it, out).await,
        NodeVerb::Recover(options) => super::backup::recover_node(client, options, out).await,
        NodeVerb::Ps(it) => list_tasks(client, &it, out).await,
        NodeVerb::Update(it) => update(client, &it, out).await,
        NodeVerb::Promote(of) => update(client, &with_role(of.names, Role::Manager), out).await,
        NodeVerb::Demote(of) => update(client, &with_role(of.names, Role::Worker), out).await,
        NodeVerb::Rm { of, force: false } => {
            remove_each(client, Resource::Node, &of.names, out).await
        }
        NodeVerb::Rm { of, force: true } => {
            let remove = async |name: &str| {
                print::warn(&client.force_remove_node(name).await?.warnings);
                Ok(name.to_owned())
            };
            each(&of.names, remove).await?.report(out)
        }
    }
}

async fn list_tasks(client: &Client, args: &Tasks, out: &mut impl Write) -> Result<(), Failure> {
    let mut nodes = BTreeSet::new();
    for name in &args.of.names {
        nodes.insert(client.node(name).await?.id);
    }
    let mut tasks = Vec::new();
    for node in nodes {
        let listed = client.list_tasks(None, Some(node.clone()), None).await?;
        tasks.extend(
            listed
                .into_iter()
                .filter(|task| task.node_id == node && args.filter.takes(task)),
        );
    }
    print::rows(&tasks, &args.list, out)
}

async fn update(client: &Client, args: &NodeArgs, out: &mut impl Write) -> Result<(), Failure> {
    let update = |name| {
        conflict::retry(async move || {
            let node = client.node(name).await?;
            let (version, mut spec) = (node.version, node.spec);
            args.apply(&mut spec);
            client
                .update_node(&node.id, false, &Change { version, spec })
                .await
                .inspect(|it| print::warn(&it.warnings))
        })
    };
    change_each(&args.names, update, out).await?;
    if args.availability == Some(Availability::Drain) && !args.detach {
        super::drain::follow(client, &args.names).await?;
    }
    Ok(())
}
