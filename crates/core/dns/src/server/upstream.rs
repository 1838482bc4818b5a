//! Questions that the node's own resolvers answer: passed on as they came, from the node's namespace.
//!
//! Each query uses its own socket, so that its port is as hard to guess as its ID. Duplicates of an in-flight query
//! wait for the same answer, which also ends a forwarding loop after one round.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::{Channel, relay, search};
use rustix::rand::{GetRandomFlags, getrandom};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::counts::{Counters, Loss};
use super::kept::{CachedAnswer, Kept};
use super::resolvers::{Resolvers, Source};
use super::streams;

/// How often a question is asked, each time of the next resolver.
const TRIES: usize = 3;
/// How long an answer is waited for each time. All tries together take less than the 5 seconds after
/// which tasks' own resolvers ask again.
const QUERY_TIMEOUT: Duration = Duration::from_millis(1500);

/// The way to the node's resolvers.
#[derive(Debug)]
pub(super) struct Upstream {
    source: RefCell<Source>,
    kept: RefCell<Kept>,
    /// Which resolver has answered last: the first to be asked.
    best: Cell<usize>,
    /// Whether none has answered the last question: then each is asked once, until one does.
    is_silent: Cell<bool>,
    /// Room for a datagram of any length.
    room: RefCell<Vec<u8>>,
    counters: Arc<Counters>,
}

impl Upstream {
    pub(super) fn new(source: Source, counters: Arc<Counters>) -> Self {
        Self {
            source: RefCell::new(source),
            kept: RefCell::default(),
            best: Cell::new(0),
            is_silent: Cell::new(false),
            room: RefCell::new(vec![0; usize::from(u16::MAX)]),
            counters,
        }
    }

    /// Returns the answer to a query, or an error response if there is none.
    pub(super) async fn answer(&self, query: &[u8], channel: Channel) -> Vec<u8> {
        let resolvers = self.source.borrow_mut().at(Instant::now());
        let reply = self.look_up(&resolvers, query, channel).await;
        let is_denied = reply.as_deref().is_some_and(relay::is_denied);
        for domain in resolvers.search.iter().filter(|_| is_denied) {
            let Some(whole) = search::within(query, domain) else {
                break;
            };
            let found = self.look_up(&resolvers, &whole, channel).await;
            let found = found.and_then(|reply| search::found(query, &reply, channel));
            if let Some(found) = found {
                return found;
            }
        }
        reply.unwrap_or_else(|| relay::failure(query))
    }

    /// Asks, unless it is known or about to be.
    async fn look_up(
        &self,
        resolvers: &Resolvers,
        query: &[u8],
        channel: Channel,
    ) -> Option<Vec<u8>> {
        let ask = async || {
            let bytes = self.ask(&resolvers.servers, query, channel).await?;
            let (at, life) = (Instant::now(), relay::life(&bytes));
            Some(CachedAnswer { bytes, at, life })
        };
        let told = match relay::key(query, channel) {
            Some(key) => {
                let asked = self.kept.borrow_mut().find(key.clone(), Instant::now());
                let told = asked.get_or_init(ask).await.clone();
                if told.as_ref().is_none_or(|told| told.life.is_zero()) {
                    self.kept.borrow_mut().forget(&key, &asked);
                }
                told
            }
            None => ask().await,
        };
        let mut told = told?;
        relay::age(&mut told.bytes, told.at.elapsed());
        relay::address(&mut told.bytes, query);
        Some(told.bytes)
    }

    /// The first good answer, or the last one of those that have none.
    async fn ask(&self, servers: &[SocketAddr], query: &[u8], channel: Channel) -> Option<Vec<u8>> {
        if servers.is_empty() {
            self.counters.loss(Loss::NoResolver);
            return None;
        }
        let (mut last, first) = (None, self.best.get());
        let tries = if self.is_silent.get() {
            TRIES.min(servers.len())
        } else {
            TRIES
        };
        for number in 0..tries {
            let server = (first + number) % servers.len();
            let exchange = self.exchange(servers[server], query, channel);
            let Ok(Ok(reply)) = timeout(QUERY_TIMEOUT, exchange).await else {
                continue;
            };
            self.is_silent.set(false);
            if relay::is_answered(&reply) {
                self.best.set(server);
                return Some(reply);
            }
            last = Some(reply);
            // A resolver that has failed on this name will fail again.
            if number + 1 >= servers.len() {
                break;
            }
        }
        if last.is_none() {
            self.is_silent.set(true);
            // The name may be at fault, so keep the resolver order unless some were not tried.
            if servers.len() > tries {
                self.best.set((first + tries) % servers.len());
            }
            self.counters.loss(Loss::Unheard);
        }
        last
    }

    async fn exchange(
        &self,
        server: SocketAddr,
        query: &[u8],
        channel: Channel,
    ) -> io::Result<Vec<u8>> {
        let mut number = [0; 2];
        getrandom(&mut number, GetRandomFlags::empty())?;
        let query = relay::renumbered(query, u16::from_be_bytes(number));
        if channel == Channel::Stream {
            let mut stream = TcpStream::connect(server).await?;
            streams::write(&mut stream, &query).await?;
            let reply = streams::read(&mut stream).await?;
            let is_it = relay::answers(&query, &reply);
            return is_it
                .then_some(reply)
                .ok_or_else(|| io::ErrorKind::InvalidData.into());
        }
        let any: IpAddr = match server {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(server).await?;
        socket.send(&query).await?;
        loop {
            socket.readable().await?;
            let mut room = self.room.borrow_mut();
            match socket.try_recv(&mut room) {
                Ok(length) if relay::answers(&query, &room[..length]) => {
                    return Ok(room[..length].to_vec());
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::question;
    use tokio::task::{LocalSet, spawn_local};

    /// A resolver that answers every name but those that begin with `slow`.
    async fn resolver() -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        spawn_local(async move {
            let mut room = [0; 512];
            loop {
                let (length, asker) = socket.recv_from(&mut room).await.unwrap();
                if !room[..length].windows(4).any(|it| it == b"slow") {
                    room[2] |= 0x80;
                    socket.send_to(&room[..length], asker).await.unwrap();
                }
            }
        });
        address
    }

    fn upstream(servers: &[SocketAddr]) -> Upstream {
        let source = Source::new("/nonexistent".into(), servers);
        Upstream::new(source, Arc::default())
    }

    /// Whether a name is answered, and after how long.
    async fn ask(upstream: &Upstream, name: &str) -> (bool, Duration) {
        let query = question::query(name, "A").unwrap();
        let start = tokio::time::Instant::now();
        let reply = upstream.answer(&query, Channel::Datagram).await;
        (relay::is_answered(&reply), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_that_nobody_answers_is_in_no_other_names_way() {
        let test = async {
            let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let servers = [resolver().await, silent.local_addr().unwrap()];
            let upstream = upstream(&servers);
            for _ in 0..2 {
                assert!(!ask(&upstream, "slow.example").await.0);
                let (is_answered, time) = ask(&upstream, "quick.example").await;
                assert!(is_answered && time < QUERY_TIMEOUT, "after {time:?}");
            }
        };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn every_resolver_is_asked_in_the_end() {
        let test = async {
            let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let mut servers = vec![silent.local_addr().unwrap(); TRIES];
            servers.push(resolver().await);
            let upstream = upstream(&servers);
            assert!(!ask(&upstream, "quick.example").await.0);
            assert!(ask(&upstream, "quick.example").await.0);
        };
        LocalSet::new().run_until(test).await;
    }
}
