//! Secrets and configs: files that tasks can read.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ipnetwork::IpNetwork;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Labels;
use crate::Timestamp;

/// A secret or config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Data {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name, unique among secrets or configs.
    pub name: String,
    /// Notes about it.
    pub labels: Labels,
    /// When it was made.
    pub created: Timestamp,
    /// When its labels were changed last.
    pub updated: Timestamp,
    /// What is in it; `null` for secrets, which are told to tasks only.
    pub data: Option<Contents>,
    /// Whether tasks see it with its templates filled in.
    #[serde(default)]
    pub template: bool,
    /// Grows with every change of this object.
    #[serde(default)]
    pub version: u64,
}

/// A secret or config that is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct DataSpec {
    /// Its name: up to 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// Notes about it.
    #[serde(default)]
    pub labels: Labels,
    /// What is in it; less than 500 KiB for a secret, 1,000 KiB for a config.
    pub data: Contents,
    /// Whether tasks see it with its templates filled in: `{{.Node.Hostname}}`, `{{secret "key"}}`. Managers of earlier
    /// releases do not know this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub template: bool,
}

/// What is in a file; base64 on the wire.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Contents(pub Vec<u8>);

/// It may be a secret.
impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Contents {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Contents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD.decode(text).map(Self).map_err(D::Error::custom)
    }
}

impl super::TaskSpec {
    /// The names of its networks, secrets and configs.
    pub fn references(&self) -> impl Iterator<Item = &String> {
        let files = self
            .secrets
            .iter()
            .chain(&self.configs)
            .map(|used| &used.source);
        self.networks.iter().map(|used| &used.network).chain(files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_travels_and_none_is_logged() {
        let contents = Contents((0..=255).collect());
        let text = serde_json::to_string(&contents).unwrap();
        assert_eq!(serde_json::from_str::<Contents>(&text).unwrap(), contents);
        assert_eq!(format!("{contents:?}"), "256 bytes");
    }
}

/// Names and identifiers of what services refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct References {
    /// Networks by name.
    pub networks: BTreeMap<String, NetworkReference>,
    /// Identifiers of secrets by name.
    pub secrets: BTreeMap<String, String>,
    /// Those of configs.
    pub configs: BTreeMap<String, String>,
}

/// A network that a service refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkReference {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its subnets.
    pub subnets: Vec<IpNetwork>,
    /// In the ingress network: the first address of the node that answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_address: Option<std::net::IpAddr>,
}
