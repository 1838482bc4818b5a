//! Sends probes like an application would: through a socket in the namespace of the task or node.
//!
//! A TCP connection is closed as soon as it is established, first by a FIN and then by a reset.
//! After a timeout the socket is closed, so that the kernel answers late replies with a reset.

use std::io::{self, Read};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{set_socket_linger, socket_error};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};

use super::netns::{Netns, NetnsError};

/// Payload of a UDP probe.
const PAYLOAD: &[u8] = b"netd probe\n";
/// Time allowed for the peer to close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// A connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    /// The task's namespace; `None` for the node's own.
    pub namespace: Option<PathBuf>,
    /// TCP or UDP, as on the wire.
    pub protocol: u8,
    /// The source address; `None` for the one that the routes select.
    pub source: Option<IpAddr>,
    /// The source port.
    pub port: u16,
    /// The destination.
    pub destination: SocketAddr,
    /// Maximum time to wait for an answer.
    pub timeout: Duration,
}

/// Result of a connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialResult {
    /// Start, by this node's clock.
    pub time: SystemTime,
    /// Time until the answer or the timeout.
    pub after: Duration,
    /// The answer.
    pub answer: Answer,
}

/// Answer to a connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The connection was accepted.
    Accepted,
    /// A datagram of this length.
    Datagram(usize),
    /// A reset, or an ICMP port unreachable.
    Refused,
    /// Another error, as reported by the kernel.
    Failed(String),
    /// No answer within the timeout.
    Timeout,
}

/// The probe could not be sent.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// Another socket uses the port.
    #[error("port {0} is not free in the sender's namespace")]
    PortTaken(u16),
    /// The task's namespace does not exist or cannot be entered.
    #[error("enter the sender's namespace")]
    Namespace(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A socket operation failed.
    #[error("{action} a socket")]
    Socket {
        /// The operation.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

impl From<NetnsError> for DialError {
    fn from(error: NetnsError) -> Self {
        Self::Namespace(Box::new(error))
    }
}

/// Connects or sends a datagram, and waits for the answer; blocks meanwhile.
///
/// # Errors
/// When nothing could be sent. A refused connection is a result, not an error.
pub fn send(dial: &Dial) -> Result<DialResult, DialError> {
    let work = || match dial.protocol {
        abi::protocol::UDP => datagram(dial),
        _ => connection(dial),
    };
    match &dial.namespace {
        Some(path) => Netns::open(path)?.run(work)?,
        None => work(),
    }
}

/// The local address.
fn local_address(dial: &Dial) -> SocketAddr {
    let any = || match dial.destination {
        SocketAddr::V4(_) => IpAddr::from([0; 4]),
        SocketAddr::V6(_) => IpAddr::from([0; 16]),
    };
    SocketAddr::new(dial.source.unwrap_or_else(any), dial.port)
}

fn bind_error(dial: &Dial, source: io::Error) -> DialError {
    if source.kind() == io::ErrorKind::AddrInUse {
        DialError::PortTaken(dial.port)
    } else {
        failed("bind")(source)
    }
}

fn failed(action: &'static str) -> impl Fn(io::Error) -> DialError {
    move |source| DialError::Socket { action, source }
}

/// Time of sending.
struct Start {
    time: SystemTime,
    instant: Instant,
}

impl Start {
    fn now() -> Self {
        Self {
            time: SystemTime::now(),
            instant: Instant::now(),
        }
    }

    fn answered(&self, answer: Answer) -> DialResult {
        DialResult {
            time: self.time,
            after: self.instant.elapsed(),
            answer,
        }
    }
}

fn error_answer(error: &io::Error) -> Answer {
    if error.kind() == io::ErrorKind::ConnectionRefused {
        Answer::Refused
    } else {
        Answer::Failed(error.to_string())
    }
}

fn datagram(dial: &Dial) -> Result<DialResult, DialError> {
    let socket = UdpSocket::bind(local_address(dial)).map_err(|error| bind_error(dial, error))?;
    let limit = Some(dial.timeout.max(Duration::from_millis(1)));
    socket.set_read_timeout(limit).map_err(failed("set up"))?;
    let start = Start::now();
    let mut buffer = [0; 2048];
    let exchange = socket
        .connect(dial.destination)
        .and_then(|()| socket.send(PAYLOAD))
        .and_then(|_| socket.recv(&mut buffer));
    Ok(start.answered(match exchange {
        Ok(bytes) => Answer::Datagram(bytes),
        Err(error) if is_late(&error) => Answer::Timeout,
        Err(error) => error_answer(&error),
    }))
}

fn is_late(error: &io::Error) -> bool {
    [io::ErrorKind::WouldBlock, io::ErrorKind::TimedOut].contains(&error.kind())
}

fn connection(dial: &Dial) -> Result<DialResult, DialError> {
    let family = match dial.destination {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(family, SocketType::STREAM, flags, None)
        .map_err(|errno| failed("open")(errno.into()))?;
    bind(&socket, &local_address(dial)).map_err(|errno| bind_error(dial, errno.into()))?;
    // Closes the socket by a reset in case of an early return.
    set_socket_linger(&socket, Some(Duration::ZERO))
        .map_err(|errno| failed("set up")(errno.into()))?;
    let start = Start::now();
    let begun = match connect(&socket, &dial.destination) {
        Err(rustix::io::Errno::INPROGRESS) => Ok(()),
        other => other,
    };
    if let Err(errno) = begun {
        return Ok(start.answered(error_answer(&errno.into())));
    }
    let limit = Timespec::try_from(dial.timeout)
        .map_err(|_| failed("wait for")(io::Error::from(io::ErrorKind::InvalidInput)))?;
    let mut waiting = [PollFd::new(&socket, PollFlags::OUT)];
    let ready =
        poll(&mut waiting, Some(&limit)).map_err(|errno| failed("wait for")(errno.into()))?;
    if ready == 0 {
        return Ok(start.answered(Answer::Timeout));
    }
    let state = socket_error(&socket).map_err(|errno| failed("ask")(errno.into()))?;
    let sent = start.answered(match state {
        Ok(()) => Answer::Accepted,
        Err(errno) => error_answer(&errno.into()),
    });
    if sent.answer == Answer::Accepted {
        close(TcpStream::from(socket));
    }
    Ok(sent)
}

/// Closes a connection gracefully without sending data, and by a reset if the peer does not close
/// it in time.
fn close(mut stream: TcpStream) {
    let until = Instant::now() + CLOSE_TIMEOUT;
    let quiet = stream
        .set_nonblocking(false)
        .and_then(|()| stream.shutdown(Shutdown::Write));
    if quiet.is_err() {
        return;
    }
    let mut buffer = [0; 2048];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() || stream.set_read_timeout(Some(left)).is_err() {
            return;
        }
        match stream.read(&mut buffer) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn dial(protocol: u8, destination: SocketAddr) -> Dial {
        Dial {
            namespace: None,
            protocol,
            source: Some(destination.ip()),
            port: 0,
            destination,
            timeout: Duration::from_secs(5),
        }
    }

    #[test]
    fn server_sees_an_empty_connection_and_its_end() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let listener = TcpListener::bind(address).unwrap();
            let target = listener.local_addr().unwrap();
            let accepting = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read(&mut [0; 16]).unwrap()
            });
            let sent = send(&dial(abi::protocol::TCP, target)).unwrap();
            assert_eq!(sent.answer, Answer::Accepted);
            assert_eq!(accepting.join().unwrap(), 0, "the end, not an error");
        }
    }

    #[test]
    fn closed_ports_refuse_tcp_and_udp() {
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
        let closed = closed.unwrap();
        for protocol in [abi::protocol::TCP, abi::protocol::UDP] {
            let sent = send(&dial(protocol, closed)).unwrap();
            assert_eq!(sent.answer, Answer::Refused, "{protocol}");
        }
    }

    #[test]
    fn missing_udp_answer_is_a_timeout() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let target = server.local_addr().unwrap();
        let answering = std::thread::spawn(move || {
            let mut buffer = [0; 64];
            let (length, from) = server.recv_from(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], PAYLOAD);
            server.send_to(b"yes", from).unwrap();
            server
        });
        let sent = send(&dial(abi::protocol::UDP, target)).unwrap();
        assert_eq!(sent.answer, Answer::Datagram(3));
        let _silent = answering.join().unwrap();
        let mut asked = dial(abi::protocol::UDP, target);
        asked.timeout = Duration::from_millis(20);
        assert_eq!(send(&asked).unwrap().answer, Answer::Timeout);
    }

    #[test]
    fn used_source_port_is_reported() {
        let other = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut asked = dial(abi::protocol::UDP, other.local_addr().unwrap());
        asked.port = asked.destination.port();
        let error = send(&asked).unwrap_err();
        assert!(matches!(error, DialError::PortTaken(_)), "{error}");
    }
}
