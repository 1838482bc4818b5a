//! Names as Swarm takes them.

use std::str::FromStr;

use crate::BadName;

/// A string that is no name of a service or network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadObjectName {
    /// There is none.
    #[error("meta: name must be provided")]
    Missing,
    /// It has other characters, or ends with `-` or `_`.
    #[error("name must be valid as a DNS name component")]
    NotDns,
    /// It does not fit into a label of DNS.
    #[error("name must be 63 characters or fewer")]
    TooLong,
}

/// Reads the name of a service or network, which is a single label of DNS: unlike in a topology file it has
/// no dots.
///
/// # Errors
/// When Swarm refuses it.
pub fn parse_name<N: FromStr<Err = BadName>>(text: &str) -> Result<N, BadObjectName> {
    match text.parse() {
        _ if text.is_empty() => Err(BadObjectName::Missing),
        _ if text.len() > 63 => Err(BadObjectName::TooLong),
        Ok(name) if !text.contains('.') => Ok(name),
        _ => Err(BadObjectName::NotDns),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceName;

    #[test]
    fn a_name_is_one_label_of_dns() {
        for name in ["a", "web-1", "my_stack__db", &"x".repeat(63)] {
            assert_eq!(parse_name::<ServiceName>(name).unwrap().as_str(), name);
        }
    }

    #[test]
    fn other_names_are_refused_in_swarms_words() {
        let long = "x".repeat(64);
        for (name, text) in [
            ("", "meta: name must be provided"),
            ("a.b", "name must be valid as a DNS name component"),
            ("-a", "name must be valid as a DNS name component"),
            ("a b", "name must be valid as a DNS name component"),
            (&long, "name must be 63 characters or fewer"),
        ] {
            let refusal = parse_name::<ServiceName>(name).unwrap_err();
            assert_eq!(refusal.to_string(), text, "{name}");
        }
    }
}
