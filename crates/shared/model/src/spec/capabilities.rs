//! Linux capabilities of tasks.

use serde::{Deserialize, Serialize};

/// Names of capabilities by their numbers, as in `linux/capability.h`.
const NAMES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Stands for all of them.
const ALL: &str = "ALL";

/// The capability bounding set of a task. The value is the complement, a bit for each removed capability, since data of format 1
/// decodes as 0: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(u64);

/// Unknown capability.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no capability {0}: `man 7 capabilities` lists them")]
pub struct BadCapability(pub String);

impl Capabilities {
    /// No limit: services that release 0.1 has created.
    pub const UNLIMITED: Self = Self(0);
    /// Docker's default.
    pub const DEFAULT: Self = Self::having(0xa804_25fb);
    const KNOWN: Self = Self::having((1 << NAMES.len()) - 1);

    const fn having(bits: u64) -> Self {
        Self(!bits)
    }

    const fn bits(self) -> u64 {
        !self.0
    }

    /// The default with and without the named capabilities; names may begin with `CAP_`.
    ///
    /// # Errors
    /// When a name is unknown.
    pub fn read(add: &[String], drop: &[String]) -> Result<Self, BadCapability> {
        let drop = drop.iter().map(|name| bits(name));
        let drop = drop.collect::<Result<Vec<_>, _>>()?;
        let is_all = |bits: &u64| *bits == Self::KNOWN.bits();
        let mut set = if drop.iter().any(is_all) {
            0
        } else {
            Self::DEFAULT.bits()
        };
        for name in add {
            set |= bits(name)?;
        }
        let single = drop.into_iter().filter(|bits| !is_all(bits));
        Ok(Self::having(single.fold(set, |set, bits| set & !bits)))
    }

    /// The same, starting from this set if it is [`Self::UNLIMITED`].
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn changed(self, add: &[String], drop: &[String]) -> Result<Self, BadCapability> {
        let mut add = add.to_owned();
        let is_all = |name: &String| bits(name).is_ok_and(|it| it == Self::KNOWN.bits());
        if self == Self::UNLIMITED && !drop.iter().any(is_all) {
            add.push(ALL.to_owned());
        }
        Self::read(&add, drop)
    }

    /// The names for [`Self::read`], added and dropped; `None` for the default and without a limit.
    #[must_use]
    pub fn words(self) -> Option<(Vec<String>, Vec<String>)> {
        if [Self::DEFAULT, Self::UNLIMITED].contains(&self) {
            return None;
        }
        let names = |set: u64| {
            let has = move |(number, _): &(usize, &&str)| set >> number & 1 == 1;
            let names = NAMES.iter().enumerate().filter(has);
            names.map(|(_, name)| (*name).to_owned()).collect()
        };
        if self == Self::KNOWN {
            return Some((vec![ALL.to_owned()], Vec::new()));
        }
        Some((
            names(self.bits() & !Self::DEFAULT.bits()),
            names(Self::DEFAULT.bits() & !self.bits()),
        ))
    }

    /// The names of the capabilities in a set of bits, as far as they are known.
    pub fn names(bits: u64) -> impl Iterator<Item = &'static str> {
        let names = NAMES.into_iter().enumerate();
        names.filter_map(move |(number, name)| (bits >> number & 1 == 1).then_some(name))
    }

    /// The set as bits; `None` without a limit.
    #[must_use]
    pub fn limit(self) -> Option<u64> {
        (self != Self::UNLIMITED).then_some(self.bits())
    }
}

impl Default for Capabilities {
    fn default() -> Self {
        Self::UNLIMITED
    }
}

fn bits(name: &str) -> Result<u64, BadCapability> {
    let upper = name.to_ascii_uppercase();
    let known = upper.strip_prefix("CAP_").unwrap_or(&upper);
    if known == ALL {
        return Ok(Capabilities::KNOWN.bits());
    }
    let number = NAMES.iter().position(|it| *it == known);
    number
        .map(|it| 1 << it)
        .ok_or_else(|| BadCapability(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(add: &[&str], drop: &[&str]) -> Result<Capabilities, BadCapability> {
        let owned = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        Capabilities::read(&owned(add), &owned(drop))
    }

    #[test]
    fn the_default_is_dockers() {
        let mut all = [
            "CHOWN",
            "DAC_OVERRIDE",
            "FSETID",
            "FOWNER",
            "MKNOD",
            "NET_RAW",
            "SETGID",
            "SETUID",
            "SETFCAP",
            "SETPCAP",
            "NET_BIND_SERVICE",
            "SYS_CHROOT",
            "KILL",
            "AUDIT_WRITE",
        ]
        .map(|name| bits(name).unwrap());
        all.sort_unstable();
        assert_eq!(all.iter().sum::<u64>(), Capabilities::DEFAULT.bits());
    }

    #[test]
    fn words_read_back() {
        let sets = [
            (vec!["cap_net_admin", "SYS_PTRACE"], vec!["mknod"]),
            (vec!["all"], vec![]),
            (vec!["ALL"], vec!["SYS_ADMIN"]),
            (vec!["CHOWN"], vec!["ALL"]),
        ];
        for (add, drop) in sets {
            let set = read(&add, &drop).unwrap();
            let (more, less) = set.words().unwrap();
            assert_eq!(
                Capabilities::read(&more, &less),
                Ok(set),
                "{add:?} {drop:?}"
            );
        }
        assert_eq!(read(&[], &[]).unwrap().words(), None);
        let drop = ["MKNOD".to_owned()];
        let changed = Capabilities::UNLIMITED.changed(&[], &drop).unwrap();
        assert_eq!(Ok(changed), read(&["ALL"], &["MKNOD"]));
        assert_eq!(read(&["CHOWN"], &["ALL"]), Ok(Capabilities::having(1)));
        let error = read(&["FLY"], &[]).unwrap_err().to_string();
        assert_eq!(
            error,
            "there is no capability FLY: `man 7 capabilities` lists them"
        );
    }
}
