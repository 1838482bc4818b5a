//! Where tasks run.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Which nodes a task may run on, and which of them are better.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// What nodes have to be.
    pub constraints: Vec<Constraint>,
    /// Labels over whose values tasks are spread, the most important first: `node.labels.rack`.
    pub spread: Vec<String>,
    /// Most tasks of the service on one node; 0 is any number.
    pub max_per_node: u64,
    /// What nodes may be; empty for anything.
    pub platforms: Vec<Platform>,
}

/// What a node has to be: `node.role == manager`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// What is looked at: `node.hostname`, `node.labels.NAME`.
    pub key: String,
    /// How it is compared.
    pub operator: Operator,
    /// With what, whatever the case of letters.
    pub value: String,
}

/// How a constraint compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    /// `==`
    Equal,
    /// `!=`
    NotEqual,
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match self.operator {
            Operator::Equal => "==",
            Operator::NotEqual => "!=",
        };
        write!(f, "{}{operator}{}", self.key, self.value)
    }
}

/// A string that is no constraint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadConstraint {
    /// It compares nothing.
    #[error("constraint expected one operator from ==, !=")]
    NoOperator,
    /// What is before the operator cannot be a key.
    #[error("key '{key}' is invalid")]
    Key { key: String },
    /// What is behind the operator cannot be a value.
    #[error("value '{value}' is invalid")]
    Value { value: String },
}

impl FromStr for Constraint {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Self, BadConstraint> {
        let equal = || Some((Operator::Equal, text.split_once("==")?));
        let not_equal = || Some((Operator::NotEqual, text.split_once("!=")?));
        let (operator, (key, value)) = equal()
            .or_else(not_equal)
            .ok_or(BadConstraint::NoOperator)?;
        let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
        if !is_key(&key) {
            return Err(BadConstraint::Key { key });
        }
        if !is_value(&value) {
            return Err(BadConstraint::Value { value });
        }
        Ok(Self {
            key,
            operator,
            value,
        })
    }
}

fn is_key(text: &str) -> bool {
    let begins = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    begins && text.len() > 1 && text.bytes().all(inner)
}

fn is_value(text: &str) -> bool {
    const OTHERS: &[u8] = br":-_.*()?+[]\^$|/";
    let inner = |byte: u8| {
        byte.is_ascii_alphanumeric() || byte.is_ascii_whitespace() || OTHERS.contains(&byte)
    };
    !text.is_empty() && text.bytes().all(inner)
}

/// What a node runs on, in Go's words: `linux`, `amd64`. Empty is any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// The operating system.
    pub os: String,
    /// The architecture.
    pub architecture: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constraint_is_read_with_or_without_spaces() {
        for (text, written) in [
            ("node.labels.a==b", "node.labels.a==b"),
            (" node.role != manager ", "node.role!=manager"),
            ("node.ip==10.0.0.0/8", "node.ip==10.0.0.0/8"),
            ("node.labels.a == two words", "node.labels.a==two words"),
        ] {
            let constraint: Constraint = text.parse().unwrap();
            assert_eq!(constraint.to_string(), written);
        }
    }

    #[test]
    fn what_is_no_constraint_is_refused_in_swarms_words() {
        for (text, refusal) in [
            (
                "node.role=manager",
                "constraint expected one operator from ==, !=",
            ),
            ("a==b", "key 'a' is invalid"),
            ("1a==b", "key '1a' is invalid"),
            ("node.labels.ä==b", "key 'node.labels.ä' is invalid"),
            ("node.role==", "value '' is invalid"),
            ("node.role==a>b", "value 'a>b' is invalid"),
            ("node.role!=a==b", "key 'node.role!=a' is invalid"),
        ] {
            let fault = text.parse::<Constraint>().unwrap_err();
            assert_eq!(fault.to_string(), refusal);
        }
    }
}
