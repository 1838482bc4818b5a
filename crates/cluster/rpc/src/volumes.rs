//! The files of a volume, directly from its owner to the target of a move.
//!
//! ```text
//! target ── VolumeRequest ──► owner
//!        ◄── VolumeAnswer ───
//!        ◄──── TunnelPart ──►        the protocol of rsync(1), or that for sparse files
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use formats::Format;
use model::Id;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::connection::{TIMEOUT, peer};
use crate::error::{Denied, Error};
use crate::frames::{self, FrameReader, FrameWriter};
use crate::message::messages;
use crate::service::Service;
use crate::session::{NODE_TIMEOUT, Session};
use crate::tls::{Stream, Tls, unbuffered};
use crate::tunnel::Tunnel;

/// Time for the owner to measure a volume, while its tasks run.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Size of the target's reads from the socket. Those of rustls have 4 KiB.
const READ_BYTES: usize = 256 << 10;

/// A request for one pass over the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRequest {
    pub volume: Id,
    /// Identifier of the move.
    pub moving: Id,
    pub pass: Pass,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pass {
    /// The owner measures the volume.
    First,
    Further,
    /// No container has the volume any more, and the owner keeps it so.
    Last,
    /// For the files of [`VolumeOffer::sparse`].
    Sparse,
}

/// A volume as its owner has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeOffer {
    /// Length of all files but for the holes of `sparse`. This and the next are for the first pass.
    pub total_bytes: u64,
    /// The same without holes.
    pub allocated_bytes: u64,
    pub labels: BTreeMap<String, String>,
    /// In the first and the last pass: the paths of files with large holes, which the target leaves out.
    pub sparse: Vec<Vec<u8>>,
    /// In the first pass: whether no other file has holes.
    #[serde(default)]
    pub is_dense: bool,
}

/// `None` if no task has created the volume yet. The error is the reason for a refusal.
pub(crate) type VolumeAnswer = Result<Option<VolumeOffer>, String>;

messages!(VolumeRequest, VolumeAnswer);

/// Asks the node `owner` for a pass. The inner error is its reason for a refusal; `None` means that it has no files yet.
///
/// # Errors
/// When the owner is unreachable, or another node answers.
pub async fn pull_volume(
    (address, owner): (SocketAddr, Id),
    tls: &Tls,
    request: &VolumeRequest,
) -> Result<Result<Option<(VolumeOffer, Tunnel)>, String>, Error> {
    let mut config = tls.current().client.clone();
    config.alpn_protocols = Format::spoken().map(protocol).collect();
    let name = ServerName::try_from(owner.to_string()).map_err(|_| Error::Malformed)?;
    let opening = async {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        TlsConnector::from(Arc::new(config))
            .connect(name, BufReader::with_capacity(READ_BYTES, tcp))
            .await
    };
    let stream = Stream::from(timeout(TIMEOUT, opening).await??);
    let (_, (mut reader, mut writer)) = split(stream, tls)?;
    writer.send(request).await?;
    let limit = if matches!(request.pass, Pass::First | Pass::Last) {
        MEASURE_TIMEOUT
    } else {
        2 * NODE_TIMEOUT
    };
    let answer = timeout(limit, reader.next::<VolumeAnswer>()).await??;
    let tunnel = Session::new((reader, writer), NODE_TIMEOUT);
    Ok(answer.map(|offer| offer.map(|it| (it, tunnel))))
}

/// The name for ALPN.
fn protocol(format: Format) -> Vec<u8> {
    format!("netd-volume/{format}").into_bytes()
}

/// The peer, which has to be a node of this cluster, and both directions.
fn split(stream: Stream, tls: &Tls) -> Result<(Id, (FrameReader, FrameWriter)), Error> {
    let peer = peer(&stream).ok_or(Denied::Role)?.identity;
    if peer.cluster != tls.identity().cluster {
        return Err(Error::OtherCluster);
    }
    let agreed = stream.get_ref().1.alpn_protocol();
    let format = Format::spoken()
        .find(|it| Some(&*protocol(*it)) == agreed)
        .ok_or(Error::Version)?;
    let frames = frames::split(stream, format, Service::Tunnels.limit());
    Ok((peer.node, frames))
}

/// A node that has asked for a pass. The owner decides whether it may.
#[derive(Debug)]
pub struct VolumeClient {
    pub node: Id,
    pub request: VolumeRequest,
    frames: (FrameReader, FrameWriter),
}

impl VolumeClient {
    /// Reads the request of a new connection.
    ///
    /// # Errors
    /// When the client is no node of this cluster, or too slow.
    pub async fn accept(tcp: TcpStream, tls: &Tls) -> Result<Self, Error> {
        tcp.set_nodelay(true)?;
        let mut config = ServerConfig::clone(&tls.current().server);
        config.alpn_protocols = Format::spoken().map(protocol).collect();
        let accepting = TlsAcceptor::from(Arc::new(config)).accept(unbuffered(tcp));
        let stream = Stream::from(timeout(TIMEOUT, accepting).await??);
        let (node, mut frames) = split(stream, tls)?;
        let request = timeout(TIMEOUT, frames.0.next()).await??;
        Ok(Self {
            node,
            request,
            frames,
        })
    }

    /// Offers the volume, or refuses with a reason.
    ///
    /// # Errors
    /// When the connection is closed.
    pub async fn answer(
        mut self,
        answer: &Result<Option<VolumeOffer>, String>,
    ) -> Result<Tunnel, Error> {
        self.frames.1.send(answer).await?;
        Ok(Session::new(self.frames, NODE_TIMEOUT))
    }
}
