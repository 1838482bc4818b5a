//! Answers to DNS queries of tasks, from the topology of the load balancer.
//!
//! An [`Index`] follows the topology. An [`Asker`] is one task's view of it: the names of its networks. A
//! query comes in as bytes and leaves as a [`Verdict`]; the caller owns the sockets, and sends, forwards and counts.
//! Nothing here blocks, and the caller provides random numbers.
//!
//! ```text
//! query ─► quick (a name with at most one address) ─► reply
//!            └─► answer (everything else, by hickory-proto) ─► reply │ forward │ drop
//! ```
//!
//! The feature `server` adds the sockets and their thread: see [`server`].
#![forbid(unsafe_code)]

mod answer;
mod asker;
mod index;
mod key;
mod ports;
pub mod question;
mod quick;
pub mod relay;
mod saved;
pub mod search;
#[cfg(feature = "server")]
pub mod server;
mod zone;

#[cfg(test)]
mod tests;

pub use asker::Asker;
pub use index::{Index, TaskPolicies};
pub use saved::{BadNames, Saved};

/// TTL of answers in seconds. With 0 resolvers do not cache them: a drain would have to wait for caches, and the next
/// query takes microseconds.
pub const TTL: u32 = 0;

/// Size of a datagram that every client accepts, in bytes (RFC 1035, section 4.2.1).
pub const SMALLEST_DATAGRAM: u16 = 512;

/// Maximum size of datagrams in both directions, in bytes. Loopback would carry more; larger messages use TCP.
pub const LARGEST_DATAGRAM: u16 = 4096;

/// Channel of a query, which limits the length of its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// A datagram: an answer that is too long is truncated, and says so.
    Datagram,
    /// By TCP.
    Stream,
}

/// Decision about a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send this answer.
    Answer(Vec<u8>),
    /// Send this answer, which reports an error of the query.
    Refusal(Vec<u8>, Fault),
    /// Forward the query: the name is not one of ours.
    Forward,
    /// Drop the query without a reply.
    Drop(Fault),
}

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident $text:literal)*) => {
        /// The reason why a query gets no regular answer.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault {
            $($(#[$doc])* $name,)*
        }

        impl Fault {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Label for listings and metrics: `malformed`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

faults! {
    /// Shorter than a header: dropped.
    Short "short"
    /// A response without a query: dropped, or else two servers could send each other responses for ever.
    NotAQuery "not-a-query"
    /// Malformed: FORMERR.
    Malformed "malformed"
    /// No question, or several: FORMERR.
    Questions "questions"
    /// Not a standard query: NOTIMP.
    Operation "operation"
    /// An unknown version of EDNS: BADVERS.
    Version "version"
    /// Another class than IN: REFUSED.
    Class "class"
    /// A zone transfer, or a type that is only valid in messages: REFUSED.
    Type "type"
    /// An unknown name, requested by a task whose networks have no gateway: SERVFAIL.
    Isolated "isolated"
}
