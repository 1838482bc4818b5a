//! WireGuard of the kernel, configured by generic netlink (include/uapi/linux/wireguard.h).

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::{Duration, SystemTime};

use netlink_packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkMessage, NetlinkPayload,
    NetlinkSerializable,
};
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_generic::{GenlFamily, GenlMessage};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute,
    WireguardCmd, WireguardMessage, WireguardPeer, WireguardPeerAttribute, WireguardPeerFlags,
};
use netlink_sys::protocols::NETLINK_GENERIC;
use netlink_sys::{Socket, SocketAddr as NetlinkAddress};

use crate::key::PublicKey;
use crate::message::{Failures, Peer, PeerStatus, Settings, Status};
use crate::peer::KEEPALIVE;

/// Seconds after which the keys of a handshake are no longer used (WireGuard, §6.1).
const REJECT_AFTER: u64 = 180;
const FAMILY: &str = "wireguard";
/// Peers of one message, which has at most 64 KiB.
const PEERS: usize = 100;

/// Configures a device of the kernel. Sessions with peers whose keys stay go on. Peers that are as `before` keep the
/// address from which they were heard last.
///
/// # Errors
/// When the kernel refuses.
pub fn configure_kernel(device: &str, settings: &Settings, before: &[Peer]) -> io::Result<Status> {
    let netlink = Netlink::open()?;
    let present = netlink.device(device)?;
    let mut own = vec![WireguardAttribute::IfName(device.to_owned())];
    if present.key != Some(settings.key.public()) {
        own.push(WireguardAttribute::PrivateKey(settings.key.bytes()));
    }
    if present.port != settings.port {
        own.push(WireguardAttribute::ListenPort(settings.port));
    }
    if own.len() > 1 {
        netlink.change(own)?;
    }
    let wanted: BTreeMap<PublicKey, &Peer> = settings.peers.iter().map(|it| (it.key, it)).collect();
    let gone = present.peers.keys().filter(|it| !wanted.contains_key(*it));
    let gone = gone.map(|key| {
        let flags = WireguardPeerFlags::RemoveMe;
        WireguardPeer(vec![public(*key), WireguardPeerAttribute::Flags(flags)])
    });
    let is_new = |it: &&&Peer| {
        let known = present.peers.get(&it.key);
        known.is_none_or(|known| {
            known.address != it.address || known.endpoint != it.endpoint && !before.contains(it)
        })
    };
    let new = wanted.values().filter(is_new).map(|it| describe(it));
    let changes: Vec<WireguardPeer> = gone.chain(new).collect();
    for peers in changes.chunks(PEERS) {
        netlink.change(vec![
            WireguardAttribute::IfName(device.to_owned()),
            WireguardAttribute::Peers(peers.to_vec()),
        ])?;
    }
    kernel_status(device)
}

/// Whether the kernel has WireGuard, whose module it loads for this.
#[must_use]
pub fn is_in_kernel() -> bool {
    Netlink::open().is_ok()
}

/// Status of a device of the kernel.
///
/// # Errors
/// When it does not exist.
pub fn kernel_status(device: &str) -> io::Result<Status> {
    let present = Netlink::open()?.device(device)?;
    Ok(Status {
        implementation: "kernel".to_owned(),
        version: String::new(),
        peers: present.peers.into_values().collect(),
        failures: Failures {
            refused: dropped(device).unwrap_or_default(),
            ..Failures::default()
        },
        ..Status::default()
    })
}

/// Errors and drops of the device in both directions: the kernel counts neither by peer nor by reason.
fn dropped(device: &str) -> Option<u64> {
    const COLUMNS: [usize; 4] = [2, 3, 10, 11];
    let all = std::fs::read_to_string("/proc/self/net/dev").ok()?;
    let line = all
        .lines()
        .find_map(|it| it.trim_start().strip_prefix(device)?.strip_prefix(':'))?;
    COLUMNS
        .iter()
        .map(|at| line.split_whitespace().nth(*at)?.parse::<u64>().ok())
        .sum()
}

fn public(key: PublicKey) -> WireguardPeerAttribute {
    WireguardPeerAttribute::PublicKey(key.point().to_bytes())
}

fn describe(peer: &Peer) -> WireguardPeer {
    let address = WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(WireguardAddressFamily::Ipv6),
        WireguardAllowedIpAttr::IpAddr(peer.address.into()),
        WireguardAllowedIpAttr::Cidr(128),
    ]);
    WireguardPeer(vec![
        public(peer.key),
        WireguardPeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps),
        WireguardPeerAttribute::Endpoint(peer.endpoint),
        WireguardPeerAttribute::PersistentKeepalive(KEEPALIVE),
        WireguardPeerAttribute::AllowedIps(vec![address]),
    ])
}

/// A device as the kernel describes it.
#[derive(Default)]
struct Device {
    key: Option<PublicKey>,
    port: u16,
    peers: BTreeMap<PublicKey, PeerStatus>,
}

struct Netlink {
    socket: Socket,
    family: u16,
}

impl Netlink {
    fn open() -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_GENERIC)?;
        socket.bind_auto()?;
        socket.connect(&NetlinkAddress::new(0, 0))?;
        let mut netlink = Self { socket, family: 0 };
        let question = GenlCtrl {
            cmd: GenlCtrlCmd::GetFamily,
            nlas: vec![GenlCtrlAttrs::FamilyName(FAMILY.to_owned())],
        };
        let answers: Vec<GenlCtrl> = netlink.ask(question, NLM_F_ACK)?;
        let attributes = answers.into_iter().flat_map(|it| it.nlas);
        let mut identifiers = attributes.filter_map(|it| {
            if let GenlCtrlAttrs::FamilyId(id) = it {
                Some(id)
            } else {
                None
            }
        });
        netlink.family = identifiers.next().ok_or(io::ErrorKind::Unsupported)?;
        Ok(netlink)
    }

    fn change(&self, attributes: Vec<WireguardAttribute>) -> io::Result<()> {
        let cmd = WireguardCmd::SetDevice;
        let message = WireguardMessage { cmd, attributes };
        self.ask::<_, WireguardMessage>(message, NLM_F_ACK)
            .map(drop)
    }

    fn device(&self, name: &str) -> io::Result<Device> {
        let question = WireguardMessage {
            cmd: WireguardCmd::GetDevice,
            attributes: vec![WireguardAttribute::IfName(name.to_owned())],
        };
        let mut device = Device::default();
        for answer in self.ask::<_, WireguardMessage>(question, NLM_F_DUMP)? {
            for attribute in answer.attributes {
                #[expect(clippy::wildcard_enum_match_arm, reason = "attributes of no use here")]
                match attribute {
                    WireguardAttribute::PublicKey(key) => device.key = Some(PublicKey::new(key)),
                    WireguardAttribute::ListenPort(port) => device.port = port,
                    WireguardAttribute::Peers(peers) => {
                        device.peers.extend(peers.iter().filter_map(read_peer));
                    }
                    _ => {}
                }
            }
        }
        Ok(device)
    }

    /// Sends a request and collects all answers.
    fn ask<Q, A>(&self, question: Q, flags: u16) -> io::Result<Vec<A>>
    where
        Q: GenlFamily + Clone + std::fmt::Debug,
        GenlMessage<Q>: NetlinkSerializable,
        GenlMessage<A>: NetlinkDeserializable,
    {
        let mut message = GenlMessage::from_payload(question);
        if self.family != 0 {
            message.set_resolved_family_id(self.family);
        }
        let mut request = NetlinkMessage::from(message);
        request.header.flags = NLM_F_REQUEST | flags;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        self.socket.send(&bytes, 0)?;
        let mut all = Vec::new();
        loop {
            let (received, _) = self.socket.recv_from_full()?;
            let mut rest = &received[..];
            while !rest.is_empty() {
                let answer = NetlinkMessage::<GenlMessage<A>>::deserialize(rest);
                let answer = answer.map_err(io::Error::other)?;
                let length = answer.header.length as usize;
                #[expect(clippy::wildcard_enum_match_arm, reason = "notifications")]
                match answer.payload {
                    NetlinkPayload::InnerMessage(message) => all.push(message.payload),
                    NetlinkPayload::Done(_) => return Ok(all),
                    NetlinkPayload::Error(error) => {
                        return match error.code {
                            None => Ok(all),
                            Some(_) => Err(error.to_io()),
                        };
                    }
                    _ => {}
                }
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

fn read_peer(peer: &WireguardPeer) -> Option<(PublicKey, PeerStatus)> {
    let mut key = None;
    let mut status = PeerStatus {
        address: Ipv6Addr::UNSPECIFIED,
        endpoint: SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
        handshake: None,
        received: 0,
        sent: 0,
        unsent: 0,
    };
    for attribute in &peer.0 {
        #[expect(clippy::wildcard_enum_match_arm, reason = "attributes of no use here")]
        match attribute {
            WireguardPeerAttribute::PublicKey(bytes) => key = Some(PublicKey::new(*bytes)),
            WireguardPeerAttribute::Endpoint(endpoint) => status.endpoint = *endpoint,
            WireguardPeerAttribute::RxBytes(count) => status.received = *count,
            WireguardPeerAttribute::TxBytes(count) => status.sent = *count,
            WireguardPeerAttribute::LastHandshake(time) if time.seconds > 0 => {
                let seconds = u64::try_from(time.seconds).unwrap_or(0);
                let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
                let age = time.elapsed().map_or(0, |age| age.as_secs());
                status.handshake = (age < REJECT_AFTER).then_some(age);
            }
            WireguardPeerAttribute::AllowedIps(all) => {
                let mut attributes = all.iter().flat_map(|it| &it.0);
                let address = attributes.find_map(|it| {
                    if let WireguardAllowedIpAttr::IpAddr(IpAddr::V6(v6)) = it {
                        Some(*v6)
                    } else {
                        None
                    }
                });
                status.address = address.unwrap_or(status.address);
            }
            _ => {}
        }
    }
    Some((key?, status))
}
