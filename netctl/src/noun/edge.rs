//! Floating addresses and blocked clients.

use std::time::SystemTime;

use api::{AddressMode, Block, FloatingAddress, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for FloatingAddress {
    fn example() -> Self {
        Self {
            address: [192, 0, 2, 50].into(),
            mode: AddressMode::One,
            interface: Some(String::new()),
            constraints: vec![String::new()],
            holders: vec![String::new()],
            standbys: vec![String::new()],
            faults: Vec::new(),
            is_settling: false,
            services: vec![String::new()],
            ports: vec![String::new()],
            has_all_ports: true,
            notes: vec![String::new()],
            warnings: vec![String::new()],
        }
    }
}

impl Row for FloatingAddress {
    const HEADERS: &'static [&'static str] =
        &["ADDRESS", "MODE", "HOLDER", "STANDBY", "NOTES", "FORWARDED"];

    fn cells(&self, width: Width) -> Vec<String> {
        let mode = match self.mode {
            AddressMode::One => "one",
            AddressMode::All => "all",
        };
        vec![
            self.address.to_string(),
            mode.to_owned(),
            cell::shorten(cell::list(&self.holders), width),
            cell::shorten(cell::list(&self.standbys), width),
            cell::shorten(cell::text(&self.notes.join("; ")), width),
            if self.has_all_ports {
                "all".to_owned()
            } else {
                cell::shorten(cell::list(&self.services), width)
            },
        ]
    }

    fn reference(&self) -> String {
        self.address.to_string()
    }
}

/// Says where an address is.
pub(crate) fn describe(it: &FloatingAddress) -> Vec<String> {
    vec![format!("{} is on {}", it.address, cell::list(&it.holders))]
}

impl Shown for Block {
    fn example() -> Self {
        Self {
            prefix: String::new(),
            warnings: Vec::new(),
            expires: Some(Timestamp(SystemTime::UNIX_EPOCH)),
        }
    }
}

impl Row for Block {
    const HEADERS: &'static [&'static str] = &["PREFIX", "EXPIRES"];

    fn cells(&self, _: Width) -> Vec<String> {
        let left = self
            .expires
            .map(|it| it.0.duration_since(SystemTime::now()).unwrap_or_default());
        let expires = left.map_or("never".to_owned(), |it| format!("in {}", cell::span(it)));
        vec![self.prefix.clone(), expires]
    }

    fn reference(&self) -> String {
        self.prefix.clone()
    }
}
