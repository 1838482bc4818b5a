//! Values in any known format. Only postcard sees their types, as those of the newest format; the bytes of earlier
//! formats are translated.

use std::sync::OnceLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{DecodeError, EncodeError};
use crate::format::Format;
use crate::schema::{Schema, Unknown};
use crate::translate::{Error, translate};

/// The first schema, and the difference of each later one from the one before.
const TEXTS: [&str; Format::NEWEST.number() as usize] = [
    include_str!("../schemas/1.schema"),
    include_str!("../schemas/2.schema"),
    include_str!("../schemas/3.schema"),
    include_str!("../schemas/4.schema"),
    include_str!("../schemas/5.schema"),
    include_str!("../schemas/6.schema"),
    include_str!("../schemas/7.schema"),
    include_str!("../schemas/8.schema"),
    include_str!("../schemas/9.schema"),
    include_str!("../schemas/10.schema"),
    include_str!("../schemas/11.schema"),
];

static SCHEMAS: [OnceLock<Schema>; TEXTS.len()] = [const { OnceLock::new() }; TEXTS.len()];

impl Schema {
    /// The recorded types of a format; `None` if this release does not know it.
    #[must_use]
    pub fn of(format: Format) -> Option<&'static Self> {
        let index = usize::from(format.number()).checked_sub(1)?;
        let parse = || {
            let text = TEXTS[..=index].concat();
            Self::parse(&text).expect("a test reads all recorded schemas")
        };
        Some(SCHEMAS.get(index)?.get_or_init(parse))
    }

    fn newest() -> &'static Self {
        Self::of(Format::NEWEST).expect("each known format has a schema")
    }
}

/// Encodes a value. `name` is that of its type in the schemas.
///
/// # Errors
/// When the format cannot express the value, or is not known.
pub fn encode<T: Serialize>(
    format: Format,
    name: &str,
    value: &T,
    unknown: Unknown,
) -> Result<Vec<u8>, EncodeError> {
    let encoded = postcard::to_allocvec(value);
    let encoded = encoded.map_err(|error| EncodeError::Type(error.to_string()))?;
    downgrade(format, name, encoded, unknown)
}

/// Decodes a value and returns it with the rest of the data. `name` is that of its type in the schemas.
///
/// # Errors
/// When the data is something else, or the format is not known.
pub fn take<'a, T: DeserializeOwned>(
    format: Format,
    name: &str,
    data: &'a [u8],
) -> Result<(T, &'a [u8]), DecodeError> {
    let upgraded = upgrade(format, name, data)?;
    let newest = upgraded.as_ref().map_or(data, |(value, _)| value);
    let (value, rest) = postcard::take_from_bytes(newest).map_err(|_| DecodeError::Invalid)?;
    let rest = upgraded.as_ref().map_or(rest.len(), |(_, rest)| *rest);
    Ok((value, &data[data.len() - rest..]))
}

/// Decodes a value. `name` is that of its type in the schemas.
///
/// # Errors
/// When the data is something else, or the format is not known.
pub fn decode<T: DeserializeOwned>(
    format: Format,
    name: &str,
    data: &[u8],
) -> Result<T, DecodeError> {
    take(format, name, data).map(|(value, _)| value)
}

/// Translates a value of the newest format to `format`.
fn downgrade(
    format: Format,
    name: &str,
    data: Vec<u8>,
    unknown: Unknown,
) -> Result<Vec<u8>, EncodeError> {
    if format == Format::NEWEST {
        return Ok(data);
    }
    let schema = Schema::of(format).ok_or(EncodeError::Format(format))?;
    match translate(Schema::newest(), schema, name, &data, unknown) {
        Ok((value, _)) => Ok(value),
        Err(Error::Target(error)) => Err(error),
        Err(Error::Source(error)) => Err(EncodeError::Type(format!("`{name}`: {error}"))),
    }
}

/// Translates a value of `format` to the newest one, unless it has that; returns it with the length of the rest.
fn upgrade(
    format: Format,
    name: &str,
    data: &[u8],
) -> Result<Option<(Vec<u8>, usize)>, DecodeError> {
    if format == Format::NEWEST {
        return Ok(None);
    }
    let schema = Schema::of(format).ok_or(DecodeError::Format(format))?;
    // The newest format lacks only the fields that a schema has removed on purpose.
    match translate(schema, Schema::newest(), name, data, Unknown::Drop) {
        Ok((value, rest)) => Ok(Some((value, rest.len()))),
        Err(Error::Source(error)) => Err(error),
        Err(Error::Target(error)) => Err(DecodeError::Type(error.to_string())),
    }
}
