//! Requests about floating addresses and blocked clients.

use api::{AddressMode, AddressSpec, BlockSpec};

use crate::args::edge::{AddressVerb, BlockVerb};
use crate::output::{Format, Style, TemplateError};

/// A request about floating addresses or blocked clients.
#[derive(Debug)]
pub(crate) enum EdgeRequest {
    CreateAddress(AddressSpec, Format),
    ListAddresses(Style),
    /// An address and a node.
    MoveAddress(String, String, Format),
    RemoveAddresses(Vec<String>),
    Block(BlockSpec),
    ListBlocks(Style),
    Unblock(Vec<String>),
}

pub(super) fn addresses(verb: AddressVerb) -> Result<EdgeRequest, TemplateError> {
    Ok(match verb {
        AddressVerb::Create {
            address,
            mode,
            interface,
            constraint,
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
            };
            EdgeRequest::CreateAddress(spec, format.read()?)
        }
        AddressVerb::Ls { list } => EdgeRequest::ListAddresses(list.read()?),
        AddressVerb::Move {
            address,
            node,
            format,
        } => EdgeRequest::MoveAddress(address.to_string(), node, format.read()?),
        AddressVerb::Rm { addresses } => {
            EdgeRequest::RemoveAddresses(addresses.iter().map(ToString::to_string).collect())
        }
    })
}

pub(super) fn blocks(verb: BlockVerb) -> Result<EdgeRequest, TemplateError> {
    Ok(match verb {
        BlockVerb::Add { prefixes, duration } => EdgeRequest::Block(BlockSpec {
            prefixes,
            duration_ms: duration,
        }),
        BlockVerb::Ls { list } => EdgeRequest::ListBlocks(list.read()?),
        BlockVerb::Rm { prefixes } => EdgeRequest::Unblock(prefixes),
    })
}
