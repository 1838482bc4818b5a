//! Clients that published ports ignore.

use std::time::Duration;

use api::{Accepted, Block, BlockSpec};
use control::{Edge, Time, command};
use ipnetwork::IpNetwork;
use model::Sources;

use super::timestamp;
use super::token::MAX_LIFETIME_MS;
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<Block>, Refusal> {
    let manager = agent.manager()?;
    let (state, now) = (manager.latest().await?, manager.now());
    let blocks = state.all::<Edge>().flat_map(|it| &it.blocks);
    let blocks = blocks.filter(|(_, end)| end.is_none_or(|it| it > now));
    Ok(blocks.map(|(prefix, end)| wire(prefix, *end)).collect())
}

pub(crate) async fn add(agent: &ThisNode, spec: &BlockSpec) -> Result<Vec<Block>, Refusal> {
    let manager = agent.manager()?;
    if !spec
        .duration_ms
        .is_none_or(|it| (1..=MAX_LIFETIME_MS).contains(&it))
    {
        let text = "the duration of a block has to be between 1 ms and 100 years";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let prefixes = spec.prefixes.iter().map(|it| read(it));
    let prefixes = prefixes.collect::<Result<Vec<_>, _>>()?;
    let time = spec.duration_ms.map(Duration::from_millis);
    let adding = manager.command(|draft| {
        let end = time.map(|it| draft.time().after(it));
        let is_shorter = |prefix: &&_| {
            draft
                .all::<Edge>()
                .filter_map(|it| it.blocks.get(*prefix))
                .any(|old| end.is_some_and(|end| old.is_none_or(|it| it > end)))
        };
        let shorter = Vec::from_iter(prefixes.iter().filter(is_shorter).copied());
        command::block(draft, &prefixes, time)?;
        Ok((end, shorter))
    });
    let (end, shorter) = adding.await?;
    let mut warning = super::gather::unreached(agent, &manager.state()).await;
    Ok(prefixes
        .iter()
        .map(|it| Block {
            warnings: shorter
                .contains(it)
                .then(|| format!("the block of {it} now ends sooner than before"))
                .into_iter()
                .chain(warning.take())
                .collect(),
            ..wire(it, end)
        })
        .collect())
}

pub(crate) async fn remove(agent: &ThisNode, prefix: &str) -> Result<Accepted, Refusal> {
    let (manager, prefix) = (agent.manager()?, read(prefix)?);
    manager
        .command(|draft| command::unblock(draft, prefix))
        .await?;
    let id = prefix.to_string();
    let (state, now) = (manager.state(), manager.now());
    let blocks = state.all::<Edge>().flat_map(|it| &it.blocks);
    let wider = blocks.filter(|(it, end)| {
        it.prefix() < prefix.prefix()
            && it.contains(prefix.network())
            && end.is_none_or(|it| it > now)
    });
    let mut warnings =
        Vec::from_iter(wider.map(|(it, _)| format!("{prefix} stays blocked as a part of {it}")));
    let silent = super::gather::silent_nodes(agent, &state).await;
    warnings.extend((!silent.is_empty()).then(|| {
        format!("nodes that do not answer keep the block until managers reach them: {silent}")
    }));
    Ok(Accepted { id, warnings })
}

fn read(text: &str) -> Result<IpNetwork, Refusal> {
    let read = Sources::read([text]).map_err(|it| Refusal::Unusable(it.to_string()))?;
    let prefix = read.iter().next();
    Ok(prefix.expect("one text is one prefix"))
}

fn wire(prefix: &IpNetwork, end: Option<Time>) -> Block {
    Block {
        prefix: prefix.to_string(),
        expires: end.map(timestamp),
        warnings: Vec::new(),
    }
}
