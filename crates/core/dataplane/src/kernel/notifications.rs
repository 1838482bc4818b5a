//! Netlink notifications (netlink(7)) filtered by their first bytes: a router changes thousands of
//! routes a second, and hardly any concern netd.

use std::io;

use rtnetlink::sys::protocols::{NETLINK_NETFILTER, NETLINK_ROUTE};
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, SocketAddr, TokioSocket};
use tokio::sync::mpsc;

use super::netlink::PROTOCOL;
use crate::names;

/// `RTNLGRP_LINK`, `RTNLGRP_TC`, `RTNLGRP_IPV4_IFADDR`, `RTNLGRP_IPV4_ROUTE`,
/// `RTNLGRP_IPV6_IFADDR`, `RTNLGRP_IPV6_ROUTE`, `RTNLGRP_IPV4_NETCONF`, `RTNLGRP_IPV6_NETCONF` of linux/rtnetlink.h.
const NETWORK: [u32; 8] = [1, 4, 5, 7, 9, 11, 24, 25];
/// `NFNLGRP_NFTABLES` of linux/netfilter/nfnetlink.h.
const NFTABLES: [u32; 1] = [7];

// From linux/rtnetlink.h.
const NEW_LINK: u16 = 16;
const DELETE_LINK: u16 = 17;
const DELETE_ADDRESS: u16 = 21;
const DELETE_ROUTE: u16 = 25;
const DELETE_QDISC: u16 = 37;
const DELETE_FILTER: u16 = 45;
const NEW_NETCONF: u16 = 80;

/// The value of the first attribute after `struct netconfmsg`, the interface, and `NETCONFA_IFINDEX_ALL` of linux/netconf.h.
const NETCONF_INTERFACE: std::ops::Range<usize> = 8..12;
const ALL_INTERFACES: [u8; 4] = (-1_i32).to_ne_bytes();

/// `struct ifinfomsg`, and the attribute with the interface name.
const LINK_HEADER: usize = 16;
const LINK_NAME: u16 = 3;
/// Offset of the protocol in `struct rtmsg`.
const ROUTE_PROTOCOL: usize = 5;
/// `struct nfgenmsg`; the first attribute of every message type is the table's name.
const TABLE_HEADER: usize = 4;
const TABLE_NAME: u16 = 1;
/// The low bytes of the types of messages that delete or destroy a table, or add, delete or destroy a chain (`enum nf_tables_msg_types`).
const CHAIN_CHANGES: [u16; 5] = [2, 26, 3, 5, 27];

/// Reports that a relevant object has changed.
#[derive(Debug)]
pub(crate) struct Notifications {
    changes: mpsc::Receiver<()>,
}

impl Notifications {
    /// Subscribes to removed or changed interfaces, addresses, routes and tc filters that may be
    /// netd's, and to the host's forwarding, in the namespace of the process. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// When the kernel rejects the subscription.
    pub(crate) fn network() -> io::Result<Self> {
        Self::open(NETLINK_ROUTE, &NETWORK, |kind, body| match kind {
            NEW_LINK | DELETE_LINK => {
                text(body, LINK_HEADER, LINK_NAME).is_some_and(|name| names::parse(name).is_some())
            }
            DELETE_ROUTE => matches!(
                body.get(ROUTE_PROTOCOL),
                Some(&(PROTOCOL | libc::RTPROT_KERNEL))
            ),
            DELETE_ADDRESS | DELETE_QDISC | DELETE_FILTER => true,
            NEW_NETCONF => body.get(NETCONF_INTERFACE) == Some(&ALL_INTERFACES),
            _ => false,
        })
    }

    /// Subscribes to changes of one nftables table and its contents.
    ///
    /// # Errors
    /// When the kernel rejects the subscription.
    pub(crate) fn table(table: String) -> io::Result<Self> {
        Self::open(NETLINK_NETFILTER, &NFTABLES, move |_, body| {
            text(body, TABLE_HEADER, TABLE_NAME) == Some(&table)
        })
    }

    /// Subscribes to the chains that other programs add to nftables or remove.
    ///
    /// # Errors
    /// When the kernel rejects the subscription.
    pub(crate) fn foreign_chains() -> io::Result<Self> {
        Self::open(NETLINK_NETFILTER, &NFTABLES, |kind, body| {
            let table = text(body, TABLE_HEADER, TABLE_NAME);
            CHAIN_CHANGES.contains(&(kind & 0xff)) && !table.is_some_and(names::is_own_table)
        })
    }

    fn open(
        protocol: isize,
        groups: &[u32],
        concerns: impl Fn(u16, &[u8]) -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let mut socket = TokioSocket::new(protocol)?;
        socket.socket_mut().bind(&SocketAddr::new(0, 0))?;
        for group in groups {
            socket.socket_mut().add_membership(*group)?;
        }
        // Capacity 1: only whether something changed matters, not how often.
        let (sender, changes) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let received = tokio::select! {
                    received = socket.recv_from_full() => received,
                    () = sender.closed() => break,
                };
                let is_news = match received {
                    Ok((datagram, _)) => {
                        messages(&datagram).any(|(kind, body)| concerns(kind, body))
                    }
                    // Notifications were lost; a relevant one may be among them.
                    Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => true,
                    Err(_) => break,
                };
                if is_news {
                    let _ = sender.try_send(());
                }
            }
        });
        Ok(Self { changes })
    }

    /// Waits for the next change; `None` if the socket has failed. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.changes.recv().await
    }
}

/// Splits a datagram into messages: type and payload.
fn messages(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (header, _) = rest.split_first_chunk::<16>()?;
        let [a, b, c, d, e, f, ..] = *header;
        let length = usize::try_from(u32::from_ne_bytes([a, b, c, d])).ok()?;
        let body = rest.get(header.len()..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((u16::from_ne_bytes([e, f]), body))
    })
}

/// The string value of an attribute after a header of `skipped` bytes.
fn text(body: &[u8], skipped: usize, wanted: u16) -> Option<&str> {
    let mut rest = body.get(skipped..)?;
    loop {
        let ([a, b, c, d], _) = rest.split_first_chunk::<4>()?;
        let length = usize::from(u16::from_ne_bytes([*a, *b]));
        let value = rest.get(4..length)?;
        if u16::from_ne_bytes([*c, *d]) == wanted {
            return std::str::from_utf8(value).ok()?.strip_suffix('\0');
        }
        rest = rest.get(length.next_multiple_of(4)..)?;
    }
}
