//! A payload that reveals loss, duplication and reordering: each byte depends on its offset,
//! without repetition at distances typical of buffers or packets.

use std::sync::LazyLock;

/// Length of the repeated block in bytes: a prime, so that it divides no power of two.
const PERIOD: usize = 65_521;
/// Fibonacci hashing's multiplier for 32 bits.
const MULTIPLIER: u32 = 0x9E37_79B1;

/// The repeated block; twice, so that a slice may start anywhere in the first copy.
static BLOCK: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mixed = (0..PERIOD).scan(0u32, |state, _| {
        *state = state.wrapping_add(MULTIPLIER);
        Some(state.to_be_bytes()[0])
    });
    mixed.collect::<Vec<u8>>().repeat(2)
});

/// The payload of every transfer.
#[derive(Clone, Debug)]
pub struct Pattern {
    block: &'static [u8],
}

impl Default for Pattern {
    fn default() -> Self {
        Self::new()
    }
}

impl Pattern {
    /// The payload.
    #[must_use]
    pub fn new() -> Self {
        Self { block: &BLOCK }
    }

    /// Up to `length` bytes of the payload from `offset`; at least one if `length` is not 0.
    #[must_use]
    pub fn at(&self, offset: u64, length: usize) -> &[u8] {
        let start = position(offset);
        &self.block[start..start + length.min(PERIOD)]
    }

    /// Whether `bytes` equal the payload at `offset`.
    #[must_use]
    pub fn matches(&self, offset: u64, bytes: &[u8]) -> bool {
        bytes
            .chunks(PERIOD)
            .zip(0u64..)
            .all(|(chunk, index)| self.at(offset + index * PERIOD as u64, chunk.len()) == chunk)
    }
}

fn position(offset: u64) -> usize {
    usize::try_from(offset % PERIOD as u64).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_data_does_not_match() {
        let pattern = Pattern::new();
        let mut bytes = pattern.at(1000, 5000).to_vec();
        assert!(pattern.matches(1000, &bytes));
        assert!(pattern.matches(1000 + PERIOD as u64, &bytes));
        assert!(!pattern.matches(1001, &bytes));
        bytes.remove(1400);
        assert!(!pattern.matches(1000, &bytes));
    }

    #[test]
    fn long_data_is_checked_completely() {
        let pattern = Pattern::new();
        let mut bytes = Vec::new();
        while bytes.len() < 3 * PERIOD {
            let more = pattern.at(bytes.len() as u64, 4096).to_vec();
            bytes.extend(more);
        }
        assert!(pattern.matches(0, &bytes));
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        assert!(!pattern.matches(0, &bytes));
    }
}
