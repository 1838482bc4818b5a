//! `netctl address` and `netctl block`.

use std::io::Write;

use api::{Client, FloatingAddress, NodeApi as _};

use super::mutation::warn;
use super::{Found, each, show};
use crate::failure::Failure;
use crate::noun::edge;
use crate::output::{Format, single};
use crate::request::EdgeRequest;

pub(super) async fn execute(
    client: &Client,
    request: EdgeRequest,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match request {
        EdgeRequest::CreateAddress(spec, format) => {
            held(&client.create_address(&spec).await?, &format, out)
        }
        EdgeRequest::ListAddresses(style) => show(client.addresses().await?, |_| true, &style, out),
        EdgeRequest::MoveAddress(address, node, format) => {
            held(&client.move_address(&address, &node).await?, &format, out)
        }
        EdgeRequest::RemoveAddresses(all) => {
            let remove = async |address: &str| Ok(client.remove_address(address).await?.id);
            each(&all, remove).await?.report(out)
        }
        EdgeRequest::Block(spec) => {
            let added = client.add_blocks(&spec).await?.into_iter();
            let (objects, refusals) = (added.map(|it| it.prefix).collect(), Vec::new());
            Found::<String> { objects, refusals }.report(out)
        }
        EdgeRequest::ListBlocks(style) => show(client.blocks().await?, |_| true, &style, out),
        EdgeRequest::Unblock(all) => {
            let remove = async |prefix: &str| Ok(client.remove_block(prefix).await?.id);
            each(&all, remove).await?.report(out)
        }
    }
}

/// Shows where an address is. It is a failure if no node can take it.
fn held(address: &FloatingAddress, format: &Format, out: &mut impl Write) -> Result<(), Failure> {
    if address.holders.is_empty() {
        warn(&address.notes);
        let address = address.address;
        return Err(Failure::Over(format!(
            "no node holds {address} yet: see `netctl address ls`, or remove it with `netctl address rm {address}`"
        )));
    }
    Ok(single(address, format, edge::describe, out)?)
}
