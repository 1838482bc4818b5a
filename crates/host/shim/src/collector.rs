//! Lines for a server that collects logs, by Fluentd's Forward protocol (version 1, message mode) or by GELF 1.1.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpStream, ToSocketAddrs, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::read::{GzEncoder, ZlibEncoder};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{RecvFlags, recv};
use serde_json::json;
use shim::{Collector, Protocol};

/// Priorities of syslog for standard output and standard error.
pub(crate) const INFO: u8 = 6;
pub(crate) const ERROR: u8 = 3;

/// How long a log may take for a connection, for a line, and for the last lines of a task.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// The largest datagram of GELF that usual paths do not fragment.
const DATAGRAM: usize = 1420;
/// The header of a chunk: magic bytes, the message's ID, the chunk's number, and the count.
const CHUNK_HEADER: usize = 12;

/// A line of a task, without its line feed.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) is_error: bool,
    pub(crate) time: SystemTime,
    /// `None` if the line is whole.
    pub(crate) piece: Option<Piece>,
}

/// The place of a part in a long line, by which collectors join them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub(crate) line: u64,
    /// From 1.
    pub(crate) ordinal: u64,
    pub(crate) is_last: bool,
}

impl Piece {
    /// Its fields, by Fluentd's names.
    pub(crate) fn fields(self) -> [(&'static str, String); 3] {
        [
            ("partial_id", format!("{:064x}", self.line)),
            ("partial_ordinal", self.ordinal.to_string()),
            ("partial_last", self.is_last.to_string()),
        ]
    }
}

/// The connection to a collector.
#[derive(Debug)]
pub(crate) struct Client {
    to: Collector,
    /// `None` after it has failed.
    socket: Option<File>,
    connected: Instant,
    /// The ID of the last message. It starts at random: the server sees those of many tasks.
    id: u64,
}

impl Client {
    pub(crate) fn open(to: &Collector) -> io::Result<Self> {
        let socket = (!to.is_optional).then(|| open(to)).transpose();
        let socket = socket.map_err(|error| {
            io::Error::new(error.kind(), format!("reach {}: {error}", to.address))
        })?;
        Ok(Self {
            to: to.clone(),
            socket,
            connected: Instant::now(),
            id: RandomState::new().hash_one(0),
        })
    }

    /// Sends a line. It is lost when the last attempt fails.
    pub(crate) fn write(&mut self, line: &Line) {
        self.id = self.id.wrapping_add(1);
        // The first failure may only show that the server was restarted.
        for attempt in 0..=self.to.retries.saturating_add(1) {
            if attempt > 1 {
                sleep(self.to.retry_wait);
            }
            if self.send(line).is_ok() {
                return;
            }
        }
    }

    fn send(&mut self, line: &Line) -> io::Result<()> {
        let is_recent = self
            .to
            .reconnect
            .is_none_or(|it| self.connected.elapsed() < it);
        let socket = self.socket.take().filter(|it| is_recent && is_open(it));
        if socket.is_none() {
            self.connected = Instant::now();
        }
        let mut socket = socket.map_or_else(|| open(&self.to), Ok)?;
        match &self.to.protocol {
            Protocol::Forward {
                tag,
                is_precise,
                wants_ack,
            } => {
                let chunk = wants_ack.then(|| format!("{:016x}", self.id));
                socket.write_all(&self.event(line, tag, *is_precise, chunk.as_deref()))?;
                chunk.map_or(Ok(()), |it| await_ack(&socket, &it))?;
            }
            // Graylog refuses an empty message.
            Protocol::Gelf { .. } if line.text.is_empty() => {}
            Protocol::Gelf { compression, level } if self.to.address.starts_with("udp:") => {
                let message = compress(self.gelf(line), compression, *level)?;
                for datagram in datagrams(&message, self.id) {
                    socket.write_all(&datagram)?;
                }
            }
            Protocol::Gelf { .. } => socket.write_all(&[self.gelf(line), vec![0]].concat())?,
        }
        self.socket = Some(socket);
        Ok(())
    }

    /// `[tag, time, record, options]` in MessagePack.
    fn event(&self, line: &Line, tag: &str, is_precise: bool, chunk: Option<&str>) -> Vec<u8> {
        const ARRAY_OF_4: u8 = 0x94;
        const UINT_32: u8 = 0xce;
        const EVENT_TIME: [u8; 2] = [0xd7, 0];
        let mut event = vec![ARRAY_OF_4];
        put_text(&mut event, tag);
        let time = line.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
        if is_precise {
            event.extend(EVENT_TIME);
            event.extend(seconds.to_be_bytes());
            event.extend(time.subsec_nanos().to_be_bytes());
        } else {
            event.push(UINT_32);
            event.extend(seconds.to_be_bytes());
        }
        let source = if line.is_error {
            shim::STDERR
        } else {
            shim::STDOUT
        };
        let piece = line.piece.map(Piece::fields);
        let mut own = vec![("source", source), ("log", &line.text)];
        own.extend(line.piece.map(|_| ("partial_message", "true")));
        own.extend(piece.iter().flatten().map(|(name, it)| (*name, &**it)));
        let fields = self.to.fields.iter().map(|(name, it)| (&**name, &**it));
        let fields = fields.filter(|(name, _)| own.iter().all(|it| it.0 != *name));
        put_map(
            &mut event,
            &fields.chain(own.iter().copied()).collect::<Vec<_>>(),
        );
        put_map(&mut event, chunk.map(|it| ("chunk", it)).as_slice());
        event
    }

    fn gelf(&self, line: &Line) -> Vec<u8> {
        let time = line.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut message = json!(self.to.fields);
        message["version"] = json!("1.1");
        message["short_message"] = json!(line.text);
        message["timestamp"] = json!(time.as_secs_f64());
        message["level"] = json!(if line.is_error { ERROR } else { INFO });
        message.to_string().into_bytes()
    }
}

/// A write to a connection that the server has closed succeeds once, and is lost.
pub(crate) fn is_open(socket: impl AsFd) -> bool {
    let peeked = recv(socket, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT);
    !matches!(peeked, Ok((0, _)))
}

fn open(to: &Collector) -> io::Result<File> {
    let socket: OwnedFd = match to.address.split_once("://").unwrap_or_default() {
        ("unix", path) => UnixStream::connect(path)?.into(),
        ("udp", place) => {
            // No answer tells which address works; as in Go, IPv4 is preferred.
            let address = place.to_socket_addrs()?.min_by_key(|it| it.is_ipv6());
            let address = address.ok_or(io::ErrorKind::NotFound)?;
            let socket = if address.is_ipv6() {
                UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?
            } else {
                UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?
            };
            socket.connect(address)?;
            socket.into()
        }
        (_, place) => connect(place)?.into(),
    };
    set_socket_timeout(&socket, Timeout::Send, to.timeout)?;
    set_socket_timeout(&socket, Timeout::Recv, to.read_timeout.or(to.timeout))?;
    Ok(socket.into())
}

/// Connects to the first address of `HOST:PORT` that answers.
pub(crate) fn connect(place: &str) -> io::Result<TcpStream> {
    let mut stream = Err(io::ErrorKind::NotFound.into());
    for address in place.to_socket_addrs()? {
        stream = stream.or_else(|_: io::Error| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let stream = stream?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Reads `{"ack": CHUNK}`, in whichever encoding.
fn await_ack(mut socket: &File, chunk: &str) -> io::Result<()> {
    let (mut answer, mut length) = ([0; 64], 0);
    while !answer[..length].ends_with(chunk.as_bytes()) {
        match socket.read(&mut answer[length..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => length += count,
        }
    }
    Ok(())
}

fn put_head(message: &mut Vec<u8>, kind: u8, length: usize) {
    message.push(kind);
    message.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
}

fn put_text(message: &mut Vec<u8>, text: &str) {
    const STR_32: u8 = 0xdb;
    put_head(message, STR_32, text.len());
    message.extend(text.as_bytes());
}

fn put_map(message: &mut Vec<u8>, pairs: &[(&str, &str)]) {
    const MAP_32: u8 = 0xdf;
    put_head(message, MAP_32, pairs.len());
    for (name, value) in pairs {
        put_text(message, name);
        put_text(message, value);
    }
}

fn compress(message: Vec<u8>, compression: &str, level: u32) -> io::Result<Vec<u8>> {
    let (mut packed, level) = (Vec::new(), Compression::new(level));
    match compression {
        "gzip" => GzEncoder::new(&*message, level).read_to_end(&mut packed)?,
        "zlib" => ZlibEncoder::new(&*message, level).read_to_end(&mut packed)?,
        _ => return Ok(message),
    };
    Ok(packed)
}

/// The message, or its chunks; none if it needs more than GELF allows.
fn datagrams(message: &[u8], id: u64) -> Vec<Vec<u8>> {
    if message.len() <= DATAGRAM {
        return vec![message.to_vec()];
    }
    let chunks = message.chunks(DATAGRAM - CHUNK_HEADER);
    let Ok(count @ ..=128) = u8::try_from(chunks.len()) else {
        return Vec::new();
    };
    let chunk = |(number, data): (u8, &[u8])| {
        [&[0x1e, 0x0f], &id.to_be_bytes()[..], &[number, count], data].concat()
    };
    (0..count).zip(chunks).map(chunk).collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use flate2::read::GzDecoder;
    use serde_json::Value;

    use super::*;

    #[test]
    fn fluentd_gets_an_event_again_until_it_acknowledges() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let protocol = Protocol::Forward {
            tag: "t".to_owned(),
            is_precise: true,
            wants_ack: true,
        };
        let address = format!("tcp://{}", server.local_addr().unwrap());
        let mut client = Client::open(&collector(address, protocol)).unwrap();
        let writer = std::thread::spawn(move || client.write(&line("hi")));
        drop(server.accept().unwrap());
        let (mut stream, _) = server.accept().unwrap();
        let expected = b"\x94\xdb\0\0\0\x01t\xd7\0\0\0\0\x07\0\0\0\x09\xdf\0\0\0\x03\
            \xdb\0\0\0\x01a\xdb\0\0\0\x01b\xdb\0\0\0\x06source\xdb\0\0\0\x06stderr\xdb\0\0\0\x03log\xdb\0\0\0\x02hi\
            \xdf\0\0\0\x01\xdb\0\0\0\x05chunk\xdb\0\0\0\x10";
        let mut event = vec![0; expected.len() + 16];
        stream.read_exact(&mut event).unwrap();
        let chunk = event.split_off(expected.len());
        assert_eq!(event, expected);
        assert!(!writer.is_finished());
        let ack = [b"\x81\xa3ack\xb0", &chunk[..]].concat();
        stream.write_all(&ack).unwrap();
        writer.join().unwrap();
    }

    #[test]
    fn a_long_message_of_gelf_arrives_in_chunks() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        server.set_read_timeout(Some(TIMEOUT)).unwrap();
        let address = format!("udp://{}", server.local_addr().unwrap());
        let text = "x".repeat(3000);
        let mut client = Client::open(&collector(address, gzip())).unwrap();
        client.write(&line(&text));
        let mut packed = Vec::new();
        for number in 0..3 {
            let mut datagram = [0; 2000];
            let count = server.recv(&mut datagram).unwrap();
            assert_eq!(datagram[..2], [0x1e, 0x0f]);
            assert_eq!(datagram[10..12], [number, 3]);
            packed.extend(&datagram[CHUNK_HEADER..count]);
        }
        let message: Value = serde_json::from_reader(GzDecoder::new(&*packed)).unwrap();
        assert_eq!(message["short_message"], text);
        assert_eq!((&message["level"], &message["a"]), (&json!(3), &json!("b")));
    }

    #[test]
    fn messages_of_gelf_in_a_stream_end_with_a_null_byte() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = collector(format!("tcp://{}", server.local_addr().unwrap()), gzip());
        Client::open(&to).unwrap().write(&line("hi"));
        let text = io::read_to_string(server.accept().unwrap().0).unwrap();
        let message: Value = serde_json::from_str(text.strip_suffix('\0').unwrap()).unwrap();
        assert_eq!(message["short_message"], "hi");
    }

    #[test]
    fn an_old_connection_is_replaced() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut to = collector(format!("tcp://{}", server.local_addr().unwrap()), gzip());
        to.reconnect = Some(Duration::ZERO);
        Client::open(&to).unwrap().write(&line("hi"));
        let next = || io::read_to_string(server.accept().unwrap().0).unwrap();
        assert!(next().is_empty() && next().contains("hi"));
    }

    #[test]
    fn only_an_optional_collector_may_be_missing() {
        let directory = tempfile::tempdir().unwrap();
        let mut to = collector(format!("unix://{}/s", directory.path().display()), gzip());
        assert!(Client::open(&to).is_err());
        to.is_optional = true;
        Client::open(&to).unwrap().write(&line("lost"));
    }

    fn gzip() -> Protocol {
        Protocol::Gelf {
            compression: "gzip".to_owned(),
            level: 0,
        }
    }

    fn collector(address: String, protocol: Protocol) -> Collector {
        Collector {
            address,
            protocol,
            fields: [("a".to_owned(), "b".to_owned())].into(),
            is_optional: false,
            retries: 1,
            retry_wait: Duration::ZERO,
            timeout: Some(TIMEOUT),
            read_timeout: None,
            reconnect: None,
        }
    }

    fn line(text: &str) -> Line {
        Line {
            text: text.to_owned(),
            is_error: true,
            time: UNIX_EPOCH + Duration::new(7, 9),
            piece: None,
        }
    }
}
