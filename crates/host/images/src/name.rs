//! Names of images.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::distribution::DOCKER_HUB;

/// Another name of Docker Hub.
const DOCKER_INDEX: &str = "index.docker.io";
/// Repositories of one word there.
const OFFICIAL: &str = "library/";
const MAX_REPOSITORY: usize = 255;
const MAX_TAG: usize = 128;

/// The full name of an image: `docker.io/library/nginx:latest`. A digest determines the content; a tag next to it is only
/// shown.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Name {
    registry: String,
    repository: String,
    /// `latest` in a name with neither tag nor digest.
    tag: Option<String>,
    digest: Option<Digest>,
}

/// Not the name of an image. The text is Docker's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid reference format: `{name}`: {reason}")]
pub struct BadName {
    name: String,
    reason: &'static str,
}

impl Name {
    /// The placeholder for an image without a name.
    #[must_use]
    pub fn unnamed(digest: &Digest) -> Self {
        Self {
            registry: DOCKER_HUB.to_owned(),
            repository: format!("{OFFICIAL}none"),
            tag: None,
            digest: Some(digest.clone()),
        }
    }

    /// The digest in it.
    #[must_use]
    pub fn digest(&self) -> Option<Digest> {
        self.digest.clone()
    }

    /// The same name, for the content with this digest.
    #[must_use]
    pub fn at(&self, digest: &Digest) -> Self {
        Self {
            digest: Some(digest.clone()),
            ..self.clone()
        }
    }

    /// Host and port of the registry.
    #[must_use]
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// The name without what Docker leaves out: `nginx:latest`.
    #[must_use]
    pub fn short(&self) -> String {
        let full = self.to_string();
        if self.registry != DOCKER_HUB {
            return full;
        }
        let short = &full[DOCKER_HUB.len() + 1..];
        let official = short.strip_prefix(OFFICIAL).filter(|it| !it.contains('/'));
        official.unwrap_or(short).to_owned()
    }

    pub(crate) fn repository(&self) -> &str {
        &self.repository
    }

    pub(crate) fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// The name of another image in the repository; `None` if the text is no tag.
    pub(crate) fn with_tag(&self, tag: &str) -> Option<Self> {
        is_tag(tag).then(|| Self {
            tag: Some(tag.to_owned()),
            digest: None,
            ..self.clone()
        })
    }
}

impl FromStr for Name {
    type Err = BadName;

    fn from_str(text: &str) -> Result<Self, BadName> {
        let bad = |reason| BadName {
            name: text.to_owned(),
            reason,
        };
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest.parse())),
            None => (text, None),
        };
        let digest = digest.transpose();
        let digest = digest.map_err(|_| bad("only SHA-256 digests are supported"))?;
        let (rest, tag) = match rest.rsplit_once(':') {
            Some((rest, tag)) if !tag.contains('/') => (rest, Some(tag)),
            _ => (rest, digest.is_none().then_some("latest")),
        };
        let is_host = |first: &str| first.contains(['.', ':']) || first == "localhost";
        let (registry, path) = match rest.split_once('/') {
            Some((first, path)) if is_host(first) => (first, path),
            _ => (DOCKER_HUB, rest),
        };
        let registry = registry_of(registry).map_err(|error| bad(error.reason))?;
        if path.bytes().any(|it| it.is_ascii_uppercase()) {
            return Err(bad("repository name must be lowercase"));
        }
        if path.len() > MAX_REPOSITORY || !path.split('/').all(is_component) {
            return Err(bad("invalid repository name"));
        }
        if !tag.is_none_or(is_tag) {
            return Err(bad("invalid tag format"));
        }
        let is_official = registry == DOCKER_HUB && !path.contains('/');
        Ok(Self {
            registry: registry.to_owned(),
            repository: [if is_official { OFFICIAL } else { "" }, path].concat(),
            tag: tag.map(str::to_owned),
            digest,
        })
    }
}

/// Checks the host and port of a registry, and gives Docker Hub its one name.
pub(crate) fn registry_of(text: &str) -> Result<&str, BadName> {
    let is_port = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
    let host = text.rsplit_once(':').filter(|(_, port)| is_port(port));
    let host = host.map_or(text, |(host, _)| host);
    let is_label = |label: &str| {
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
        label.starts_with(|it: char| it.is_ascii_alphanumeric()) && label.bytes().all(is_allowed)
    };
    let is_valid = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => host.split('.').all(is_label),
    };
    if !is_valid {
        return Err(BadName {
            name: text.to_owned(),
            reason: "invalid host of a registry",
        });
    }
    Ok(if text == DOCKER_INDEX {
        DOCKER_HUB
    } else {
        text
    })
}

/// Lower-case letters and digits, with `.`, `_`, `__` or hyphens between them.
fn is_component(text: &str) -> bool {
    let is_letter = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    let is_separator = |it: &str| [".", "_", "__"].contains(&it) || it.bytes().all(|it| it == b'-');
    text.starts_with(is_letter)
        && text.ends_with(is_letter)
        && text.split(is_letter).all(is_separator)
}

fn is_tag(text: &str) -> bool {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    text.len() <= MAX_TAG
        && text.starts_with(is_word)
        && text.chars().all(|it| is_word(it) || ".-".contains(it))
}

impl TryFrom<String> for Name {
    type Error = BadName;

    fn try_from(text: String) -> Result<Self, BadName> {
        text.parse()
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        name.to_string()
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        self.tag.iter().try_for_each(|it| write!(f, ":{it}"))?;
        self.digest.iter().try_for_each(|it| write!(f, "@{it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_docker_does() {
        let digest = Digest::of(b"");
        for (text, full, short) in [
            ("nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            (
                "index.docker.io/a__b--c",
                "docker.io/library/a__b--c:latest",
                "a__b--c:latest",
            ),
            ("[::1]:5000/a:B", "[::1]:5000/a:B", "[::1]:5000/a:B"),
            ("library/a/b:1", "docker.io/library/a/b:1", "library/a/b:1"),
            ("me/app:1", "docker.io/me/app:1", "me/app:1"),
            (
                "localhost:5000/a/b",
                "localhost:5000/a/b:latest",
                "localhost:5000/a/b:latest",
            ),
            (
                &format!("nginx@{digest}"),
                &format!("docker.io/library/nginx@{digest}"),
                &format!("nginx@{digest}"),
            ),
        ] {
            let name: Name = text.parse().unwrap();
            assert_eq!(
                (name.to_string().as_str(), name.short().as_str()),
                (full, short)
            );
        }
        let pinned = "nginx:1".parse::<Name>().unwrap().at(&digest);
        assert_eq!(pinned.short(), format!("nginx:1@{digest}"));
        assert_eq!(pinned.to_string().parse(), Ok(pinned));
        let bad =
            "|Nginx|a b|nginx:|../x|nginx@sha512:00|a//b|a/../b|a..b|a-|a:-b|a.b:c/d|a.b?/c|a:b?c";
        for bad in bad.split('|') {
            assert!(bad.parse::<Name>().is_err(), "{bad}");
        }
    }
}
