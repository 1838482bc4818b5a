//! Notifications of changed interfaces, addresses and routes.

use futures_util::StreamExt;
use rtnetlink::MulticastGroup;
use rtnetlink::sys::AsyncSocketExt;
use tokio::sync::mpsc;

use super::{NetlinkError, policies};

const LINKS: [MulticastGroup; 3] = [
    MulticastGroup::Link,
    MulticastGroup::Ipv4Ifaddr,
    MulticastGroup::Ipv6Ifaddr,
];
const ROUTES: [MulticastGroup; 4] = [
    MulticastGroup::Ipv4Route,
    MulticastGroup::Ipv6Route,
    MulticastGroup::Ipv4Rule,
    MulticastGroup::Ipv6Rule,
];

/// Reports that something has changed.
#[derive(Debug)]
pub(crate) struct Watch {
    changes: mpsc::Receiver<()>,
}

impl Watch {
    /// Subscribes to changes of interfaces and addresses, in the namespace of the process. Must be
    /// called inside a tokio runtime.
    pub(crate) fn links() -> Result<Self, NetlinkError> {
        Self::open(&LINKS)
    }

    /// As [`Self::links`], for routes.
    pub(crate) fn routes() -> Result<Self, NetlinkError> {
        Self::open(&ROUTES)
    }

    /// As [`Self::links`], for all of them.
    pub(crate) fn all() -> Result<Self, NetlinkError> {
        Self::open(&[LINKS.as_slice(), &ROUTES].concat())
    }

    /// As [`Self::links`], for IPsec policies; never reports a change on a kernel without IPsec.
    pub(crate) fn policies() -> Self {
        let socket = policies::subscribe();
        let (sender, changes) = mpsc::channel(1);
        tokio::spawn(async move {
            if let Ok(socket) = socket {
                loop {
                    tokio::select! {
                        message = socket.recv_from_full() => {
                            let _ = sender.try_send(());
                            if message.is_err() {
                                break;
                            }
                        }
                        () = sender.closed() => break,
                    }
                }
            }
            sender.closed().await;
        });
        Self { changes }
    }

    fn open(groups: &[MulticastGroup]) -> Result<Self, NetlinkError> {
        let (connection, _, mut messages) =
            rtnetlink::new_multicast_connection(groups).map_err(NetlinkError::subscription)?;
        // Capacity 1: only whether something changed matters, not how often.
        let (sender, changes) = mpsc::channel(1);
        let driver = tokio::spawn(connection);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    message = messages.next() => match message {
                        Some(_) => drop(sender.try_send(())),
                        None => break,
                    },
                    () = sender.closed() => break,
                }
            }
            driver.abort();
        });
        Ok(Self { changes })
    }

    /// Whether something has changed since the last call; also true if the subscription has failed.
    pub(crate) fn has_changed(&mut self) -> bool {
        !matches!(
            self.changes.try_recv(),
            Err(mpsc::error::TryRecvError::Empty)
        )
    }

    /// Waits for the next change; `None` if the netlink socket has failed.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.changes.recv().await
    }
}
