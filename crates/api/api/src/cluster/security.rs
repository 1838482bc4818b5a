//! `--security-opt`, for netctl and for Docker's clients.

use std::str::FromStr;

use super::Container;
use super::options::boolean;

/// One security option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityOption {
    /// Whether processes may not gain privileges.
    NoNewPrivileges(bool),
    /// Whether system calls are not filtered.
    Unfiltered(bool),
    /// The AppArmor profile.
    AppArmor(String),
    /// No SELinux label, as for every container here.
    NoLabel,
    /// A part of an SELinux label, such as `type:svirt_apache_t`. It has no effect, which the caller has to report.
    Label(String),
    /// A seccomp profile in Docker's JSON format.
    Seccomp(String),
    /// The kernel's files in `/proc` and `/sys` are neither hidden nor read-only.
    SystemPaths,
    /// The cgroup file system is read-only, as in every container without privileges.
    ReadOnlyCgroups,
}

impl FromStr for SecurityOption {
    type Err = &'static str;

    /// Compose files and older clients separate the value by a colon.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "expected no-new-privileges, seccomp=PROFILE, apparmor=PROFILE, systempaths=unconfined or label=disable";
        match text.split_once(['=', ':']).unwrap_or((text, "")) {
            ("no-new-privileges", "") => Ok(Self::NoNewPrivileges(true)),
            ("no-new-privileges", value) => {
                boolean(value).map(Self::NoNewPrivileges).ok_or(expected)
            }
            ("seccomp", "unconfined") => Ok(Self::Unfiltered(true)),
            ("seccomp", "builtin") => Ok(Self::Unfiltered(false)),
            ("seccomp", profile) => {
                let read = serde_json::from_str::<serde_json::Map<_, _>>(profile);
                let read = read.map_err(|_| "the seccomp profile is not a JSON object");
                read.map(|_| Self::Seccomp(profile.to_owned()))
            }
            ("apparmor", profile) if text != "apparmor" => Ok(Self::AppArmor(profile.to_owned())),
            ("label", "disable") | ("disable", "") => Ok(Self::NoLabel),
            ("label", part) if !part.is_empty() => Ok(Self::Label(part.to_owned())),
            ("systempaths", "unconfined") => Ok(Self::SystemPaths),
            ("writable-cgroups", value) if boolean(value) == Some(false) => {
                Ok(Self::ReadOnlyCgroups)
            }
            _ => Err(expected),
        }
    }
}

impl SecurityOption {
    /// Sets it; of two that contradict each other the later one holds.
    pub fn apply(self, container: &mut Container) {
        match self {
            Self::NoNewPrivileges(is_set) => container.no_new_privileges = is_set,
            Self::Unfiltered(is_set) => {
                (container.unfiltered, container.seccomp) = (is_set, String::new());
            }
            Self::Seccomp(profile) => (container.unfiltered, container.seccomp) = (false, profile),
            Self::SystemPaths => {
                container.masked_paths = Some(Vec::new());
                container.read_only_paths = Some(Vec::new());
            }
            Self::AppArmor(profile) => container.apparmor = profile,
            Self::NoLabel | Self::Label(_) | Self::ReadOnlyCgroups => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_follows_an_equals_sign_or_a_colon() {
        for (text, expected) in [
            ("no-new-privileges", SecurityOption::NoNewPrivileges(true)),
            (
                "no-new-privileges:true",
                SecurityOption::NoNewPrivileges(true),
            ),
            (
                "no-new-privileges=false",
                SecurityOption::NoNewPrivileges(false),
            ),
            ("apparmor:a:b", SecurityOption::AppArmor("a:b".to_owned())),
            ("label=user:a", SecurityOption::Label("user:a".to_owned())),
            ("seccomp:{}", SecurityOption::Seccomp("{}".to_owned())),
            ("systempaths=unconfined", SecurityOption::SystemPaths),
        ] {
            assert_eq!(text.parse(), Ok(expected));
        }
        for text in ["apparmor", "seccomp=a.json", "label", "writable-cgroups"] {
            assert!(text.parse::<SecurityOption>().is_err(), "{text}");
        }
    }
}
