//! The names in the traffic map that belong to no service.

/// The client of all connections to published ports.
pub const OUTSIDE: &str = "(outside)";
/// Both sides of the connections that have found no room, or whose task was gone before it had a name.
pub const OTHER: &str = "(other)";
