//! Frames of an append-only file. Each is on disk before the next one is written.
//!
//! ```text
//! length (u32, little-endian) | its complement | content | zeros up to a multiple of 512
//! ```
//!
//! Power loss during a write leaves a torn frame: some sectors are written and others are zero. That distinguishes it
//! from a complete frame that is damaged. Zeros after the last frame count as a torn one.

/// Size of an atomic write in bytes. Frames do not share sectors: a failed write cannot damage the previous frame.
pub(crate) const SECTOR: usize = 512;

const HEADER: usize = 8;

/// Encodes a frame.
pub(crate) fn encode(content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).expect("a batch is shorter than 4 GiB");
    let mut frame = Vec::with_capacity(padded_length(content.len()));
    frame.extend(length.to_le_bytes());
    frame.extend((!length).to_le_bytes());
    frame.extend(content);
    frame.resize(padded_length(content.len()), 0);
    frame
}

/// Length of a frame with `content` bytes of content.
pub(crate) const fn padded_length(content: usize) -> usize {
    (HEADER + content).next_multiple_of(SECTOR)
}

/// Content of the first frame in `bytes`; `None` if it is incomplete.
pub(crate) fn content(bytes: &[u8]) -> Option<&[u8]> {
    let length = length(bytes)?;
    let frame = bytes.get(..padded_length(length))?;
    frame.get(HEADER..HEADER + length)
}

fn length(bytes: &[u8]) -> Option<usize> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (complement, _) = rest.split_first_chunk()?;
    let length = u32::from_le_bytes(*length);
    let is_length = u32::from_le_bytes(*complement) == !length;
    usize::try_from(length).ok().filter(|_| is_length)
}

/// Whether the invalid frame at the start of `bytes` was never written completely.
pub(crate) fn is_torn(bytes: &[u8]) -> bool {
    let end = length(bytes).map_or(SECTOR, padded_length);
    let mut sectors = bytes.chunks(SECTOR).take(end / SECTOR);
    // A write over zeros may end anywhere. Content ends with an authentication tag.
    let is_cut = content(bytes).is_some_and(|it| it.ends_with(&[0; 8]));
    bytes.len() < end || is_cut || sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_comes_back() {
        for length in [0, 1, 504, 505, 5000] {
            let frame = encode(&vec![7; length]);
            assert_eq!(frame.len(), padded_length(length));
            assert_eq!(content(&frame), Some(&*vec![7; length]));
            assert!(!is_torn(&frame));
        }
    }

    #[test]
    fn torn_frames_are_distinguished_from_damaged_ones() {
        let frame = encode(&[7; 1200]);
        for end in 0..frame.len() {
            assert!(is_torn(&frame[..end]), "{end}");
        }
        for sector in 0..3 {
            let mut torn = frame.clone();
            torn[sector * SECTOR..][..SECTOR].fill(0);
            assert!(is_torn(&torn), "{sector}");
        }
        for end in HEADER..=1200 {
            let mut cut = frame.clone();
            cut[end..].fill(0);
            assert!(is_torn(&cut), "{end}");
        }
        for place in 0..frame.len() {
            let mut damaged = frame.clone();
            damaged[place] ^= 1;
            assert!(!is_torn(&damaged), "{place}");
        }
    }
}
