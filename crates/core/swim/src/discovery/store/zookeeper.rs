//! The part of ZooKeeper's protocol that ephemeral nodes need: one request at a time, and no watches.
//!
//! Each message is a frame after its length. Numbers are big-endian; strings and lists follow their length in 32 bits.
//!
//! | message | fields |
//! |---|---|
//! | first request | version, last transaction (64), timeout in ms, session (64), password |
//! | first answer | version, timeout in ms, session (64), password |
//! | request | number, operation, arguments |
//! | answer | number of the request, transaction (64), error code, results |

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::fault::Fault;
use super::{MAX_ANSWER_BYTES, TTL_SECONDS};

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const CHILDREN: i32 = 8;
const CLOSE: i32 = -11;

const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
const NODE_EXISTS: i32 = -110;

const PERSISTENT: i32 = 0;
const EPHEMERAL: i32 = 1;

/// The names in a directory.
pub(super) async fn list(server: &str, directory: &str) -> Result<Vec<String>, Fault> {
    let mut session = Session::open(server).await?;
    let answer = session.call(CHILDREN, unwatched(directory)).await;
    let names = match answer {
        Ok(results) => Fields(&results).strings()?,
        Err(Fault::Code(NO_NODE)) => Vec::new(),
        Err(fault) => return Err(fault),
    };
    // A session that is not closed expires.
    let _ = session.call(CLOSE, Message::default()).await;
    Ok(names)
}

pub(in crate::discovery) struct Entry {
    session: Session,
    path: String,
}

impl Entry {
    pub(super) async fn create(server: &str, path: &str, value: &str) -> Result<Self, Fault> {
        const ANY_VERSION: i32 = -1;
        let mut session = Session::open(server).await?;
        for (end, _) in path.match_indices('/').skip(1) {
            // ZooKeeper denies the creation in a protected directory even if the node exists.
            match session.create(&path[..end], "", PERSISTENT).await {
                Ok(()) | Err(Fault::Code(NODE_EXISTS) | Fault::Denied) => {}
                Err(fault) => return Err(fault),
            }
        }
        let previous = Message::default().string(path).int(ANY_VERSION);
        match session.call(DELETE, previous).await {
            Ok(_) | Err(Fault::Code(NO_NODE)) => {}
            Err(fault) => return Err(fault),
        }
        session.create(path, value, EPHEMERAL).await?;
        let path = path.to_owned();
        Ok(Self { session, path })
    }

    /// The server may have shortened the session's timeout.
    pub(super) fn period(&self) -> Duration {
        (self.session.timeout / 3).max(Duration::from_millis(100))
    }

    /// Any request keeps the session alive.
    pub(super) async fn renew(&mut self) -> Result<bool, Fault> {
        let found = self.session.call(EXISTS, unwatched(&self.path)).await;
        found.map(|_| true)
    }

    pub(super) async fn remove(mut self) -> Result<(), Fault> {
        self.session.call(CLOSE, Message::default()).await.map(drop)
    }
}

/// Arguments of a read.
fn unwatched(path: &str) -> Message {
    Message::default().string(path).bytes(&[0])
}

struct Session {
    stream: TcpStream,
    timeout: Duration,
    /// Number of the last request. Negative numbers are reserved.
    number: u16,
}

impl Session {
    async fn open(server: &str) -> Result<Self, Fault> {
        const NONE: [u8; 8] = [0; 8];
        let mut stream = TcpStream::connect(server).await?;
        let timeout_ms = i32::from(TTL_SECONDS) * 1000;
        let request = Message::default().int(0).bytes(&NONE).int(timeout_ms);
        let request = request.bytes(&NONE).int(16).bytes(&[0; 16]);
        let answer = exchange(&mut stream, request).await?;
        let mut fields = Fields(&answer);
        let (0, timeout_ms @ 1..) = (fields.int()?, fields.int()?) else {
            return Err(Fault::Malformed);
        };
        Ok(Self {
            stream,
            timeout: Duration::from_millis(timeout_ms.unsigned_abs().into()),
            number: 0,
        })
    }

    async fn create(&mut self, path: &str, value: &str, mode: i32) -> Result<(), Fault> {
        const ALL_PERMISSIONS: i32 = 31;
        let node = Message::default().string(path).string(value);
        let one_rule = node.int(1).int(ALL_PERMISSIONS);
        let arguments = one_rule.string("world").string("anyone").int(mode);
        self.call(CREATE, arguments).await.map(drop)
    }

    /// Returns the results of an operation.
    async fn call(&mut self, operation: i32, arguments: Message) -> Result<Vec<u8>, Fault> {
        self.number = self.number.wrapping_add(1);
        let number = self.number.into();
        let head = Message::default().int(number).int(operation);
        let answer = exchange(&mut self.stream, head.bytes(&arguments.0)).await?;
        let mut fields = Fields(&answer);
        let (answered, _transaction, code) = (fields.int()?, fields.take(8)?, fields.int()?);
        match code {
            _ if answered != number => Err(Fault::Malformed),
            0 => Ok(fields.0.to_vec()),
            NO_AUTH => Err(Fault::Denied),
            code => Err(Fault::Code(code)),
        }
    }
}

async fn exchange(stream: &mut TcpStream, request: Message) -> Result<Vec<u8>, Fault> {
    let frame = Message::default().buffer(&request.0);
    stream.write_all(&frame.0).await?;
    let length = stream.read_u32().await? as usize;
    if length > MAX_ANSWER_BYTES {
        return Err(Fault::TooLarge);
    }
    let mut answer = vec![0; length];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

/// Fields to send.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    fn int(self, number: i32) -> Self {
        self.bytes(&number.to_be_bytes())
    }

    fn buffer(self, bytes: &[u8]) -> Self {
        let length = i32::try_from(bytes.len()).expect("the length of a URL is limited");
        self.int(length).bytes(bytes)
    }

    fn string(self, text: &str) -> Self {
        self.buffer(text.as_bytes())
    }
}

/// The fields of an answer that are still to be read.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Fault> {
        self.0.split_off(..count).ok_or(Fault::Malformed)
    }

    fn int(&mut self) -> Result<i32, Fault> {
        let bytes = self.take(4)?.try_into().map_err(|_| Fault::Malformed)?;
        Ok(i32::from_be_bytes(bytes))
    }

    fn length(&mut self) -> Result<usize, Fault> {
        self.int()?.try_into().map_err(|_| Fault::Malformed)
    }

    fn strings(&mut self) -> Result<Vec<String>, Fault> {
        let mut strings = Vec::new();
        for _ in 0..self.length()? {
            let length = self.length()?;
            strings.push(String::from_utf8_lossy(self.take(length)?).into_owned());
        }
        Ok(strings)
    }
}
