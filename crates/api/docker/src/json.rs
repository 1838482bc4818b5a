//! JSON as Go reads it: field names in any case, `null` for the default of a field, and unknown fields skipped: `fields` reports them.

use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use bytes::Bytes;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserialize as _, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::Value;
use tokio::time::timeout;

use crate::connections::TIMEOUT;
use crate::error::Error;

/// Body of a request. An empty one has the default of each field.
pub(crate) struct Body<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Error;

    async fn from_request(request: Request, _: &S) -> Result<Self, Error> {
        read(&receive(request).await?).map(Self)
    }
}

/// Receives the body of a request, within the limits for its size and time.
pub async fn receive(request: Request) -> Result<Bytes, Error> {
    let body = timeout(TIMEOUT, Bytes::from_request(request, &())).await;
    let body =
        body.map_err(|_| Error::new(StatusCode::REQUEST_TIMEOUT, "the request is incomplete"))?;
    body.map_err(|error| match error.status() {
        // The default of axum.
        status @ StatusCode::PAYLOAD_TOO_LARGE => {
            Error::new(status, "a request can have at most 2 MiB")
        }
        status => Error::new(status, error.body_text()),
    })
}

/// Reads a value.
pub fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T, Error> {
    from_value(parse(text)?)
}

/// Reads a part of a request.
pub(crate) fn from_value<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    T::deserialize(Lenient(value)).map_err(invalid)
}

/// Reads two structs from one object, as Go does with an embedded struct.
pub(crate) fn both<'de, D: Deserializer<'de>, A: DeserializeOwned, B: DeserializeOwned>(
    from: D,
) -> Result<(A, B), D::Error> {
    let value = Value::deserialize(from)?;
    let first = A::deserialize(Lenient(value.clone()));
    let both = first.and_then(|first| Ok((first, B::deserialize(Lenient(value))?)));
    both.map_err(serde::de::Error::custom)
}

pub(crate) fn parse(text: &[u8]) -> Result<Value, Error> {
    if text.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    serde_json::from_slice(text).map_err(invalid)
}

fn invalid(error: serde_json::Error) -> Error {
    Error::invalid(format!("invalid JSON: {error}"))
}

/// Reads a text as a value; an empty one is none.
pub(crate) fn unless_empty<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let text = Some(String::deserialize(from)?).filter(|it| !it.is_empty());
    text.map(|it| T::deserialize(it.into_deserializer()))
        .transpose()
}

struct Lenient(Value);

impl IntoDeserializer<'_, serde_json::Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        match self.0 {
            Value::Array(all) => {
                visitor.visit_seq(SeqDeserializer::new(all.into_iter().map(Lenient)))
            }
            Value::Object(all) => {
                let all = all.into_iter().map(|(key, value)| (key, Self(value)));
                visitor.visit_map(MapDeserializer::new(all))
            }
            value @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) => {
                value.deserialize_any(visitor)
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        if self.0.is_null() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        let all = match self.0 {
            Value::Object(all) => all,
            Value::Null => serde_json::Map::new(),
            value @ (Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
                return value.deserialize_any(visitor);
            }
        };
        let mut known: Vec<(&str, Self)> = Vec::with_capacity(all.len().min(fields.len()));
        for (key, value) in all.into_iter().filter(|(_, value)| !value.is_null()) {
            if let Some(name) = fields.iter().find(|it| it.eq_ignore_ascii_case(&key)) {
                // Of names that differ in their case only, the last one counts.
                known.retain(|(earlier, _)| earlier != name);
                known.push((name, Self(value)));
            }
        }
        visitor.visit_map(MapDeserializer::new(known.into_iter()))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct
        map enum identifier ignored_any
    }
}

/// `null` for an empty list, as Go writes one that nothing was appended to.
pub(crate) fn or_null<T>(list: Vec<T>) -> Option<Vec<T>> {
    Some(list).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Eq, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Outer {
        name: String,
        count: Option<u64>,
        inner: Inner,
        all: Vec<Inner>,
        labels: BTreeMap<String, String>,
    }

    #[derive(Debug, Default, PartialEq, Eq, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Inner {
        tty: bool,
    }

    #[test]
    fn names_have_any_case_and_null_is_a_default() {
        let text = r#"{"name":"a","COUNT":3,"Inner":{"TTY":true},"All":[null,{"tty":true}],"Labels":{"Name":"x"},"more":[1]}"#;
        let read: Outer = read(text.as_bytes()).unwrap();
        let labels = BTreeMap::from([("Name".to_owned(), "x".to_owned())]);
        let expected = Outer {
            name: "a".to_owned(),
            count: Some(3),
            inner: Inner { tty: true },
            all: vec![Inner::default(), Inner { tty: true }],
            labels,
        };
        assert_eq!(read, expected);
    }

    #[test]
    fn null_and_nothing_are_the_defaults() {
        for text in [
            "",
            "null",
            r#"{"Name":null,"Inner":null,"All":null,"Labels":null}"#,
        ] {
            assert_eq!(read::<Outer>(text.as_bytes()).unwrap(), Outer::default());
        }
        assert!(read::<Outer>(br#"{"Name":3}"#).is_err());
        assert!(read::<Outer>(b"{").is_err());
    }
}
