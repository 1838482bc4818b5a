//! Translates postcard's bytes from one schema to another. Fields and variants are matched by their names. A field that
//! only the target has is zero, empty or `None`; one that only the source has is dropped or refused.
//!
//! No Rust type is involved, so this code is compiled once, and not for each stored type.

use crate::error::{DecodeError, EncodeError};
use crate::schema::{Field, Schema, Shape, Unknown};

type Result<T> = std::result::Result<T, Error>;

/// Why a value was not translated.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// The data is no value of the source schema.
    #[error(transparent)]
    Source(#[from] DecodeError),
    /// The target schema cannot express the value.
    #[error(transparent)]
    Target(#[from] EncodeError),
}

/// Translates the value of the type `name` at the start of `data`; returns it with the rest of the data.
pub(crate) fn translate<'a>(
    source: &Schema,
    target: &Schema,
    name: &str,
    data: &'a [u8],
    unknown: Unknown,
) -> Result<(Vec<u8>, &'a [u8])> {
    let (Some(from), Some(to)) = (source.root(name), target.root(name)) else {
        return Err(EncodeError::Type(format!("type `{name}`")).into());
    };
    let mut translator = Translator {
        source,
        target,
        unknown,
        input: data,
        output: Vec::new(),
    };
    translator.value(from, to)?;
    Ok((translator.output, translator.input))
}

struct Translator<'s, 'a> {
    source: &'s Schema,
    target: &'s Schema,
    unknown: Unknown,
    input: &'a [u8],
    output: Vec<u8>,
}

impl<'a> Translator<'_, 'a> {
    fn value(&mut self, from: &Shape, to: &Shape) -> Result<()> {
        match (self.source.resolve(from), self.target.resolve(to)) {
            (Shape::Unit, Shape::Unit) => Ok(()),
            (Shape::Bool, Shape::Bool) => self.copy(1),
            (Shape::F32, Shape::F32) => self.copy(4),
            (Shape::F64, Shape::F64) => self.copy(8),
            (Shape::Unsigned(from), Shape::Unsigned(to)) => {
                let value = self.read_integer(*from)?;
                self.write_integer(value, *to)
            }
            (Shape::Signed(8), Shape::Signed(8)) => self.copy(1),
            // Zigzag encoding is the same for all widths above one byte.
            (Shape::Signed(from @ 16..), Shape::Signed(to @ 16..)) => {
                let value = self.read_integer(*from)?;
                self.write_integer(value, *to)
            }
            (Shape::Char, Shape::Char)
            | (Shape::Text, Shape::Text)
            | (Shape::Bytes, Shape::Bytes) => {
                let length = self.length()?;
                self.copy(length)
            }
            (Shape::Option(from), Shape::Option(to)) => match self.length()? {
                0 => Ok(()),
                1 => self.value(from, to),
                _ => Err(DecodeError::Invalid.into()),
            },
            (Shape::List(from), Shape::List(to)) => {
                let length = self.length()?;
                self.items(from, to, length)
            }
            (Shape::Array(from, length), Shape::Array(to, same)) if length == same => {
                self.items(from, to, *length)
            }
            (Shape::Map(from), Shape::Map(to)) => (0..self.length()?).try_for_each(|_| {
                self.value(&from.0, &to.0)?;
                self.value(&from.1, &to.1)
            }),
            (Shape::Tuple(from), Shape::Tuple(to)) if from.len() == to.len() => {
                let mut items = from.iter().zip(to);
                items.try_for_each(|(from, to)| self.value(from, to))
            }
            (Shape::Struct(from), Shape::Struct(to)) => self.fields(from, to),
            (Shape::Enum(from), Shape::Enum(to)) => self.variant(from, to),
            (from, to) => Err(EncodeError::Type(format!("{from:?} in {to:?}")).into()),
        }
    }

    fn items(&mut self, from: &Shape, to: &Shape, count: usize) -> Result<()> {
        // Snapshots are megabytes of these.
        if let (Shape::Unsigned(8), Shape::Unsigned(8)) = (from, to) {
            return self.copy(count);
        }
        (0..count).try_for_each(|_| self.value(from, to))
    }

    fn fields(&mut self, from: &[Field], to: &[Field]) -> Result<()> {
        let mut rest = to;
        for field in from {
            let has_name = |it: &Field| it.name == field.name;
            if let Some(place) = rest.iter().position(has_name) {
                rest[..place].iter().for_each(|it| self.zero(&it.shape));
                self.value(&field.shape, &rest[place].shape)?;
                rest = &rest[place + 1..];
            } else if to.iter().any(has_name) {
                let name = &field.name;
                return Err(EncodeError::Type(format!("`{name}` in another order")).into());
            } else {
                self.leave_out(field)?;
            }
        }
        rest.iter().for_each(|it| self.zero(&it.shape));
        Ok(())
    }

    fn variant(&mut self, from: &[Field], to: &[Field]) -> Result<()> {
        let index = usize::try_from(self.read_integer(32)?).ok();
        let variant = index.and_then(|index| from.get(index));
        let variant = variant.ok_or(DecodeError::Invalid)?;
        let index = to.iter().position(|it| it.name == variant.name);
        let index = index.ok_or_else(|| EncodeError::Newer(variant.name.clone()))?;
        self.write_integer(index as u128, 32)?;
        self.value(&variant.shape, &to[index].shape)
    }

    /// Reads a field that the target lacks.
    fn leave_out(&mut self, field: &Field) -> Result<()> {
        let mut reader = Translator {
            target: self.source,
            output: Vec::new(),
            ..*self
        };
        reader.value(&field.shape, &field.shape)?;
        self.input = reader.input;
        // postcard writes zeros for exactly the values that are zero, empty or `None` in all their parts.
        if self.unknown == Unknown::Refuse && reader.output.iter().any(|byte| *byte != 0) {
            return Err(EncodeError::Newer(field.name.clone()).into());
        }
        Ok(())
    }

    /// Writes the value that is zero, empty, `None` or the first variant in all its parts.
    fn zero(&mut self, shape: &Shape) {
        match self.target.resolve(shape) {
            Shape::Unit | Shape::Named(_) => {}
            Shape::Bool
            | Shape::Unsigned(_)
            | Shape::Signed(_)
            | Shape::Char
            | Shape::Text
            | Shape::Bytes
            | Shape::Option(_)
            | Shape::List(_)
            | Shape::Map(_) => self.output.push(0),
            Shape::F32 => self.output.extend([0; 4]),
            Shape::F64 => self.output.extend([0; 8]),
            Shape::Array(item, length) => (0..*length).for_each(|_| self.zero(item)),
            Shape::Tuple(items) => items.iter().for_each(|it| self.zero(it)),
            Shape::Struct(fields) => fields.iter().for_each(|it| self.zero(&it.shape)),
            Shape::Enum(variants) => {
                self.output.push(0);
                variants.iter().take(1).for_each(|it| self.zero(&it.shape));
            }
        }
    }

    /// Copies a length and returns it.
    fn length(&mut self) -> Result<usize> {
        let length = self.read_integer(64)?;
        self.write_integer(length, 64)?;
        Ok(usize::try_from(length).map_err(|_| DecodeError::Invalid)?)
    }

    fn copy(&mut self, length: usize) -> Result<()> {
        let bytes = self.read(length)?;
        self.output.extend_from_slice(bytes);
        Ok(())
    }

    fn read(&mut self, length: usize) -> Result<&'a [u8]> {
        Ok(self.input.split_off(..length).ok_or(DecodeError::End)?)
    }

    /// Reads a byte, or a wider integer in groups of seven bits, the lowest first.
    fn read_integer(&mut self, bits: u32) -> Result<u128> {
        if bits == 8 {
            return Ok(self.read(1)?[0].into());
        }
        let mut value = 0;
        for shift in (0..bits).step_by(7) {
            let byte = self.read(1)?[0];
            let group = u128::from(byte & 0x7f);
            if shift + 7 > bits && group >> (bits - shift) != 0 {
                break;
            }
            value |= group << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Invalid.into())
    }

    fn write_integer(&mut self, mut value: u128, bits: u32) -> Result<()> {
        if value.checked_shr(bits).unwrap_or(0) != 0 {
            return Err(EncodeError::Type(format!("a number of more than {bits} bits")).into());
        }
        while bits > 8 && value >= 0x80 {
            self.output.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.output.push(value.to_le_bytes()[0]);
        Ok(())
    }
}
