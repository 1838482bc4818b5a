//! Packets that are sent by few system calls: a run of equal ones to a peer by one, which the kernel cuts apart
//! (`UDP_SEGMENT`), and single ones together (sendmmsg(2)).

use std::net::SocketAddr;
use std::ops::Range;

/// Maximum length of what the kernel cuts apart, and number of its segments (`UDP_MAX_SEGMENTS`).
const MAX_LENGTH: usize = 65_000;
const MAX_SEGMENTS: usize = 64;
/// Maximum number of runs: the first one waits for the last.
const MAX_RUNS: usize = 32;
/// Room for one packet more.
const CAPACITY: usize = 2 * 65_536;

/// Encrypted packets in their order.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    runs: Vec<Run>,
}

/// Packets to one peer of the same length, but for the last one, which may be shorter.
#[derive(Debug)]
pub(crate) struct Run {
    /// Position in the batch.
    range: Range<usize>,
    /// Length of each packet but the last.
    pub(crate) segment: usize,
    pub(crate) to: SocketAddr,
}

impl Batch {
    pub(crate) fn new() -> Self {
        Self {
            bytes: vec![0; CAPACITY],
            runs: Vec::with_capacity(MAX_RUNS),
        }
    }

    /// Room for the next packet.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        let end = self.end();
        &mut self.bytes[end..]
    }

    /// Adds a packet that was written to [`room`](Self::room). If the batch is full, `send` gets those before it first.
    pub(crate) fn add(&mut self, length: usize, to: SocketAddr, send: impl FnOnce(&Self)) {
        let end = self.end();
        if end + length > MAX_LENGTH || self.runs.len() == MAX_RUNS {
            self.flush(send);
            self.bytes.copy_within(end..end + length, 0);
        }
        let start = self.end();
        match self.runs.last_mut() {
            Some(run) if run.takes(length, to) => run.range.end += length,
            _ => self.runs.push(Run {
                range: start..start + length,
                segment: length,
                to,
            }),
        }
    }

    /// Has `send` send all packets, if there are any.
    pub(crate) fn flush(&mut self, send: impl FnOnce(&Self)) {
        if !self.runs.is_empty() {
            send(self);
        }
        self.runs.clear();
    }

    pub(crate) fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// The packets of one of this batch's runs.
    pub(crate) fn bytes(&self, run: &Run) -> &[u8] {
        &self.bytes[run.range.clone()]
    }

    fn end(&self) -> usize {
        self.runs.last().map_or(0, |it| it.range.end)
    }
}

impl Run {
    pub(crate) fn is_single(&self) -> bool {
        self.range.len() == self.segment
    }

    fn takes(&self, length: usize, to: SocketAddr) -> bool {
        self.to == to
            && self.range.len().is_multiple_of(self.segment)
            && length <= self.segment
            && self.range.len() < self.segment * MAX_SEGMENTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(packets: &[(usize, u16)]) -> Vec<(usize, usize, u16)> {
        let mut all = Vec::new();
        let mut batch = Batch::new();
        let mut note = |batch: &Batch| {
            let runs = batch.runs().iter();
            all.extend(runs.map(|it| (batch.bytes(it).len(), it.segment, it.to.port())));
        };
        for (length, port) in packets {
            batch.room()[..*length].fill(1);
            let to = SocketAddr::from(([192, 0, 2, 1], *port));
            batch.add(*length, to, &mut note);
        }
        batch.flush(&mut note);
        all
    }

    #[test]
    fn equal_packets_to_one_peer_go_together_and_a_shorter_one_ends_them() {
        let all = sent(&[(100, 1), (100, 1), (60, 1), (60, 1), (100, 2), (200, 2)]);
        let expected = [(260, 100, 1), (60, 60, 1), (100, 100, 2), (200, 200, 2)];
        assert_eq!(all, expected);
    }

    #[test]
    fn the_limits_of_the_kernel_hold() {
        let all = sent(&[(1400, 1); 100]);
        assert!(all.iter().all(|(length, ..)| *length <= MAX_LENGTH));
        assert_eq!(
            all.iter().map(|(length, ..)| length).sum::<usize>(),
            140_000
        );
        assert_eq!(sent(&[(32, 1); 65]), [(64 * 32, 32, 1), (32, 32, 1)]);
    }
}
