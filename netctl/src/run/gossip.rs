//! `netctl endpoint`, `member`, `convergence` and `key`: the state that nodes share by gossip.

use std::io::Write;
use std::time::SystemTime;

use api::{Client, Member, NodeApi as _};

use super::each::{Found, each};
use super::print;
use crate::args::{EndpointVerb, KeyVerb, ListArgs, MemberVerb, Verbs};
use crate::failure::Failure;
use crate::noun::{endpoint, key, member};

pub(super) async fn endpoints(
    client: &Client,
    verb: EndpointVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (answer, format) = match verb {
        EndpointVerb::Known(Verbs::Ls { filter, list }) => {
            let mut rows = client.endpoints().await?;
            rows.retain(|it| filter.takes(it));
            return print::rows(&rows, &list, out);
        }
        EndpointVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| client.endpoint(name)).await?;
            return found.show(&format, endpoint::describe, out);
        }
        EndpointVerb::Drain(it) => (client.drain(&it.name).await?, it.format),
        EndpointVerb::Ready(it) => (client.ready(&it.name).await?, it.format),
    };
    print::object(&answer, &format, endpoint::describe_state, out)?;
    confirmed(&answer.missing)
}

pub(super) async fn members(
    client: &Client,
    verb: MemberVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        MemberVerb::Known(Verbs::Ls { list, .. }) => {
            print::rows(&client.members().await?, &list, out)
        }
        MemberVerb::Known(Verbs::Inspect { names, format }) => {
            let found = pick_members(&client.members().await?, &names);
            let now = SystemTime::now();
            found.show(&format, |it| member::describe(it, now), out)
        }
        MemberVerb::Leave { format } => {
            let answer = client.leave().await?;
            print::object(&answer, &format, member::describe_departure, out)?;
            confirmed(&answer.missing)
        }
    }
}

pub(super) async fn convergence(
    client: &Client,
    list: &ListArgs,
    out: &mut impl Write,
) -> Result<(), Failure> {
    print::rows(&client.convergence().await?, list, out)
}

pub(super) async fn key(
    client: &Client,
    verb: KeyVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let KeyVerb::Rotate { format } = verb;
    let answer = client.rotate_key().await?;
    print::object(&answer, &format, key::describe, out)?;
    confirmed(&answer.missing)
}

/// Fails if some nodes have not confirmed a change, though they may still follow.
fn confirmed(missing: &[String]) -> Result<(), Failure> {
    missing.is_empty().then_some(()).ok_or(Failure::Unconfirmed)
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
