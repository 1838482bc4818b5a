//! Preference for near backends, and the rate at which a client may connect to a published port.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::persistent::OrdMap;
use crate::{NodeName, Port, Protocol, ServiceName};

/// The label of a node with its zone.
pub const ZONE_LABEL: &str = "zone";

/// The zones and the settings of services of a whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Steering {
    /// The nodes that have a zone.
    pub zones: OrdMap<NodeName, String>,
    /// The services that have settings.
    pub services: OrdMap<ServiceName, ServiceSteering>,
}

/// The settings of one service. Nodes exchange this type: its encoding cannot change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSteering {
    /// Version of the service; the highest counts.
    pub generation: u64,
    /// The backends to try first.
    pub prefer: Prefer,
    /// The limits of its published ports.
    pub rates: BTreeMap<(Port, Protocol), Rate>,
    /// It has a record of its own.
    #[serde(skip)]
    pub handover: Option<Handover>,
    /// The ports that bypass the host's firewall by a topology file, or as those of a container. They have a record of their own.
    #[serde(skip)]
    pub bypassed: BTreeSet<(Port, Protocol)>,
    /// The share of new connections that its canary gets, in per cent. It has a record of its own.
    #[serde(skip)]
    pub canary_share: u8,
}

/// The share of netd in published ports that another program of the nodes may bind and serve, too. Each side keeps its open TCP connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Handover {
    /// New connections go to the other program.
    Standby,
    /// New connections go to netd's tasks.
    Active,
}

impl Handover {
    /// The label of a service.
    pub const LABEL: &str = "netd.handover";

    /// The value of that label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Active => "active",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Standby, Self::Active]
            .into_iter()
            .find(|it| it.as_str() == text)
    }
}

/// The backends that get new connections while one of them is ready. The node comes before the zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefer {
    /// Those on the client's node.
    pub node: bool,
    /// Those in the zone of the client's node.
    pub zone: bool,
}

/// A text that is no [`Prefer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a preference is `node`, `zone` or `node,zone`")]
pub struct BadPrefer;

impl FromStr for Prefer {
    type Err = BadPrefer;

    fn from_str(text: &str) -> Result<Self, BadPrefer> {
        let (node, zone) = match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
            ["node"] => (true, false),
            ["zone"] => (false, true),
            ["node", "zone"] => (true, true),
            _ => return Err(BadPrefer),
        };
        Ok(Self { node, zone })
    }
}

impl fmt::Display for Prefer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.node, self.zone) {
            (true, true) => "node,zone",
            (true, false) => "node",
            (false, true) => "zone",
            (false, false) => "",
        })
    }
}

/// New connections of one client in a second or a minute. The client may open all of them at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rate {
    /// From 1 to [`Self::MAX`].
    pub count: u32,
    /// Whether the period is a minute.
    pub is_per_minute: bool,
}

/// A text that is no [`Rate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a rate is 1 to 1000000 connections per second or minute, such as 100/s or 10/m")]
pub struct BadRate;

impl Rate {
    /// The highest count.
    pub const MAX: u32 = 1_000_000;

    /// The value that a request states as `none` to end a limit, since a missing rate states nothing. It is never stored.
    pub const NONE: Self = Self {
        count: 0,
        is_per_minute: false,
    };

    /// The one of two rates that admits fewer connections over time.
    #[must_use]
    pub fn lower(self, other: Self) -> Self {
        std::cmp::min_by_key(self, other, |rate| (rate.per_minute(), rate.count))
    }

    fn per_minute(self) -> u64 {
        u64::from(self.count) * if self.is_per_minute { 1 } else { 60 }
    }

    /// Whether it admits more connections than `other`, at once or over time.
    #[must_use]
    pub fn exceeds(self, other: Self) -> bool {
        self.count > other.count || self.per_minute() > other.per_minute()
    }
}

impl FromStr for Rate {
    type Err = BadRate;

    fn from_str(text: &str) -> Result<Self, BadRate> {
        let (count, period) = text.split_once('/').ok_or(BadRate)?;
        match (count.parse(), period) {
            (Ok(count @ 1..=Self::MAX), "s" | "m") => Ok(Self {
                count,
                is_per_minute: period == "m",
            }),
            _ => Err(BadRate),
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let period = if self.is_per_minute { 'm' } else { 's' };
        write!(f, "{}/{period}", self.count)
    }
}

impl Steering {
    /// The preference of a service.
    #[must_use]
    pub fn prefer(&self, service: &ServiceName) -> Prefer {
        let settings = self.services.get(service);
        settings.map(|it| it.prefer).unwrap_or_default()
    }

    /// The state of a service whose ports are being handed over.
    #[must_use]
    pub fn handover(&self, service: &ServiceName) -> Option<Handover> {
        self.services.get(service)?.handover
    }

    /// The share of a service's canary, in per cent.
    #[must_use]
    pub fn canary_share(&self, service: &ServiceName) -> u8 {
        let settings = self.services.get(service);
        settings.map_or(0, |settings| settings.canary_share)
    }

    /// The limit of a service's published port.
    #[must_use]
    pub fn rate(&self, service: &ServiceName, port: (Port, Protocol)) -> Option<Rate> {
        self.services.get(service)?.rates.get(&port).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preferences_and_rates_read_back_and_others_are_refused() {
        for text in ["node", "zone", "node,zone"] {
            assert_eq!(text.parse::<Prefer>().unwrap().to_string(), text);
        }
        for text in ["", "zone,node", "rack", "node,"] {
            assert_eq!(text.parse::<Prefer>(), Err(BadPrefer));
        }
        for text in ["1/s", "10/m", "1000000/s"] {
            assert_eq!(text.parse::<Rate>().unwrap().to_string(), text);
        }
        for text in ["", "100", "0/s", "1000001/s", "5/h", "-1/s", "1.5/s"] {
            assert_eq!(text.parse::<Rate>(), Err(BadRate));
        }
    }
}
