//! Logins: HTTP's basic scheme, and the token protocol of registries with its OAuth 2 form.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use http::header::{HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Client, Response};
use serde_json::Value;

use super::{Access, MAX_TEXT, RegistryError, Result, Session};

/// The user whose password is an identity token, as in Docker's credential helpers.
const IDENTITY_TOKEN: &str = "<token>";
/// The user whose password is a token for the registry itself.
const REGISTRY_TOKEN: &str = "<bearer>";

/// User name and password for a registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user; `<token>` with an identity token, and `<bearer>` with a token that needs no exchange.
    pub user: String,
    /// The password or token.
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.user)
    }
}

/// The header `WWW-Authenticate`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Challenge {
    /// Parameters by their names in lower case.
    Bearer(BTreeMap<String, String>),
    Basic,
}

impl Challenge {
    pub(super) fn of(response: &Response) -> Option<Self> {
        let all = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let best = all.filter_map(|it| Self::parse(it.to_str().ok()?)).min();
        best.filter(|_| response.status() == StatusCode::UNAUTHORIZED)
    }

    fn parse(text: &str) -> Option<Self> {
        let (scheme, mut rest) = text.split_once(' ').unwrap_or((text, ""));
        if !scheme.eq_ignore_ascii_case("bearer") {
            return scheme.eq_ignore_ascii_case("basic").then_some(Self::Basic);
        }
        let mut parameters = BTreeMap::new();
        while let Some((name, tail)) = rest.split_once('=') {
            let value;
            (value, rest) = match tail.trim_start().strip_prefix('"') {
                Some(quoted) => quoted.split_once('"')?,
                None => tail.split_once(',').unwrap_or((tail, "")),
            };
            let name = name.trim_matches([',', ' ']).to_ascii_lowercase();
            parameters.insert(name, value.trim().to_owned());
        }
        Some(Self::Bearer(parameters))
    }
}

impl Session {
    /// The header `Authorization` that answers a challenge; `None` without the password for it.
    pub(super) async fn authorize(
        &self,
        client: &Client,
        challenge: &Challenge,
    ) -> Result<Option<HeaderValue>> {
        let text = match (challenge, &self.credentials) {
            (_, Some(it)) if it.user == REGISTRY_TOKEN => format!("Bearer {}", it.password),
            (Challenge::Bearer(it), _) => format!("Bearer {}", self.token(client, it).await?),
            (Challenge::Basic, Some(Credentials { user, password })) => {
                format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
            }
            (Challenge::Basic, None) => return Ok(None),
        };
        let mut value = HeaderValue::try_from(text).map_err(|_| RegistryError::Lacks("token"))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    async fn token(&self, client: &Client, challenge: &BTreeMap<String, String>) -> Result<String> {
        let realm = challenge.get("realm");
        let realm = realm.ok_or(RegistryError::Lacks("realm"))?;
        let is_tls = realm.to_ascii_lowercase().starts_with("https://");
        if self.credentials.is_some() && !is_tls && !self.is_insecure() {
            return Err(RegistryError::PlainLogin(realm.clone()));
        }
        let scope = match self.access {
            Access::Login => None,
            Access::Pull | Access::Mirror => Some("pull"),
            Access::Push => Some("pull,push"),
        };
        let scope = scope.map(|it| format!("repository:{}:{it}", self.repository));
        // A registry in front of another may know the repository by another name.
        let asked = challenge.get("scope").into_iter();
        let mut scopes: Vec<_> = scope.as_deref().into_iter().collect();
        scopes.extend(asked.flat_map(|it| it.split_whitespace()));
        scopes.dedup();
        let service = challenge.get("service").map(|it| ("service", it.as_str()));
        let mut fields: Vec<_> = service.into_iter().collect();
        let request = match &self.credentials {
            Some(login) if login.user == IDENTITY_TOKEN => {
                let scopes = scopes.join(" ");
                let grant = [
                    ("grant_type", "refresh_token"),
                    ("refresh_token", login.password.as_str()),
                    ("client_id", "netd"),
                    ("scope", scopes.as_str()),
                ];
                client.post(realm).form(&[&fields[..], &grant].concat())
            }
            login => {
                fields.extend(scopes.iter().map(|it| ("scope", *it)));
                let request = client.get(realm).query(&fields);
                match login {
                    Some(it) => request
                        .query(&[("account", &it.user)])
                        .basic_auth(&it.user, Some(&it.password)),
                    None => request,
                }
            }
        };
        let mut response = self.check(self.execute(request).await?).await?;
        let body = self.read(&mut response, MAX_TEXT).await?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = |name: &str| body[name].as_str().filter(|it| !it.is_empty());
        let token = token("access_token").or_else(|| token("token"));
        Ok(token.ok_or(RegistryError::Lacks("token"))?.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_challenges_may_have_commas_and_lack_quotes() {
        let text = r#"bearer Realm="https://a/t?b=c", service=d,scope="repository:e:pull,push""#;
        let expected = [
            ("realm", "https://a/t?b=c"),
            ("service", "d"),
            ("scope", "repository:e:pull,push"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let expected = Challenge::Bearer(expected.into());
        assert_eq!(Challenge::parse(text), Some(expected));
        assert_eq!(Challenge::parse("Basic"), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Negotiate a"), None);
    }
}
