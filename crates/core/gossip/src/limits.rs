//! Limits of tables and messages. A message that exceeds one is refused as a whole.

/// Bytes of a record's body.
pub const BODY: usize = 64 * 1024;

/// Bytes of a record's key.
pub const KEY: usize = 255;

/// Records of one table, removed ones that are still remembered included.
pub const RECORDS: usize = 65_536;

/// Tables, which is owners.
pub const TABLES: usize = 8_192;

/// Bytes of a message that travels as a datagram: a packet of 1,280 bytes, less the
/// headers of IP, UDP and memberlist, and the encryption's.
pub const DATAGRAM: usize = 1_150;

/// Bytes of any message.
pub const MESSAGE: usize = 1024 * 1024;

/// Bytes of records in one message; a single record may exceed them.
pub(crate) const PIECE: usize = 64 * 1024;

/// How far a version may be ahead of the last known one of its table: seven weeks at a thousand changes a second.
/// Otherwise a peer could use up all numbers.
pub(crate) const JUMP: u64 = 1 << 32;

/// Maximum number of runs of versions beyond a gap that a node stores for one table. More would only serve to fill its
/// memory; they are requested again once the gaps are closed.
pub(crate) const RUNS: usize = 64;
