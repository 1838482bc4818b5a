//! Lines of tasks in other logs: that of systemd-journald, of a syslog daemon, or of a collector.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufWriter};
use std::os::unix::net::UnixDatagram;
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use shim::{LogCopy, Logging};
use syslog::{Facility, Logger, LoggerBackend};

use crate::collector::{Client, ERROR, INFO, Line, Piece, TIMEOUT, connect, is_open};
use crate::syslog_format::Header;

/// Where journald receives messages in its own format.
const JOURNAL: &str = "/run/systemd/journal/socket";

/// Bytes that may wait for a log. Further lines are lost there.
const BUFFER_BYTES: u64 = 8 << 20;
/// Times that an ended task waits [`TIMEOUT`] for a log that still takes lines.
const LAST_WAITS: u32 = 6;
const RETRY_WAIT: Duration = Duration::from_secs(1);

/// Another log that gets each line. It cannot hold the task up: a thread of its own writes to it.
#[derive(Debug)]
pub(crate) struct Copy {
    /// Each line, and whether it has taken room.
    lines: Option<Sender<(Line, bool)>>,
    /// Bytes and lines for which the queue has room; both threads count.
    room: Arc<Mutex<(u64, u64)>>,
    /// Hears when the last line is written.
    ended: Receiver<()>,
    /// The last piece of an unfinished line of standard output and of standard error.
    pieces: [Option<Piece>; 2],
    /// Lines without room since the last were `reported`.
    lost: u64,
    reported: Instant,
}

impl Copy {
    /// Connects to the log, if there is one.
    pub(crate) fn open(settings: &Logging) -> io::Result<Option<Self>> {
        let mut target = match (&settings.copy, &settings.collector) {
            (Some(copy), _) => Target::open(copy)?,
            (_, Some(collector)) => Target::Collector(Client::open(collector)?),
            (None, None) => return Ok(None),
        };
        let bytes = settings.buffer_bytes.unwrap_or(BUFFER_BYTES);
        let room = (bytes, settings.buffer_lines.unwrap_or(u64::MAX));
        let room = Arc::new(Mutex::new(room));
        let (lines, queue) = channel::<(Line, bool)>();
        let (last, ended) = sync_channel(1);
        let freed = room.clone();
        let send = move || {
            for (line, has_room) in queue {
                target.write(&line);
                if !has_room {
                    continue;
                }
                let mut room = freed.lock().unwrap_or_else(PoisonError::into_inner);
                *room = (room.0 + size(&line), room.1 + 1);
            }
            let _ = last.send(());
        };
        // Compression needs this much.
        thread::Builder::new().stack_size(1 << 20).spawn(send)?;
        let lines = Some(lines);
        Ok(Some(Self {
            lines,
            room,
            ended,
            pieces: [None; 2],
            lost: 0,
            reported: Instant::now(),
        }))
    }

    /// Sends a line, unless too many wait.
    pub(crate) fn write(&mut self, line: &str, is_error: bool) {
        let (is_last, open) = (
            line.ends_with('\n'),
            &mut self.pieces[usize::from(is_error)],
        );
        let piece = match *open {
            Some(it) => Some(Piece {
                ordinal: it.ordinal + 1,
                is_last,
                ..it
            }),
            None => (!is_last).then(|| Piece {
                line: RandomState::new().hash_one(0),
                ordinal: 1,
                is_last,
            }),
        };
        *open = piece.filter(|_| !is_last);
        let line = Line {
            piece,
            text: line.trim_end_matches('\n').to_owned(),
            is_error,
            time: SystemTime::now(),
        };
        let mut room = self.room.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(left) = room.0.checked_sub(size(&line)).zip(room.1.checked_sub(1)) else {
            self.lost += 1;
            return;
        };
        *room = left;
        drop(room);
        if self.reported.elapsed() >= TIMEOUT {
            self.report_loss();
        }
        if let Some(lines) = &self.lines {
            let _ = lines.send((line, true));
        }
    }

    /// Tells the log of its gap, by a line that needs no room.
    fn report_loss(&mut self) {
        if let (Some(lines), lost @ 1..) = (&self.lines, std::mem::take(&mut self.lost)) {
            let text = format!(
                "netd: {lost} lines are missing here: the buffer (max-buffer-size) was full"
            );
            let _ = lines.send((
                Line {
                    text,
                    is_error: true,
                    time: SystemTime::now(),
                    piece: None,
                },
                false,
            ));
            self.reported = Instant::now();
        }
    }
}

fn size(line: &Line) -> u64 {
    (size_of::<Line>() + line.text.len()) as u64
}

/// The last lines of a task are sent before this process ends.
impl Drop for Copy {
    fn drop(&mut self) {
        self.report_loss();
        self.lines = None;
        let room = || *self.room.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..LAST_WAITS {
            let before = room();
            if self.ended.recv_timeout(TIMEOUT).is_ok() || room() == before {
                return;
            }
        }
    }
}

enum Target {
    Collector(Client),
    Journal {
        socket: UnixDatagram,
        /// Fields of each message, as the journal takes them.
        fields: Vec<u8>,
    },
    Syslog {
        settings: Syslog,
        /// `None` after it has failed.
        logger: Option<Logger<LoggerBackend, Header>>,
    },
}

/// How a syslog daemon is reached.
pub(crate) struct Syslog {
    address: Option<String>,
    facility: String,
    tag: String,
    format: String,
}

impl Target {
    fn open(to: &LogCopy) -> io::Result<Self> {
        match to {
            LogCopy::Journal(fields) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(JOURNAL).map_err(|error| {
                    io::Error::new(error.kind(), format!("reach journald: {error}"))
                })?;
                let mut all = Vec::new();
                for (name, value) in fields {
                    add_field(&mut all, name, value);
                }
                Ok(Self::Journal {
                    socket,
                    fields: all,
                })
            }
            LogCopy::Syslog {
                address,
                facility,
                tag,
                format,
            } => {
                let settings = Syslog {
                    address: address.clone(),
                    facility: facility.clone(),
                    tag: tag.clone(),
                    format: format.clone(),
                };
                let logger = settings.connect().map_err(|error| {
                    io::Error::other(format!("reach the syslog daemon: {error}"))
                })?;
                Ok(Self::Syslog {
                    settings,
                    logger: Some(logger),
                })
            }
        }
    }

    /// Sends a line. One that the log does not take is lost there.
    fn write(&mut self, whole: &Line) {
        let (line, is_error) = (whole.text.as_str(), whole.is_error);
        match self {
            Self::Collector(client) => client.write(whole),
            Self::Journal { socket, fields } => {
                let priority = if is_error { ERROR } else { INFO };
                let mut message = fields.clone();
                add_field(&mut message, "PRIORITY", &priority.to_string());
                add_field(&mut message, "MESSAGE", line);
                for (name, value) in whole.piece.into_iter().flat_map(Piece::fields) {
                    add_field(
                        &mut message,
                        &format!("CONTAINER_{}", name.to_uppercase()),
                        &value,
                    );
                }
                if whole.piece.is_some_and(|it| !it.is_last) {
                    add_field(&mut message, "CONTAINER_PARTIAL_MESSAGE", "true");
                }
                // journald may have a new socket by now.
                let _ = socket.send_to(&message, JOURNAL);
            }
            Self::Syslog { settings, logger } => {
                // Messages of a stream end with a line feed.
                let line = if settings.is_stream() {
                    format!("{line}\n")
                } else {
                    line.to_owned()
                };
                // The first failure may only show that the daemon was restarted. Lines for a stream wait in the queue.
                for attempt in 0..if settings.is_stream() { u64::MAX } else { 2 } {
                    if attempt > 1 {
                        thread::sleep(RETRY_WAIT);
                    }
                    logger.take_if(|it| matches!(&it.backend, LoggerBackend::Tcp(it) if !is_open(it.get_ref())));
                    if logger.is_none() {
                        *logger = settings.connect().ok();
                    }
                    let sent = match logger {
                        Some(logger) if is_error => logger.err(&line),
                        Some(logger) => logger.info(&line),
                        None => continue,
                    };
                    if sent.is_ok() {
                        return;
                    }
                    *logger = None;
                }
            }
        }
    }
}

impl Syslog {
    fn is_stream(&self) -> bool {
        let address = self.address.as_ref();
        address.is_some_and(|it| it.starts_with("tcp://"))
    }

    fn connect(&self) -> syslog::Result<Logger<LoggerBackend, Header>> {
        let formatter = Header::new(
            &self.format,
            self.facility.parse().unwrap_or(Facility::LOG_DAEMON),
            &self.tag,
        );
        let Some(address) = &self.address else {
            return syslog::unix(formatter);
        };
        let (scheme, place) = address.split_once("://").unwrap_or(("unix", address));
        let place = place.to_owned();
        let with_port = |place: String| {
            let has_port = place
                .rsplit_once(':')
                .is_some_and(|(_, it)| it.parse::<u16>().is_ok());
            if has_port { place } else { place + ":514" }
        };
        match scheme {
            "udp" => {
                let any = if place.starts_with('[') {
                    "[::]:0"
                } else {
                    "0.0.0.0:0"
                };
                syslog::udp(formatter, any, with_port(place))
            }
            "tcp" => {
                let stream = connect(&with_port(place)).map_err(syslog::Error::Io)?;
                let backend = LoggerBackend::Tcp(BufWriter::new(stream));
                Ok(Logger::new(backend, formatter))
            }
            _ => syslog::unix_custom(formatter, place),
        }
    }
}

/// Adds a field in the journal's native format. Values with line feeds have their length before them.
fn add_field(message: &mut Vec<u8>, name: &str, value: &str) {
    message.extend(name.as_bytes());
    if value.contains('\n') {
        message.push(b'\n');
        message.extend((value.len() as u64).to_le_bytes());
    } else {
        message.push(b'=');
    }
    message.extend(value.as_bytes());
    message.push(b'\n');
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    fn open(to: LogCopy) -> Copy {
        let settings = Logging {
            copy: Some(to),
            ..Logging::default()
        };
        Copy::open(&settings).unwrap().unwrap()
    }

    #[test]
    fn fields_of_the_journal_may_have_several_lines() {
        let mut message = Vec::new();
        add_field(&mut message, "A", "b=c");
        add_field(&mut message, "B", "d\ne");
        assert_eq!(message, b"A=b=c\nB\n\x03\0\0\0\0\0\0\0d\ne\n");
    }

    #[test]
    fn a_syslog_daemon_gets_lines_with_their_priority() {
        let daemon = UdpSocket::bind("127.0.0.1:0").unwrap();
        let patience = Some(Duration::from_secs(10));
        daemon.set_read_timeout(patience).unwrap();
        let to = LogCopy::Syslog {
            address: Some(format!("udp://{}", daemon.local_addr().unwrap())),
            facility: "local0".to_owned(),
            tag: "web.1".to_owned(),
            format: String::new(),
        };
        let mut copy = open(to);
        let mut heard = |line: &str, is_error| {
            copy.write(line, is_error);
            let mut buffer = [0; 512];
            let count = daemon.recv(&mut buffer).unwrap();
            String::from_utf8_lossy(&buffer[..count]).into_owned()
        };
        // 16 · 8, and the severity.
        let text = heard("one\n", false);
        assert!(
            text.starts_with("<134>") && text.contains("web.1["),
            "{text}"
        );
        assert!(text.ends_with(": one"), "{text}");
        assert!(heard("two", true).starts_with("<131>"));
    }

    #[test]
    fn messages_of_a_stream_are_lines_and_outlast_a_connection() {
        let daemon = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = LogCopy::Syslog {
            address: Some(format!("tcp://{}", daemon.local_addr().unwrap())),
            facility: "daemon".to_owned(),
            tag: "web.1".to_owned(),
            format: String::new(),
        };
        let mut copy = open(to);
        daemon
            .accept()
            .unwrap()
            .0
            .shutdown(std::net::Shutdown::Both)
            .unwrap();
        copy.write("one\n", false);
        copy.write(&"x".repeat(9 << 20), false);
        drop(copy);
        let mut text = String::new();
        daemon
            .accept()
            .unwrap()
            .0
            .read_to_string(&mut text)
            .unwrap();
        let lines: Vec<_> = text.lines().map(|it| it.ends_with(": one")).collect();
        assert_eq!(lines, [true, false], "{text}");
        assert!(text.contains("1 lines are missing"), "{text}");
    }
}
