//! The Internet checksum (RFC 1071).

/// Sum of 16-bit words in big-endian order. Only the result is swapped (RFC 1071 §2 B), so the loop is plain vector additions.
pub(super) fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<4>();
    let whole: u64 = words
        .iter()
        .map(|it| u64::from(u32::from_ne_bytes(*it)))
        .sum();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    u16::from_be(fold(whole + u64::from(u32::from_ne_bytes(last)))).into()
}

pub(super) fn fold(sum: u64) -> u16 {
    let mut sum = sum;
    while sum > 0xffff {
        sum = (sum >> 16) + (sum & 0xffff);
    }
    u16::try_from(sum).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_those_of_the_rfc() {
        let bytes = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        assert_eq!(fold(sum(&bytes)), 0xddf2);
        assert_eq!(fold(sum(&[1, 2, 3])), 0x0402);
        assert_eq!(
            fold(sum(&[0xff; 65_535])),
            fold(sum(&[&[0xff; 65_535][..], &[0]].concat()))
        );
    }
}
