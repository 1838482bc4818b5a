//! Published ports that are too many for the record of their service, as ranges.
//!
//! The records are `spans/0/NAME`, `spans/1/NAME` and so on.

use std::sync::Arc;

use gossip::limits;
use serde::{Deserialize, Serialize};

use super::{BadRecord, decode, encode};
use crate::raw::{Field, Located, Publish, Relocate};

/// Prefix of the keys. It sorts after that of services, so that these records are sent first.
pub(super) const SPANS: &str = "spans/";
/// Ports of one service: all there are, of both protocols.
const MAX_PORTS: usize = 2 << 16;
/// Room for the length of a list.
const HEADER: usize = 8;

/// Consecutive ports with the same settings.
#[derive(Debug, Serialize, Deserialize)]
struct Span {
    first: Located<Publish>,
    /// The allowed clients, which the encoding of a [`Publish`] lacks.
    from: Field<Vec<Located<String>>>,
    /// Number of ports after the first.
    more: u16,
    /// Whether the targets are consecutive, too, rather than equal.
    has_target_range: bool,
}

impl Span {
    fn port(&self, offset: u16) -> Located<Publish> {
        let mut port = self.first.clone();
        port.value.from = self.from.clone();
        let shift = |field: &mut Field<i64>| {
            if let Field::Given(number) = field {
                number.value = number.value.saturating_add(offset.into());
            }
        };
        shift(&mut port.value.port.port);
        if self.has_target_range {
            shift(&mut port.value.port.target);
        }
        port
    }

    /// Appends a port if it is the next one.
    fn extend(&mut self, next: &Located<Publish>) -> bool {
        if self.more == 0 {
            self.has_target_range = next.value.port.target != self.first.value.port.target;
        }
        let more = self.more.checked_add(1);
        let more = more.filter(|more| self.port(*more) == *next);
        self.more = more.unwrap_or(self.more);
        more.is_some()
    }
}

/// The records of a service's ports.
pub(super) fn cut(service: &str, ports: Vec<Located<Publish>>) -> Vec<(String, Arc<[u8]>)> {
    let mut spans: Vec<Span> = Vec::new();
    for mut port in ports {
        port.relocate(0);
        if !spans.last_mut().is_some_and(|last| last.extend(&port)) {
            spans.push(Span {
                from: port.value.from.clone(),
                first: port,
                more: 0,
                has_target_range: false,
            });
        }
    }
    let mut room = 0;
    let mut records: Vec<Vec<Span>> = Vec::new();
    for span in spans {
        let size = encode(&span).len();
        match records.last_mut().filter(|_| size <= room) {
            Some(last) => last.push(span),
            None => {
                room = limits::BODY - HEADER;
                records.push(vec![span]);
            }
        }
        room = room.saturating_sub(size);
    }
    let record = |(number, spans)| (format!("{SPANS}{number}/{service}"), encode(&spans));
    records.into_iter().enumerate().map(record).collect()
}

/// The service and the number of a record, if the key is of this kind.
pub(super) fn parse_key(key: &str) -> Option<(&str, u32)> {
    let (number, service) = key.strip_prefix(SPANS)?.split_once('/')?;
    Some((service, number.parse().ok()?))
}

/// Appends the ports of one record.
pub(super) fn read(body: &[u8], ports: &mut Vec<Located<Publish>>) -> Result<(), BadRecord> {
    let spans: Vec<Span> = decode(body)?;
    let count: usize = spans.iter().map(|it| usize::from(it.more) + 1).sum();
    if ports.len() + count > MAX_PORTS {
        return Err(BadRecord);
    }
    for span in &spans {
        ports.extend((0..=span.more).map(|offset| span.port(offset)));
    }
    Ok(())
}
