//! The databases of an operator, and the commands that are drawn for them.

use gossip::Rng;

use super::Start;

/// Number of a site's nodes.
pub const NODES: usize = 3;

/// The place of a database's files. Its image declares their directory as a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Named,
    PerSlot,
    /// No mount.
    Unnamed,
    /// A named volume above that directory.
    Covered,
    /// A directory of each node, by the volume's options.
    LocalDevice,
    /// The same directory on all nodes.
    SharedDevice,
}

impl Kind {
    pub(super) const ALL: [Self; 6] = [
        Self::Named,
        Self::PerSlot,
        Self::Unnamed,
        Self::Covered,
        Self::LocalDevice,
        Self::SharedDevice,
    ];
}

/// A stack with one service, as the operator wants it.
#[derive(Clone, Debug)]
pub struct Database {
    pub kind: Kind,
    pub replicas: u64,
    /// The value of a variable of its tasks.
    pub release: u32,
    pub(super) stack: u32,
    pub(super) name: u32,
    pub(super) exists: bool,
    /// Whether a service outside the stack has the same volume.
    pub(super) has_rival: bool,
}

impl Database {
    pub(super) fn new(kind: Kind, stack: u32) -> Self {
        Self {
            kind,
            replicas: if kind == Kind::PerSlot { 3 } else { 1 },
            release: 1,
            stack,
            name: 0,
            exists: false,
            has_rival: false,
        }
    }

    /// The name of its stack.
    #[must_use]
    pub fn stack(&self) -> String {
        format!("{:?}{}", self.kind, self.stack).to_lowercase()
    }

    /// The name of its service in the stack's file.
    #[must_use]
    pub fn key(&self) -> String {
        format!("db{}", self.name)
    }

    /// The name of its service.
    #[must_use]
    pub fn service(&self) -> String {
        format!("{}_{}", self.stack(), self.key())
    }

    /// The name of the service of [`Step::Rival`].
    #[must_use]
    pub fn rival(&self) -> String {
        format!("{}_rival", self.stack())
    }

    /// The name of its volume in a slot, or as a template; `None` if it names none.
    #[must_use]
    pub fn volume(&self, slot: &str) -> Option<String> {
        let slot = if self.kind == Kind::PerSlot { slot } else { "" };
        (self.kind != Kind::Unnamed).then(|| format!("{}_data{slot}", self.stack()))
    }

    /// The number of a slot's set of rows.
    #[must_use]
    pub fn shard(&self, slot: u64) -> u64 {
        if self.kind == Kind::PerSlot { slot } else { 0 }
    }

    pub(super) fn has(&self, start: &Start) -> bool {
        start.service.split('_').next() == Some(&self.stack())
    }

    /// Whether these are exactly its tasks.
    pub(super) fn is_run_by(&self, tasks: &[Start]) -> bool {
        let count = |service: String| {
            let own = tasks
                .iter()
                .filter(|it| it.service == service && it.release == self.release);
            own.count() as u64
        };
        let (own, rivals) = (
            self.replicas * u64::from(self.exists),
            u64::from(self.has_rival),
        );
        [
            count(self.service()),
            count(self.rival()),
            tasks.len() as u64,
        ] == [own, rivals, own + rivals]
    }
}

/// A command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    Netctl,
    Docker,
}

/// A command for a database. Those for a volume mean that of the first slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Deploy(Client),
    Update(Client),
    Rollback,
    Scale(u64),
    /// A deploy in which the service has another name.
    Rename {
        client: Client,
        prunes: bool,
    },
    /// Creates another service with the same volume.
    Rival(Client),
    RemoveRival,
    Remove,
    /// On all nodes that have a copy.
    RemoveVolume,
    Move(usize),
    /// A standalone container on a node reads the volume.
    Read(usize),
    Export(usize),
    /// Restores an archive that was made just before.
    Import,
    /// The same with a backup.
    Restore,
    KillTask,
}

impl Step {
    pub(super) fn draw(chance: &mut Rng, database: &Database) -> Self {
        let is_running = database.exists && database.replicas > 0;
        let (is_named, node) = (database.kind != Kind::Unnamed, chance.below(NODES));
        let client = [Client::Netctl, Client::Docker][chance.below(2)];
        // Docker's client does not say that a file has lost a service.
        let prunes = client == Client::Docker || chance.once_in(2);
        let steps = [
            (Self::Deploy(client), true),
            (Self::Deploy(client), !database.exists),
            (Self::Update(client), database.exists),
            (Self::Rollback, database.exists),
            (Self::Scale(0), is_running),
            (Self::Scale(1), database.exists && database.replicas != 1),
            (Self::Scale(2 + chance.below(2) as u64), database.exists),
            (Self::Rename { client, prunes }, database.exists),
            (Self::Rival(client), is_running && is_named),
            (Self::Remove, database.exists),
            (Self::RemoveVolume, !is_running),
            (Self::Move(node), database.exists),
            (Self::Read(node), is_named),
            (Self::Export(node), database.exists),
            (Self::Import, is_running),
            (Self::Restore, is_running),
            (Self::KillTask, is_running),
        ];
        let steps: Vec<_> = steps.into_iter().filter(|(_, fits)| *fits).collect();
        steps[chance.below(steps.len())].0
    }

    /// Whether a rule refuses it while the database has data.
    pub(super) fn is_judged(self, kind: Kind) -> bool {
        let is_owned = !matches!(kind, Kind::Unnamed | Kind::SharedDevice);
        matches!(self, Self::Scale(2..)) && is_owned && kind != Kind::PerSlot
            || matches!(self, Self::Rival(_)) && is_owned
            || matches!(self, Self::Rename { prunes: false, .. }) && kind != Kind::Unnamed
    }

    pub(super) const fn may_be_refused(self) -> bool {
        matches!(
            self,
            Self::RemoveVolume
                | Self::Move(_)
                | Self::Read(_)
                | Self::Export(_)
                | Self::Import
                | Self::Restore
        )
    }
}

/// A way to remove unused volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prune {
    All(Client),
    /// Docker's default.
    Anonymous,
    /// `volume rm` for those that are listed as dangling.
    Dangling,
}

/// A command for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStep {
    /// On all nodes.
    Prune(Prune),
    /// With netctl, which waits.
    Drain,
    Activate,
    /// A worker leaves, and joins again.
    Rejoin,
    /// All nodes leave; the manager restores its backup, and the others join.
    Restore,
    /// Kills netd, and starts it.
    Restart,
}

impl NodeStep {
    pub(super) fn draw(chance: &mut Rng) -> (usize, Self) {
        let steps = [
            Self::Prune(Prune::All(Client::Netctl)),
            Self::Prune(Prune::All(Client::Docker)),
            Self::Prune(Prune::Anonymous),
            Self::Prune(Prune::Dangling),
            Self::Drain,
            Self::Drain,
            Self::Rejoin,
            Self::Restore,
            Self::Restart,
        ];
        let step = steps[chance.below(steps.len())];
        let first = usize::from(step == Self::Rejoin);
        (first + chance.below(NODES - first), step)
    }
}
