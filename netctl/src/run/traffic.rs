//! `netctl traffic`.

use std::collections::BTreeMap;
use std::io::Write;

use api::{Client, NodeApi as _, TrafficMap, TrafficRow};

use super::print::warn;
use crate::failure::Failure;
use crate::noun::traffic;
use crate::output::{Format, Listing, OutputError, Style};
use crate::watch::Pace;

pub(super) async fn show(
    client: &Client,
    stack: Option<String>,
    is_watching: bool,
    format: Option<&str>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (mut pace, mut shown) = (Pace::new(), None::<TrafficMap>);
    let style = Style::from(Format::parse(format)?);
    let mut listing = (format != Some("dot")).then(|| Listing::new(&style));
    while is_watching || shown.is_none() {
        let Some(map) = pace.next(client.traffic(stack.clone())).await? else {
            continue;
        };
        let before = shown.as_ref();
        if before.is_none_or(|it| it.warnings != map.warnings) {
            warn(&map.warnings);
        }
        let known: BTreeMap<_, _> = before
            .iter()
            .flat_map(|it| &it.rows)
            .map(|it| (key(it), it))
            .collect();
        let changed = map.rows.iter().filter(|it| known.get(&key(it)) != Some(it));
        let changed: Vec<_> = changed.cloned().collect();
        match &mut listing {
            Some(listing) => listing.show(&changed, out)?,
            None if before.is_some() && changed.is_empty() => {}
            None => {
                let written = out.write_all(traffic::graph(&map.rows).as_bytes());
                written
                    .and_then(|()| out.flush())
                    .map_err(OutputError::Write)?;
            }
        }
        shown = Some(map);
    }
    if matches!(style.format, Format::Human) {
        super::requests::hint(client).await;
    }
    Ok(())
}

fn key(row: &TrafficRow) -> (&str, &str, u16) {
    (&row.client, &row.server, row.port)
}
