//! Names the format of data that is stored.
//!
//! | offset | bytes | content |
//! |-------:|------:|---------|
//! | 0      | 8     | `\x89netdfmt` |
//! | 8      | 2     | number of the format, big endian |
//! | 10     | n     | the data |
//!
//! Data of the first format has no label. It begins with random bytes or with a small number of objects, never like this.

use crate::format::Format;

const MAGIC: &[u8; 8] = b"\x89netdfmt";

/// Puts a label in front of the data.
#[must_use]
pub fn label(format: Format, data: Vec<u8>) -> Vec<u8> {
    if format == Format::FIRST {
        return data;
    }
    [&MAGIC[..], &format.number().to_be_bytes(), &data].concat()
}

/// The format of labelled data, and the data itself.
#[must_use]
pub fn read_label(labelled: &[u8]) -> (Format, &[u8]) {
    let number = labelled.strip_prefix(MAGIC);
    match number.and_then(<[u8]>::split_first_chunk) {
        Some((number, data)) => (Format::new(u16::from_be_bytes(*number)), data),
        None => (Format::FIRST, labelled),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labelled_data_names_its_format() {
        for format in [1, 2, 700].map(Format::new) {
            let labelled = label(format, vec![1, 2, 3]);
            assert_eq!(read_label(&labelled), (format, &[1, 2, 3][..]));
        }
        assert_eq!(label(Format::FIRST, vec![1]), [1]);
        assert_eq!(read_label(&MAGIC[..]), (Format::FIRST, &MAGIC[..]));
    }
}
