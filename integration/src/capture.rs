//! Captures what nodes send to each other.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use socket2::{Domain, Protocol, Socket, Type};

use crate::lab::Lab;
use crate::netns;

/// `ETH_P_ALL`.
const ALL: u16 = 3;
/// Longer than any frame, segments that the kernel has not cut yet included.
const LARGEST: usize = 1 << 17;
const QUEUE: usize = 64 << 20;
/// Interval at which the thread looks whether it is to end.
const LOOK: Duration = Duration::from_millis(50);

/// A running capture on the switch between the nodes.
#[derive(Debug)]
pub struct Capture {
    is_ending: Arc<AtomicBool>,
    thread: JoinHandle<Frames>,
}

/// Frames between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frames {
    /// All of them.
    pub all: u64,
    /// Those that contain the marker.
    pub marked: u64,
    /// The text around a marker, or the end of the longest frame; a dot for each octet that is no letter.
    pub excerpt: String,
}

/// Octets of an excerpt.
const EXCERPT: usize = 72;

impl Capture {
    /// Begins to count frames between nodes, and those with a marker.
    ///
    /// # Errors
    /// When the kernel refuses the socket.
    pub fn start(lab: &Lab, marker: &'static str) -> Result<Self> {
        let entries = &lab.document().nodes;
        let nodes = entries.iter().flat_map(|entry| entry.addresses.clone());
        Self::between(lab, nodes.collect(), marker)
    }

    /// The same for frames between these addresses.
    ///
    /// # Errors
    /// When the kernel refuses the socket.
    pub fn between(lab: &Lab, nodes: BTreeSet<IpAddr>, marker: &'static str) -> Result<Self> {
        let socket = netns::inside(&lab.namespace("wire"), || {
            let protocol = Protocol::from(i32::from(ALL.to_be()));
            let socket = Socket::new(Domain::PACKET, Type::RAW, Some(protocol))?;
            socket.set_read_timeout(Some(LOOK))?;
            socket.set_recv_buffer_size(QUEUE)?;
            Ok::<_, std::io::Error>(socket)
        })?;
        let socket = socket.context("capture")?;
        let is_ending = Arc::new(AtomicBool::new(false));
        let ending = is_ending.clone();
        let thread = std::thread::spawn(move || count(socket, &nodes, marker.as_bytes(), &ending));
        Ok(Self { is_ending, thread })
    }

    /// Ends the capture.
    ///
    /// # Errors
    /// When its thread has panicked.
    pub fn stop(self) -> Result<Frames> {
        self.is_ending.store(true, Ordering::Relaxed);
        let joined = self.thread.join();
        joined.map_err(|_| anyhow!("the capture panicked"))
    }
}

fn count(
    mut socket: Socket,
    nodes: &BTreeSet<IpAddr>,
    marker: &[u8],
    is_ending: &AtomicBool,
) -> Frames {
    let mut buffer = vec![0; LARGEST];
    let (mut frames, mut longest) = (Frames::default(), 0);
    while !is_ending.load(Ordering::Relaxed) {
        let Ok(length) = socket.read(&mut buffer) else {
            continue;
        };
        let frame = &buffer[..length];
        let ends = ends(frame);
        if !ends.is_some_and(|ends| ends.iter().all(|it| nodes.contains(it))) {
            continue;
        }
        frames.all += 1;
        if let Some(at) = frame.windows(marker.len()).position(|it| it == marker) {
            frames.marked += 1;
            let begin = at.saturating_sub(EXCERPT / 2);
            frames.excerpt = text(&frame[begin..]);
        } else if frames.marked == 0 && length > longest {
            longest = length;
            frames.excerpt = text(&frame[length.saturating_sub(EXCERPT)..]);
        }
    }
    frames
}

fn text(bytes: &[u8]) -> String {
    let letter = |byte: &u8| match byte {
        b' '..=b'~' => char::from(*byte),
        _ => '.',
    };
    bytes.iter().take(EXCERPT).map(letter).collect()
}

/// Source and destination of the outermost IP header.
fn ends(frame: &[u8]) -> Option<[IpAddr; 2]> {
    let ip = frame.get(14..)?;
    let v4 = |at: usize| Some(Ipv4Addr::from(*ip.get(at..)?.first_chunk::<4>()?).into());
    let v6 = |at: usize| Some(Ipv6Addr::from(*ip.get(at..)?.first_chunk::<16>()?).into());
    match ip.first()? >> 4 {
        4 => Some([v4(12)?, v4(16)?]),
        6 => Some([v6(8)?, v6(24)?]),
        _ => None,
    }
}
