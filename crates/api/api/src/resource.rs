//! Kinds of objects that share their operations.

/// A kind of object that [`crate::NodeApi::remove`] removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// A node that is down.
    Node,
    /// A service.
    Service,
    /// A network.
    Network,
    /// The address of a node on a network.
    Attachment,
    /// A secret or a config.
    Data(DataKind),
}

/// A kind of [`crate::cluster::Data`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataKind {
    /// Its contents are never shown.
    Secret,
    /// Its contents are shown.
    Config,
}

impl Resource {
    /// All kinds.
    pub const ALL: [Self; 6] = [
        Self::Node,
        Self::Service,
        Self::Network,
        Self::Attachment,
        Self::Data(DataKind::Secret),
        Self::Data(DataKind::Config),
    ];

    /// Its segment of a route.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "nodes",
            Self::Service => "services",
            Self::Network => "networks",
            Self::Attachment => "attachments",
            Self::Data(kind) => kind.as_str(),
        }
    }
}

impl DataKind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::Secret, Self::Config];

    /// Its segment of a route.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::Config => "configs",
        }
    }
}
