//! `netctl address` and `netctl block`.

use std::io::Write;

use api::{
    AddressMode, AddressSpec, AddressUpdate, BlockSpec, Client, FloatingAddress, NodeApi as _,
};

use super::each::each;
use super::print::{self, say, warn};
use crate::args::FormatArg;
use crate::args::edge::{AddressVerb, BlockVerb};
use crate::failure::Failure;
use crate::noun::edge;

pub(super) async fn addresses(
    client: &Client,
    verb: AddressVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        AddressVerb::Create {
            address,
            mode,
            interface,
            constraint,
            forward,
            format,
        } => {
            let spec = AddressSpec {
                address,
                mode: if mode == "all" {
                    AddressMode::All
                } else {
                    AddressMode::One
                },
                interface,
                constraints: constraint,
                ports: Some(forwarded(forward)),
            };
            held(&client.create_address(&spec).await?, &format, out)
        }
        AddressVerb::Ls { list } => print::rows(&client.addresses().await?, &list, out),
        AddressVerb::Move {
            address,
            node,
            format,
        } => {
            let moved = client.move_address(&address.to_string(), &node).await?;

            held(&moved, &format, out)
        }
        AddressVerb::Update {
            address,
            forward,
            format,
        } => {
            let update = AddressUpdate {
                ports: Some(forwarded(forward)),
            };
            held(
                &client.update_address(&address.to_string(), &update).await?,
                &format,
                out,
            )
        }
        AddressVerb::Rm { addresses } => {
            let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
            let remove = async |address: &str| {
                Ok(client
                    .remove_address(address)
                    .await
                    .inspect(|it| warn(&it.warnings))?
                    .id)
            };
            each(&addresses, remove).await?.report(out)
        }
    }
}

pub(super) async fn blocks(
    client: &Client,
    verb: BlockVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        BlockVerb::Add { prefixes, duration } => {
            let spec = BlockSpec {
                prefixes,
                duration_ms: duration,
            };
            let added = client
                .add_blocks(&spec)
                .await?
                .into_iter()
                .inspect(|it| warn(&it.warnings));
            say(&added.map(|it| it.prefix).collect::<Vec<_>>(), out)
        }
        BlockVerb::Ls { list } => print::rows(&client.blocks().await?, &list, out),
        BlockVerb::Rm { prefixes } => {
            let remove = async |prefix: &str| {
                let removed = client.remove_block(prefix).await?;
                warn(&removed.warnings);
                Ok(removed.id)
            };
            each(&prefixes, remove).await?.report(out)
        }
    }
}

fn forwarded(words: Vec<String>) -> Vec<String> {
    if words == ["none"] { Vec::new() } else { words }
}

/// Shows where an address is. It is a failure if no node can take it.
fn held(
    address: &FloatingAddress,
    format: &FormatArg,
    out: &mut impl Write,
) -> Result<(), Failure> {
    warn(&address.warnings);
    if address.holders.is_empty() {
        warn(&address.notes);
        let address = address.address;
        return Err(Failure::Over(format!(
            "no node holds {address} yet: see `netctl address ls`, or remove it with `netctl address rm {address}`"
        )));
    }
    print::object(address, format, edge::describe, out)
}
