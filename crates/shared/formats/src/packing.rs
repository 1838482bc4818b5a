//! Compresses what is written and sent. A thousand tasks of one service have a thousand copies of its specification.
//!
//! | offset | bytes | content |
//! |-------:|------:|---------|
//! | 0      | 1     | 0: the data follows; 1: it is compressed |
//! | 1      | 4     | if compressed: length of the data in bytes, little-endian |
//! | 5      | n     | an [LZ4 block](https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md) |
//!
//! Data of the first format is as it is.

use lz4_flex::block::{compress, decompress};

use crate::format::Format;

/// Less than this is not worth it, in bytes.
const LITTLE: usize = 1024;

const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;

/// Compresses data, if its format knows that and it gets smaller.
#[must_use]
pub fn pack(format: Format, data: Vec<u8>) -> Vec<u8> {
    if format == Format::FIRST {
        return data;
    }
    if data.len() >= LITTLE
        && let Ok(length) = u32::try_from(data.len())
    {
        let block = compress(&data);
        if block.len() + 4 < data.len() {
            return [&[COMPRESSED][..], &length.to_le_bytes(), &block].concat();
        }
    }
    [&[PLAIN][..], &data].concat()
}

/// The data that was packed; `None` if it is something else, or longer than `limit`.
#[must_use]
pub fn unpack(format: Format, mut packed: Vec<u8>, limit: usize) -> Option<Vec<u8>> {
    if format == Format::FIRST {
        return (packed.len() <= limit).then_some(packed);
    }
    let (kind, rest) = packed.split_first()?;
    match *kind {
        PLAIN if rest.len() <= limit => {
            packed.remove(0);
            Some(packed)
        }
        COMPRESSED => {
            let (length, block) = rest.split_first_chunk()?;
            let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
            let data = (length <= limit).then(|| decompress(block, length).ok())??;
            (data.len() == length).then_some(data)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_the_same_after_unpacking() {
        let repeated: Vec<u8> = (0..=255).cycle().take(100_000).collect();
        for data in [Vec::new(), vec![1, 2, 3], repeated] {
            for format in [Format::FIRST, Format::NEWEST] {
                let packed = pack(format, data.clone());
                assert_eq!(unpack(format, packed, 100_000), Some(data.clone()));
            }
        }
    }

    #[test]
    fn copies_take_little_room() {
        // What cannot be compressed by itself.
        let text: Vec<u8> = (0..20_000_u32)
            .map(|it| it.wrapping_mul(0x9E37_79B9).to_le_bytes()[3])
            .collect();
        let packed = pack(Format::NEWEST, text.repeat(25));
        assert!(packed.len() < 25_000, "{}", packed.len());
    }

    #[test]
    fn damaged_and_too_long_data_is_refused() {
        let packed = pack(Format::NEWEST, vec![7; 5000]);
        assert!(packed.len() < 100);
        let unpacked = |packed: &[u8], limit| unpack(Format::NEWEST, packed.to_vec(), limit);
        assert_eq!(unpacked(&packed, 4999), None);
        assert_eq!(unpacked(&[], 9), None);
        assert_eq!(unpacked(&[2, 1], 9), None);
        assert_eq!(unpacked(&[PLAIN, 1, 2], 1), None);
        for end in 1..packed.len() {
            assert_eq!(unpacked(&packed[..end], 5000), None, "{end}");
        }
        let mut longer = packed;
        longer[1] += 1;
        assert_eq!(unpacked(&longer, 9000), None);
    }
}
