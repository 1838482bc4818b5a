//! Logins for registries, as Docker's clients send them.

use api::RegistryCheck;
use api::cluster::RegistryLogin;
use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::Body;
use crate::server::Engine;
use crate::system::registry;

/// The login of the header `X-Registry-Auth`; `None` for an anonymous client.
pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Option<RegistryLogin>> {
    let Some(text) = headers.get("x-registry-auth").filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let mut engines = [URL_SAFE, URL_SAFE_NO_PAD, STANDARD].into_iter();
    let decoded = engines.find_map(|it| it.decode(text).ok());
    let object = decoded.and_then(|it| serde_json::from_slice::<Value>(&it).ok());
    let object = object.ok_or_else(|| Error::invalid("invalid X-Registry-Auth header"))?;
    Ok(from_object(&object))
}

/// The login of an `AuthConfig`. Tokens are the passwords of the users `<token>` and `<bearer>`.
pub(crate) fn from_object(object: &Value) -> Option<RegistryLogin> {
    let login = |user: &str, password: &str| RegistryLogin {
        user: user.to_owned(),
        password: password.to_owned(),
    };
    let field = |name| field(object, name);
    let token = |name, user| Some(login(user, field(name)?));
    let plain = || {
        Some(login(
            field("username")?,
            field("password").unwrap_or_default(),
        ))
    };
    let encoded = || {
        let text = String::from_utf8(STANDARD.decode(field("auth")?).ok()?).ok()?;
        text.split_once(':')
            .map(|(user, password)| login(user, password))
    };
    token("registrytoken", "<bearer>")
        .or_else(|| token("identitytoken", "<token>"))
        .or_else(plain)
        .or_else(encoded)
}

/// A text that is not empty. Go ignores the case of names.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    let fields = object.as_object()?.iter();
    let mut named = fields.filter(|(key, _)| key.eq_ignore_ascii_case(name));
    named.find_map(|(_, value)| value.as_str().filter(|it| !it.is_empty()))
}

pub(crate) async fn log_in(
    State(engine): State<Engine>,
    Body(object): Body<Value>,
) -> Result<Json<Value>> {
    // All fields are texts.
    crate::json::from_value::<Option<std::collections::BTreeMap<String, Option<String>>>>(
        object.clone(),
    )?;
    let check = RegistryCheck {
        registry: registry(field(&object, "serveraddress").unwrap_or_default()).to_owned(),
        login: from_object(&object).ok_or_else(|| Error::invalid("no user name"))?,
    };
    engine.client.check_login(&check).await?;
    Ok(Json(
        json!({"Status": "Login Succeeded", "IdentityToken": ""}),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Option<String>> {
        let header = ("x-registry-auth".parse().unwrap(), text.parse().unwrap());
        let login = from_headers(&HeaderMap::from_iter([header]))?;
        Ok(login.map(|it| format!("{} {}", it.user, it.password)))
    }

    #[test]
    fn logins_are_read_in_every_form_and_encoding() {
        for (object, expected) in [
            (
                r#"{"username":"user","password":"p??>>"}"#,
                Some("user p??>>"),
            ),
            (r#"{"Username":"0","IdentityToken":"a"}"#, Some("<token> a")),
            (
                r#"{"registrytoken":"a","password":null}"#,
                Some("<bearer> a"),
            ),
            (r#"{"username":"","auth":"bWU6YTpi"}"#, Some("me a:b")),
            ("{}", None),
            ("null", None),
            ("", None),
        ] {
            for engine in [URL_SAFE, URL_SAFE_NO_PAD, STANDARD] {
                assert_eq!(read(&engine.encode(object)).unwrap().as_deref(), expected);
            }
        }
        assert!(read("%").is_err());
    }
}
