//! Values as the log encodes them.

use formats::{Format, Unknown};
use serde::Serialize;

/// Size of a value in the log before compression, in bytes.
pub(crate) fn size(value: &impl Serialize) -> usize {
    let encoded = formats::encode(Format::NEWEST, "", value, Unknown::Drop);
    encoded.map_or(0, |it| it.len())
}
