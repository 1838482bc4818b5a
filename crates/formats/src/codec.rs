//! Values in any known format: today's types are encoded directly, those of earlier formats by their schemas.

use std::sync::OnceLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{DecodeError, EncodeError};
use crate::format::Format;
use crate::schema::{Schema, Unknown};

/// The recorded schemas, by the numbers of their formats.
const TEXTS: [&str; Format::NEWEST.number() as usize] = [
    include_str!("../schemas/1.schema"),
    include_str!("../schemas/2.schema"),
    include_str!("../schemas/3.schema"),
    include_str!("../schemas/4.schema"),
    include_str!("../schemas/5.schema"),
    include_str!("../schemas/6.schema"),
    include_str!("../schemas/7.schema"),
    include_str!("../schemas/8.schema"),
];

static SCHEMAS: [OnceLock<Schema>; TEXTS.len()] = [const { OnceLock::new() }; TEXTS.len()];

impl Schema {
    /// The recorded types of a format; `None` if this release does not know it.
    #[must_use]
    pub fn of(format: Format) -> Option<&'static Self> {
        let index = usize::from(format.number()).checked_sub(1)?;
        let parse = || Self::parse(TEXTS[index]).expect("a test reads all recorded schemas");
        Some(SCHEMAS.get(index)?.get_or_init(parse))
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
    if format == Format::NEWEST {
        let encoded = postcard::to_allocvec(value);
        return encoded.map_err(|error| EncodeError::Type(error.to_string()));
    }
    let schema = Schema::of(format).ok_or(EncodeError::Format(format))?;
    schema.encode(name, value, unknown)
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
    if format == Format::NEWEST {
        return postcard::take_from_bytes(data).map_err(|_| DecodeError::Invalid);
    }
    let schema = Schema::of(format).ok_or(DecodeError::Format(format))?;
    schema.take(name, data)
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
