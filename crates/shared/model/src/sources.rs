//! The clients that may connect to a published port.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::Family;

/// Prefixes of the addresses from which clients may connect, sorted, each once; none for all clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sources(Vec<IpNetwork>);

/// A list of prefixes that clients cannot be checked by.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSources {
    /// A string that is no prefix.
    #[error("`{text}` is not a prefix such as 192.0.2.0/24, 2001:db8::/32 or one address")]
    NoPrefix {
        /// As it was given.
        text: String,
    },
    /// A prefix with bits set behind its length.
    #[error("`{given}` has host bits set: the prefix is {network}")]
    HostBits {
        /// As it was given.
        given: IpNetwork,
        /// Without those bits.
        network: IpNetwork,
    },
    /// IPv4 addresses in the form of IPv6, which no client has.
    #[error(
        "`{given}` are IPv4 addresses in IPv6 notation: write them as IPv4, such as 192.0.2.0/24"
    )]
    Mapped {
        /// As it was given.
        given: IpNetwork,
    },
    /// More prefixes than a list has room for.
    #[error("{count} prefixes: a list has at most {}", Sources::MOST)]
    TooMany {
        /// How many were given.
        count: usize,
    },
}

impl Sources {
    /// Most prefixes of a list.
    pub const MOST: usize = 64;

    /// Reads prefixes, each a string of its own. Without any, all clients may connect.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn read<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> Result<Self, BadSources> {
        let prefixes = texts.into_iter().map(|text| prefix(text.as_ref()));
        let mut prefixes = prefixes.collect::<Result<Vec<_>, _>>()?;
        if prefixes.len() > Self::MOST {
            let count = prefixes.len();
            return Err(BadSources::TooMany { count });
        }
        prefixes.sort_unstable();
        prefixes.dedup();
        Ok(Self(prefixes))
    }

    /// The list that names all clients. A request states it as `any` to end a restriction, since an empty list states nothing.
    #[must_use]
    pub fn everyone() -> Self {
        let all = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
        let prefixes = all.map(|address| IpNetwork::new(address, 0));
        Self(prefixes.into_iter().flatten().collect())
    }

    /// The list that admits only the node itself.
    #[must_use]
    pub fn loopback() -> Self {
        let prefix = IpNetwork::new(Ipv4Addr::new(127, 0, 0, 0).into(), 8);
        Self(prefix.into_iter().collect())
    }

    /// Whether all clients may connect.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether only the node itself may connect.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        !self.is_empty() && self.iter().all(|it| it.ip().is_loopback())
    }

    /// The clients of both lists, if there are any.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        let within = |inner: &Self, outer: &Self| {
            let is_inside = |own: &IpNetwork| {
                outer.is_empty()
                    || outer
                        .iter()
                        .any(|it| it.contains(own.ip()) && it.prefix() <= own.prefix())
            };
            Vec::from_iter(inner.iter().filter(is_inside))
        };
        let mut prefixes = [within(self, other), within(other, self)].concat();
        prefixes.sort_unstable();
        prefixes.dedup();
        (!prefixes.is_empty() || self.is_empty()).then_some(Self(prefixes))
    }

    /// Whether it admits all clients of another list.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_covered = |other: IpNetwork| {
            self.iter()
                .any(|it| it.prefix() <= other.prefix() && it.contains(other.network()))
        };
        self.is_empty() || !other.is_empty() && other.iter().all(is_covered)
    }

    /// The prefixes.
    pub fn iter(&self) -> impl Iterator<Item = IpNetwork> {
        self.0.iter().copied()
    }

    /// Whether clients of a family may connect, from some addresses at least.
    #[must_use]
    pub fn has(&self, family: Family) -> bool {
        self.is_empty() || self.iter().any(|it| Family::of_subnet(it) == family)
    }
}

/// With commas between the prefixes: `192.0.2.0/24,2001:db8::/32`.
impl FromStr for Sources {
    type Err = BadSources;

    fn from_str(text: &str) -> Result<Self, BadSources> {
        let parts = text.split(',').map(str::trim);
        Self::read(parts.filter(|part| !part.is_empty()))
    }
}

impl fmt::Display for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self.iter().map(|it| it.to_string()).collect();
        f.write_str(&texts.join(","))
    }
}

fn prefix(text: &str) -> Result<IpNetwork, BadSources> {
    let no_prefix = |_| BadSources::NoPrefix {
        text: text.to_owned(),
    };
    let given: IpNetwork = text.parse().map_err(no_prefix)?;
    if given.ip() != given.network() {
        let network = IpNetwork::new(given.network(), given.prefix()).map_err(no_prefix)?;
        return Err(BadSources::HostBits { given, network });
    }
    match given {
        IpNetwork::V6(it) if it.prefix() >= 96 && it.ip().to_ipv4_mapped().is_some() => {
            Err(BadSources::Mapped { given })
        }
        IpNetwork::V4(_) | IpNetwork::V6(_) => Ok(given),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(text: &str) -> String {
        text.parse::<Sources>().unwrap_err().to_string()
    }

    #[test]
    fn prefixes_of_both_families_are_kept_in_order_and_once() {
        let text = "2001:db8::/32, 192.0.2.7,10.0.0.0/8,192.0.2.7/32";
        let sources: Sources = text.parse().unwrap();
        assert_eq!(sources.to_string(), "10.0.0.0/8,192.0.2.7/32,2001:db8::/32");
        assert_eq!(sources.to_string().parse(), Ok(sources));
    }

    #[test]
    fn a_list_without_prefixes_is_for_all_clients() {
        let all: Sources = "".parse().unwrap();
        assert!(all.is_empty() && all.has(Family::V4) && all.has(Family::V6));
        let some: Sources = "10.0.0.0/8".parse().unwrap();
        assert!(some.has(Family::V4) && !some.has(Family::V6));
    }

    #[test]
    fn what_is_no_prefix_is_refused_with_what_would_be_one() {
        for text in [
            "web",
            "10.0.0.0/33",
            "10.0.0/8",
            "::/129",
            "10.0.0.0/8 ::/0",
        ] {
            assert!(refusal(text).contains("is not a prefix"), "{text}");
        }
        let text = refusal("192.0.2.1/24");
        assert!(text.ends_with("the prefix is 192.0.2.0/24"), "{text}");
        assert!(refusal("2001:db8::1/32").ends_with("the prefix is 2001:db8::/32"));
        assert!(refusal("::ffff:192.0.2.0/120").contains("are IPv4 addresses"));
    }

    #[test]
    fn a_list_has_at_most_64_prefixes() {
        let list = |count: u8| (0..count).map(|it| format!("10.0.{it}.0/24"));
        let read = |count| list(count).collect::<Vec<_>>().join(",").parse::<Sources>();
        assert_eq!(read(64).unwrap().iter().count(), 64);
        assert_eq!(read(65), Err(BadSources::TooMany { count: 65 }));
    }

    #[test]
    fn an_intersection_has_the_clients_of_both_lists() {
        for (one, other, expected) in [
            ("", "", Some("")),
            ("", "10.0.0.0/8", Some("10.0.0.0/8")),
            ("10.0.0.0/24,::/0", "10.0.0.0/8", Some("10.0.0.0/24")),
            ("10.0.0.0/24", "10.0.1.0/24", None),
        ] {
            let [one, other] = [one, other].map(|it| it.parse::<Sources>().unwrap());
            let expected = expected.map(|it| it.parse().unwrap());
            assert_eq!(one.intersection(&other), expected);
            assert_eq!(other.intersection(&one), expected);
        }
    }
}
