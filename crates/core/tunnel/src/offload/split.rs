//! Cuts packets of the device into those that are sent.

use super::checksum::{fold, sum};
use super::header::Header;
use super::layout::{Layout, MAX_HEADERS};

/// TCP flags that only the last segment has, and that only the first has.
const FIN_PSH: u8 = 0x09;
const CWR: u8 = 0x80;

/// Completes a packet and gives it to `send`, cut into segments if it is larger than the MTU.
///
/// The payload is not copied: the headers of each segment overwrite the end of the one before.
pub(crate) fn split(header: &Header, packet: &mut [u8], mut send: impl FnMut(&[u8])) {
    let Some((size, _)) = header.segments else {
        complete(header, packet);
        return send(packet);
    };
    let (Some(layout), size) = (Layout::of(packet), usize::from(size)) else {
        return;
    };
    if size == 0 {
        return;
    }
    let mut headers = [0; MAX_HEADERS];
    let headers = &mut headers[..layout.payload];
    headers.copy_from_slice(&packet[..layout.payload]);
    let first = layout.sequence(headers);
    let count = (packet.len() - layout.payload).div_ceil(size);
    for (number, position) in (0..count).zip(0u16..) {
        let end = packet.len().min(layout.payload + (number + 1) * size);
        let segment = &mut packet[number * size..end];
        segment[..layout.payload].copy_from_slice(headers);

        let begin = u32::try_from(number * size).unwrap_or(0);
        layout.set_sequence(segment, first.wrapping_add(begin));
        let flags = layout.flags(segment);
        if number + 1 < count {
            *flags &= !FIN_PSH;
        }
        if number > 0 {
            *flags &= !CWR;
        }
        if let Some(identification) = layout.identification(segment) {
            let next = u16::from_be_bytes(*identification).wrapping_add(position);
            *identification = next.to_be_bytes();
        }
        layout.set_length(segment);
        layout.set_checksum(segment);
        send(segment);
    }
}

/// Completes the checksum of a packet that stays whole.
fn complete(header: &Header, packet: &mut [u8]) {
    let Some((start, offset)) = header.checksum else {
        return;
    };
    let (start, field) = (usize::from(start), usize::from(start + offset));
    if field + 2 > packet.len() || start > packet.len() {
        return;
    }
    // The field has the sum of the pseudo header. A result of 0 would mean that UDP has no checksum.
    let checksum = match !fold(sum(&packet[start..])) {
        0 => u16::MAX,
        checksum => checksum,
    };
    packet[field..field + 2].copy_from_slice(&checksum.to_be_bytes());
}
