//! `netctl vip`, `port`, `flow` and `drop`: the tables and counters of this node's packet path.

use std::io::{self, IsTerminal as _, Write};
use std::net::{IpAddr, Ipv4Addr};

use api::{Client, NodeApi as _};

use super::each::each;
use super::{print, until_interrupted};
use crate::args::{DropVerb, FlowVerb, ListArgs, PortVerb, Verbs};
use crate::failure::Failure;
use crate::message;
use crate::noun::{flow, vip};
use crate::output::{Listing, Style, TemplateError, Width};
use crate::watch;

pub(super) async fn vips(
    client: &Client,
    verb: Verbs<vip::Filter>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        Verbs::Ls { filter, list } => {
            let mut rows = client.vips().await?;
            rows.retain(|it| filter.takes(it));
            print::rows(&rows, &list, out)?;
            if let Some(note) = counters_note(&list) {
                message::note(note);
            }
            Ok(())
        }
        Verbs::Inspect { names, format } => {
            let found = each(&names, |name| client.vip(name)).await?;
            found.show(&format, vip::describe, out)
        }
    }
}

/// The note below the table of VIPs, whose counters could be taken for the cluster's. Scripts get no note.
fn counters_note(list: &ListArgs) -> Option<&'static str> {
    let is_table = list.format.format.is_none() && !list.quiet;
    is_table.then_some(
        "ACTIVE counts the connections of this node only: each node has its own counters",
    )
}

pub(super) async fn ports(
    client: &Client,
    verb: PortVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (filter, list) = match verb {
        PortVerb::Ls { filter, list } => (filter, list),
        PortVerb::Restrict { port, from, rate } => {
            return change_port_rule(client, port, (from, rate, Vec::new()), out).await;
        }
        PortVerb::Firewall { firewall, ports } => {
            let change = api::PortFirewallChange { ports, firewall };
            let accepted = client.change_port_firewall(&change).await?;
            print::warn(&accepted.warnings);
            return print::say(&[accepted.id], out);
        }
        PortVerb::Open { port } => {
            let lifted = (
                vec!["any".to_owned()],
                Some("none".to_owned()),
                vec![Ipv4Addr::UNSPECIFIED.into()],
            );
            return change_port_rule(client, port, lifted, out).await;
        }
    };
    let mut rows = client.ports().await?;
    rows.retain(|it| filter.takes(it));
    print::rows(&rows, &list, out)
}

async fn change_port_rule(
    client: &Client,
    (port, protocol): (u16, api::Protocol),
    (from, rate, addresses): (Vec<String>, Option<String>, Vec<IpAddr>),
    out: &mut impl Write,
) -> Result<(), Failure> {
    let change = api::PortRuleChange {
        port,
        protocol,
        from,
        rate,
        addresses,
    };
    let accepted = client.change_port_rule(&change).await?;
    print::warn(&accepted.warnings);
    print::say(&[accepted.id], out)
}

pub(super) async fn flows(
    client: &Client,
    verb: FlowVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let FlowVerb::Ls {
        filter,
        format,
        watch,
    } = verb;
    let style = format.read()?.into();
    refuse_unknown_service(client, &filter).await?;
    if watch {
        return until_interrupted(watch::flows(client, &filter, &style, out)).await;
    }
    let mut rows = client.flows().await?;
    rows.retain(|it| filter.takes(it));
    Ok(Listing::new(&style).show(&rows, out)?)
}

/// A misspelt service would look like one without flows.
async fn refuse_unknown_service(client: &Client, filter: &flow::Filter) -> Result<(), Failure> {
    let Some(wanted) = filter.service() else {
        return Ok(());
    };
    let is_it = |name: &str| name.eq_ignore_ascii_case(wanted);
    let is_known = client.vip(wanted).await.is_ok_and(|vip| is_it(&vip.name))
        || client.vips().await?.iter().any(|vip| is_it(&vip.name))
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

pub(super) async fn drops(
    client: &Client,
    verb: DropVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let DropVerb::Ls {
        filter,
        list,
        watch,
    } = verb;
    let style = drop_style(&list, io::stdout().is_terminal())?;
    let mut rows = client.drops().await?;
    // A misspelt reason would look like one that never occurs.
    let unknown: Vec<_> = filter.unknown(&rows).map(ToOwned::to_owned).collect();
    if !unknown.is_empty() {
        return Err(Failure::UnknownReasons(unknown));
    }
    if watch {
        return until_interrupted(watch::drops(client, &filter, &style, out)).await;
    }
    rows.retain(|it| filter.takes(it));
    Listing::new(&style).show(&rows, out)?;
    print::warn(&Vec::from_iter(rows.into_iter().flat_map(|row| row.remedy)));
    Ok(())
}

/// Explanations of drops are shortened only on a terminal.
fn drop_style(list: &ListArgs, is_terminal: bool) -> Result<Style, TemplateError> {
    let style = list.style()?;
    let width = if is_terminal {
        style.width
    } else {
        Width::Full
    };
    Ok(Style { width, ..style })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Args, Noun};

    #[test]
    fn only_the_table_of_vips_says_that_its_counters_are_local() {
        let note = |line: &str| {
            let noun = Args::try_parse_from(line.split(' ')).unwrap().noun;
            let Noun::Vip(Verbs::Ls { list, .. }) = noun else {
                panic!("{line}: {noun:?}");
            };
            counters_note(&list)
        };
        assert!(note("netctl vip ls").unwrap().contains("this node only"));
        assert!(note("netctl vip ls --no-trunc").is_some());
        assert_eq!(note("netctl vip ls --quiet"), None);
        assert_eq!(note("netctl vip ls --format json"), None);
    }

    #[test]
    fn drops_are_cut_on_terminals_only() {
        let width = |line: &str, is_terminal| {
            let noun = Args::try_parse_from(line.split(' ')).unwrap().noun;
            let Noun::Drop(DropVerb::Ls { list, .. }) = noun else {
                panic!("{line}: {noun:?}");
            };
            drop_style(&list, is_terminal).unwrap().width
        };
        assert_eq!(width("netctl drop ls", true), Width::Short);
        assert_eq!(width("netctl drop ls", false), Width::Full);
        assert_eq!(width("netctl drop ls --watch", false), Width::Full);
        assert_eq!(width("netctl drop ls --no-trunc", true), Width::Full);
    }
}
