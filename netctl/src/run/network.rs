//! `netctl network`.

use std::io::Write;

use api::cluster::{Attaching, NetworkChange};
use api::{Client, NodeApi as _, Resource};

use super::each::{each, remove_each};
use super::print::{self, say};
use super::progress;
use crate::args::Verbs;
use crate::args::managed::{Attach, NetworkVerb};
use crate::failure::Failure;
use crate::noun::network::describe;

pub(super) async fn execute(
    client: &Client,
    verb: NetworkVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        NetworkVerb::Known(Verbs::Ls { list, .. }) => {
            print::rows(&client.networks().await?, &list, out)
        }
        NetworkVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.network(name)).await?;
            found.show(&format, describe, out)
        }
        NetworkVerb::Create(it) => {
            let created = client.create_network(&it.spec()).await?;
            print::warn(&created.warnings);
            say(&[created.id], out)
        }
        NetworkVerb::Update {
            name,
            subnet: subnets,
            encrypted,
            allow_from_add,
            allow_from_rm,
        } => {
            let change = NetworkChange {
                subnets,
                encrypted,
                allow_from_add,
                allow_from_rm,
            };
            let updated = client.update_network(&name, &change).await?;
            print::warn(&updated.warnings);
            progress::network(client, &updated.id, &change).await?;
            say(&[name], out)
        }
        NetworkVerb::Rm(of) => remove_each(client, Resource::Network, &of.names, out).await,
        NetworkVerb::Connect(it) => {
            let name = it.container.clone();
            client.connect_container(&name, &it.connecting()).await?;
            say(&[name], out)
        }
        NetworkVerb::Disconnect { network, container } => {
            client.disconnect_container(&container, &network).await?;
            say(&[container], out)
        }
        NetworkVerb::Attach(it) => attach(client, it, out).await,
        NetworkVerb::Detach(of) => remove_each(client, Resource::Attachment, &of.names, out).await,
    }
}

/// Waits until the attachment is ready, then prints how to enter it.
async fn attach(client: &Client, args: Attach, out: &mut impl Write) -> Result<(), Failure> {
    let attaching = Attaching {
        network: args.network,
        node: args.node,
        name: args.name,
    };
    let id = client.attach(&attaching).await?.id;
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
