//! Puts segments of a TCP connection together for the device, as receive offload of the kernel does
//! (net/ipv4/tcp_offload.c): only what can be cut apart again into the same packets.

use super::checksum::fold;
use super::header::{Header, TCP_V4, TCP_V6};
use super::layout::{CHECKSUM, FLAGS, Layout};

/// Longest packet that an IP header can describe.
const LONGEST: usize = 65_535;
const ACK: u8 = 0x10;
const PSH: u8 = 0x08;

/// Packets of the device that are written next.
#[derive(Debug)]
pub(crate) struct Merger {
    /// Begins with room for the header.
    bytes: Vec<u8>,
    /// `None` for a packet that nothing can be added to.
    open: Option<Open>,
}

/// A segment that others can follow.
#[derive(Clone, Copy, Debug)]
struct Open {
    layout: Layout,
    /// Payload of the first segment.
    size: usize,
    /// Sequence number of the next one.
    next: u32,
    count: usize,
    /// Whether nothing can follow.
    is_complete: bool,
}

impl Merger {
    pub(crate) fn new() -> Self {
        Self {
            bytes: Vec::with_capacity(Header::LENGTH + LONGEST),
            open: None,
        }
    }

    /// Adds a packet. `write` gets the ones before it if it does not continue them.
    pub(crate) fn add(&mut self, packet: &[u8], write: impl FnOnce(&[u8])) {
        let layout = mergeable(packet);
        if let Some(layout) = layout
            && self.append(&layout, packet)
        {
            return;
        }
        self.flush(write);
        self.bytes.resize(Header::LENGTH, 0);
        self.bytes.extend_from_slice(packet);
        self.open = layout.map(|layout| {
            let size = packet.len() - layout.payload;
            Open {
                layout,
                size,
                next: next(&layout, packet),
                count: 1,
                is_complete: packet[layout.tcp + FLAGS] & PSH != 0,
            }
        });
    }

    /// Adds the payload of a segment to those before it, if it continues them.
    fn append(&mut self, layout: &Layout, packet: &[u8]) -> bool {
        let Some(open) = &mut self.open else {
            return false;
        };
        let payload = &packet[layout.payload..];
        let present = &self.bytes[Header::LENGTH..];
        let fits = !open.is_complete
            && open.layout == *layout
            && open.next == layout.sequence(packet)
            && payload.len() <= open.size
            && present.len() + payload.len() <= LONGEST
            && have_same_headers(layout, present, packet);
        if !fits {
            return false;
        }
        open.next = next(layout, packet);
        open.count += 1;
        let is_last = payload.len() < open.size || packet[layout.tcp + FLAGS] & PSH != 0;
        self.bytes.extend_from_slice(payload);
        *layout.flags(&mut self.bytes[Header::LENGTH..]) |= packet[layout.tcp + FLAGS] & PSH;
        open.is_complete = is_last;
        true
    }

    /// Has `write` write what there is.
    pub(crate) fn flush(&mut self, write: impl FnOnce(&[u8])) {
        if self.bytes.len() > Header::LENGTH {
            let open = self.open.take().filter(|it| it.count > 1);
            let header = open.map_or_else(Header::default, |open| self.finish(&open));
            let is_v6 = self.bytes[Header::LENGTH] >> 4 == 6;
            self.bytes[..Header::LENGTH].copy_from_slice(&header.write(is_v6));
            write(&self.bytes);
        }
        self.bytes.clear();
        self.open = None;
    }

    /// Describes the segments, and leaves their checksums to the kernel.
    fn finish(&mut self, open: &Open) -> Header {
        let Open { layout, size, .. } = open;
        let packet = &mut self.bytes[Header::LENGTH..];
        layout.set_length(packet);
        let pseudo = fold(layout.pseudo(packet)).to_be_bytes();
        let field = layout.tcp + CHECKSUM;
        packet[field..field + 2].copy_from_slice(&pseudo);
        let offset = |at: usize| u16::try_from(at).unwrap_or(u16::MAX);
        let kind = if layout.is_v4() { TCP_V4 } else { TCP_V6 };
        Header {
            checksum: Some((offset(layout.tcp), offset(CHECKSUM))),
            segments: Some((offset(*size), kind)),
            tunnel: layout.tunnel.map(|udp| (offset(udp), offset(layout.ip))),
            length: offset(layout.payload),
        }
    }
}

fn next(layout: &Layout, packet: &[u8]) -> u32 {
    let length = u32::try_from(packet.len() - layout.payload).unwrap_or(0);
    layout.sequence(packet).wrapping_add(length)
}

/// The layout of a segment with data, the right checksum and no flags but `ACK` and `PSH`.
fn mergeable(packet: &[u8]) -> Option<Layout> {
    let layout = Layout::of(packet)?;
    let flags = packet[layout.tcp + FLAGS];
    let has_data = layout.payload < packet.len();
    let is_plain = flags & !PSH == ACK && has_data && layout.is_valid(packet);
    is_plain.then_some(layout)
}

/// Whether two packets differ only in lengths, identification, sequence number and checksums.
fn have_same_headers(layout: &Layout, one: &[u8], other: &[u8]) -> bool {
    let same = |from: usize, to: usize| one[from..to] == other[from..to];
    let outer = layout
        .tunnel
        .is_none_or(|udp| same(0, 4) && same(6, udp + 4) && same(udp + 8, layout.ip));
    let (ip, tcp) = (layout.ip, layout.tcp);
    let inner = if layout.is_v4() {
        same(ip, ip + 2) && same(ip + 6, ip + 10) && same(ip + 12, tcp)
    } else {
        same(ip, ip + 4) && same(ip + 6, tcp)
    };
    let is_continued = same(tcp, tcp + 4) && same(tcp + 8, tcp + 13) && same(tcp + 14, tcp + 16);
    outer && inner && is_continued && same(tcp + 18, layout.payload)
}

#[cfg(test)]
mod tests;
