//! Holds every JSON request against the table of its fields, so that none is ignored in silence.
//!
//! A field that netd cannot apply refuses the request if it restricts, and is named in `Warnings` otherwise, as is a field that the
//! table does not have. Answers without a JSON object get the header `Warning`; all warnings are logged.

mod table;

use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, WARNING};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use serde_json::Value;
use tracing::warn;

use crate::error::{Error, Result};
use crate::json::{parse, receive};

/// Maximum number of warnings in an answer.
const MAX_WARNINGS: usize = 32;
/// Maximum length of an unknown name in a warning, in characters.
const MAX_NAME: usize = 64;

/// The treatment of some fields of an object, whose names are separated by spaces.
#[derive(Clone, Copy, Debug)]
struct Rule(&'static str, Treatment);

#[derive(Clone, Copy, Debug)]
enum Treatment {
    /// The handler reads it, and applies or refuses its value.
    Applied,
    /// It asks for nothing: a note of the client, a copy of an answer, or a condition that always holds.
    Met,
    /// It has no effect, for this reason.
    Warned(&'static str),
    /// It restricts, and cannot be applied for this reason.
    Refused(&'static str),
    /// Like the inner treatment, except for this value in JSON, which is netd's behaviour.
    Unless(&'static str, &'static Self),
    /// An object with the fields of these groups, or a list of such objects.
    Object(&'static [&'static [Rule]]),
    /// The same under keys of the client's choice.
    Map(&'static [&'static [Rule]]),
}

/// Middleware that checks the fields of a request, and adds warnings to its answer.
pub(crate) async fn check(request: Request, next: Next) -> Result<Response> {
    let route = request.extensions().get::<MatchedPath>();
    let route = route.filter(|_| request.method() == Method::POST);
    let Some(rules) = route.and_then(|it| table::of(it.as_str())) else {
        return Ok(next.run(request).await);
    };
    let (head, body) = request.into_parts();
    let body = receive(Request::new(body)).await?;
    let mut warnings = Vec::new();
    visit(&parse(&body)?, rules, &mut Vec::new(), &mut warnings)?;
    let path = (!warnings.is_empty()).then(|| head.uri.path().to_owned());
    let response = next.run(Request::from_parts(head, body.into())).await;
    match path {
        Some(path)
            if !response.status().is_client_error() && !response.status().is_server_error() =>
        {
            warn!(
                path,
                warnings = warnings.join(" "),
                "fields of a request have no effect"
            );
            Ok(with_warnings(response, warnings).await)
        }
        _ => Ok(response),
    }
}

fn find(rules: &[&[Rule]], name: &str) -> Option<Treatment> {
    let is_named = |rule: &&Rule| rule.0.split(' ').any(|it| it.eq_ignore_ascii_case(name));
    rules
        .iter()
        .copied()
        .flatten()
        .find(is_named)
        .map(|it| it.1)
}

/// Checks the fields of an object, or of each object in a list. The handler refuses values of the wrong type.
fn visit<'a>(
    value: &'a Value,
    rules: &[&[Rule]],
    path: &mut Vec<&'a str>,
    warnings: &mut Vec<String>,
) -> Result<()> {
    for element in value.as_array().into_iter().flatten() {
        visit(element, rules, path, warnings)?;
    }
    for (name, value) in value.as_object().into_iter().flatten() {
        if is_stated(value) {
            path.push(name);
            let unknown = Treatment::Warned("it is not in this version of the API");
            treat(value, find(rules, name).unwrap_or(unknown), path, warnings)?;
            path.pop();
        }
    }
    Ok(())
}

fn treat<'a>(
    value: &'a Value,
    treatment: Treatment,
    path: &mut Vec<&'a str>,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let name = |path: &[&str]| {
        let short = |it: &&str| it.chars().take(MAX_NAME).collect::<String>();
        path.iter().map(short).collect::<Vec<_>>().join(".")
    };
    match treatment {
        Treatment::Applied | Treatment::Met => {}
        Treatment::Warned(reason) => {
            let text = format!("netd does not apply {}: {reason}.", name(path));
            if warnings.len() < MAX_WARNINGS && !warnings.contains(&text) {
                warnings.push(text);
            }
        }
        Treatment::Refused(reason) => {
            let text = format!("netd cannot apply {}: {reason}", name(path));
            return Err(Error::unsupported(text));
        }
        Treatment::Unless(own, other) => {
            if serde_json::from_str::<Value>(own).ok().as_ref() != Some(value) {
                treat(value, *other, path, warnings)?;
            }
        }
        Treatment::Object(rules) => visit(value, rules, path, warnings)?,
        Treatment::Map(rules) => {
            for (key, value) in value.as_object().into_iter().flatten() {
                path.push(key);
                visit(value, rules, path, warnings)?;
                path.pop();
            }
        }
    }
    Ok(())
}

/// Go's clients send the zero value of each field that their user has not set.
fn is_stated(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is_set) => *is_set,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(all) => all.iter().any(is_stated),
        Value::Object(all) => all.values().any(is_stated),
    }
}

async fn with_warnings(response: Response, warnings: Vec<String>) -> Response {
    let (mut head, body) = response.into_parts();
    for text in &warnings {
        // RFC 7234, 5.5. A name from the client may have any characters.
        let is_plain = |it: &char| *it == ' ' || it.is_ascii_graphic() && !"\"\\".contains(*it);
        let text: String = text.chars().filter(is_plain).collect();
        let value = HeaderValue::try_from(format!("299 netd \"{text}\""));
        head.headers.extend(value.map(|value| (WARNING, value)));
    }
    if head
        .headers
        .get(CONTENT_TYPE)
        .is_none_or(|it| it != "application/json")
    {
        return Response::from_parts(head, body);
    }
    // The handler has made it in memory.
    let text = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Ok(Value::Object(mut answer)) = parse(&text) else {
        return Response::from_parts(head, text.into());
    };
    if let Some(Value::String(one)) = answer.get_mut("Warning") {
        // Networks have one text.
        *one = format!("{one} {}", warnings.join(" "))
            .trim_start()
            .to_owned();
    } else {
        let own = answer.get("Warnings").and_then(Value::as_array).cloned();
        let all = own
            .into_iter()
            .flatten()
            .chain(warnings.into_iter().map(Value::from));
        answer.insert("Warnings".to_owned(), all.collect());
    }
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Body::from(Value::Object(answer).to_string()))
}

#[cfg(test)]
mod tests;
