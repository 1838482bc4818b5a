//! Parameters of requests, as Go's server reads them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;
use serde_json::Value;

use crate::error::{Error, Result};

/// Parameters in their order.
#[derive(Clone, Debug, Default)]
pub struct Parameters(Vec<(String, String)>);

impl<S: Send + Sync> FromRequestParts<S> for Parameters {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self> {
        let query = Query::from_request_parts(parts, state).await;
        let Query(all) = query.map_err(|error| Error::invalid(error.body_text()))?;
        Ok(Self(all))
    }
}

impl Parameters {
    /// The instructions in `changes`, of which each is a part of a Dockerfile.
    pub(crate) fn changes(&self) -> Vec<String> {
        let text = self
            .all("changes")
            .join("\n")
            .replace("\\\r\n", "")
            .replace("\\\n", "");
        text.lines()
            .map(str::trim)
            .filter(|it| !it.is_empty() && !it.starts_with('#'))
            .map(str::to_owned)
            .collect()
    }

    /// Those of an address; none if they cannot be read.
    pub fn of_uri(uri: &Uri) -> Self {
        let all = Query::try_from_uri(uri);
        Self(all.map(|Query(all)| all).unwrap_or_default())
    }

    /// An address with these parameters.
    pub fn uri(&self, path: &str) -> Result<Uri> {
        let all = self.0.iter();
        let all: Vec<_> = all
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let uri = api::path::with(path, &all).parse();
        uri.map_err(|_| Error::invalid("the parameters are too long"))
    }

    /// Replaces a parameter.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.retain(|(key, _)| key != name);
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Takes the first value of a filter that begins with `prefix`, without that, and leaves the others.
    pub fn take_filter(&mut self, name: &str, prefix: &str) -> Option<String> {
        let mut all: BTreeMap<String, Value> = serde_json::from_str(self.get("filters")?).ok()?;
        let mut values = match all.remove(name)? {
            Value::Array(all) => all,
            Value::Object(all) => all.into_iter().map(|(key, _)| key.into()).collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return None,
        };
        let begins = |it: &Value| it.as_str().is_some_and(|it| it.starts_with(prefix));
        let found = values.remove(values.iter().position(begins)?);
        if !values.is_empty() {
            all.insert(name.to_owned(), Value::Array(values));
        }
        self.set("filters", &Value::from_iter(all).to_string());
        Some(found.as_str()?[prefix.len()..].to_owned())
    }

    #[cfg(test)]
    pub(crate) fn of(all: &[(&str, &str)]) -> Self {
        let all = all.iter();
        Self(
            all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        )
    }

    /// The first value; `None` if it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.iter().find(|(key, _)| key == name);
        value
            .map(|(_, value)| value.as_str())
            .filter(|it| !it.is_empty())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        let values = self.0.iter().filter(|(key, _)| key == name);
        values.map(|(_, value)| value.clone()).collect()
    }

    /// Anything that is not a word for no.
    pub fn is_set(&self, name: &str) -> bool {
        let value = self.get(name).unwrap_or_default().trim().to_lowercase();
        !["", "0", "no", "false", "none"].contains(&value.as_str())
    }

    pub fn number(&self, name: &str) -> Result<Option<u64>> {
        let number = self.get(name).map(str::parse).transpose();
        number.map_err(|_| Error::invalid(format!("{name} is not a number")))
    }

    /// The `filters`: `{"name":["a"]}`, or `{"name":{"a":true}}` from docker's command line.
    pub(crate) fn filters(&self, known: &[&str]) -> Result<Filters> {
        let Some(text) = self.get("filters") else {
            return Ok(Filters::default());
        };
        let read = serde_json::from_str::<BTreeMap<String, Value>>(text);
        let read = read.map_err(|error| Error::invalid(format!("invalid filter: {error}")))?;
        let mut filters = Filters::default();
        for (name, values) in read {
            if !known.contains(&name.as_str()) {
                return Err(Error::invalid(format!("invalid filter '{name}'")));
            }
            let values = match values {
                Value::Array(all) => {
                    let texts = all.into_iter();
                    texts
                        .filter_map(|it| it.as_str().map(str::to_owned))
                        .collect()
                }
                Value::Object(all) => {
                    let is_on = |(_, value): &(String, Value)| *value == Value::Bool(true);
                    all.into_iter().filter(is_on).map(|(key, _)| key).collect()
                }
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                    return Err(Error::invalid(format!("invalid filter '{name}'")));
                }
            };
            filters.0.insert(name, values);
        }
        Ok(filters)
    }
}

/// What objects have to be: one of the values of each name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    /// Refuses values of a filter that are none of `words`, and makes the others lower case.
    pub(crate) fn restrict(mut self, name: &str, words: &[&str]) -> Result<Self> {
        for value in self.0.get_mut(name).into_iter().flatten() {
            if !words.iter().any(|it| it.eq_ignore_ascii_case(value)) {
                return Err(Error::invalid(format!("invalid filter '{name}={value}'")));
            }
            value.make_ascii_lowercase();
        }
        Ok(self)
    }

    /// Whether one of the values is accepted; true without any.
    pub(crate) fn any(&self, name: &str, accepts: impl Fn(&str) -> bool) -> bool {
        let values = self.0.get(name).filter(|it| !it.is_empty());
        values.is_none_or(|values| values.iter().any(|it| accepts(it)))
    }

    /// Whether the object has all labels: `NAME` or `NAME=VALUE`; and not all of the filter `label!`.
    pub(crate) fn labels(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.has_all(name, labels)
            && (self.values("label!").is_empty() || !self.has_all("label!", labels))
    }

    fn has_all(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        let mut wanted = self.0.get(name).into_iter().flatten();
        wanted.all(|text| match text.split_once('=') {
            Some((name, value)) => labels.get(name).is_some_and(|it| it == value),
            None => labels.contains_key(text),
        })
    }

    /// One of the wanted labels that has a value, by which the node can narrow a list.
    pub(crate) fn stated_label(&self) -> Option<String> {
        self.values("label")
            .iter()
            .find(|label| label.contains('='))
            .cloned()
    }

    /// The values of the first of these filters that has any. Each of them has to be a prefix of a name or an ID.
    pub(crate) fn prefixes(&self, names: &[&str]) -> &[String] {
        let mut all = names.iter().map(|name| self.values(name));
        all.find(|values| !values.is_empty()).unwrap_or_default()
    }

    /// A moment, or how long ago it was.
    pub(crate) fn time(&self, name: &str) -> Result<Option<SystemTime>> {
        let stated = self.values(name).first();
        stated.map(|text| time(text)).transpose()
    }

    pub(crate) fn values(&self, name: &str) -> &[String] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }
}

/// Seconds since 1970 with a fraction, RFC 3339, or how long ago: `10m`.
pub(crate) fn time(text: &str) -> Result<SystemTime> {
    let invalid = || Error::invalid(format!("invalid time: {text}"));
    // A float would lose the nanoseconds from which log shippers resume.
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if let (Ok(seconds), Ok(nanos)) = (seconds.parse(), format!("{fraction:0<9.9}").parse())
        && fraction.bytes().all(|it| it.is_ascii_digit())
    {
        let since = Duration::new(seconds, nanos);
        return UNIX_EPOCH.checked_add(since).ok_or_else(invalid);
    }
    if let Ok(age) = api::parse_duration(text, api::DurationSyntax::Words) {
        return SystemTime::now().checked_sub(age).ok_or_else(invalid);
    }
    let time = text.parse::<api::Timestamp>().map(|it| it.0);
    let time = time.or_else(|_| humantime::parse_rfc3339_weak(text));
    time.map_err(|_| invalid())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameters(filters: &str) -> Parameters {
        Parameters(vec![
            ("filters".to_owned(), filters.to_owned()),
            ("force".to_owned(), "True".to_owned()),
            ("all".to_owned(), "0".to_owned()),
        ])
    }

    #[test]
    fn both_forms_of_filters_mean_the_same() {
        for text in [
            r#"{"name":["web"],"label":["a=1"]}"#,
            r#"{"name":{"web":true,"x":false},"label":{"a=1":true}}"#,
        ] {
            let filters = parameters(text).filters(&["name", "label"]).unwrap();
            assert!(filters.any("name", |it| it == "web") && !filters.any("name", |it| it == "x"));
            assert!(filters.any("id", |_| false));
            let labels = BTreeMap::from([("a".to_owned(), "1".to_owned())]);
            assert!(filters.labels("label", &labels) && !filters.labels("label", &BTreeMap::new()));
        }
        let refused = parameters(r#"{"nmae":["web"]}"#).filters(&["name"]);
        assert_eq!(refused.unwrap_err().to_string(), "invalid filter 'nmae'");
    }

    #[test]
    fn flags_are_words_of_go_and_python() {
        let parameters = parameters("");
        assert!(
            parameters.is_set("force") && !parameters.is_set("all") && !parameters.is_set("none")
        );
    }

    #[test]
    fn times_have_three_forms() {
        let moment = UNIX_EPOCH + Duration::from_millis(1_500);
        assert_eq!(time("1.5").unwrap(), moment);
        let exact = UNIX_EPOCH + Duration::new(1_800_000_000, 1);
        assert_eq!(time("1800000000.000000001").unwrap(), exact);
        assert_eq!(time("1970-01-01T00:00:01.5Z").unwrap(), moment);
        let age = SystemTime::now()
            .duration_since(time("10m").unwrap())
            .unwrap();
        assert!((599..=601).contains(&age.as_secs()));
        assert!(time("soon").is_err() && time("-5").is_err());
    }
}
