//! `--security-opt`, for netctl and for Docker's clients.

use std::str::FromStr;

use super::Container;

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
}

impl FromStr for SecurityOption {
    type Err = &'static str;

    /// Compose files and older clients separate the value by a colon.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(['=', ':']).unwrap_or((text, "")) {
            ("no-new-privileges", "" | "true") => Ok(Self::NoNewPrivileges(true)),
            ("no-new-privileges", "false") => Ok(Self::NoNewPrivileges(false)),
            ("seccomp", "unconfined") => Ok(Self::Unfiltered(true)),
            ("seccomp", "builtin") => Ok(Self::Unfiltered(false)),
            ("apparmor", profile) if text != "apparmor" => Ok(Self::AppArmor(profile.to_owned())),
            ("label", "disable") => Ok(Self::NoLabel),
            _ => Err("expected no-new-privileges, seccomp=unconfined or apparmor=PROFILE"),
        }
    }
}

impl SecurityOption {
    /// Sets it; of two that contradict each other the later one holds.
    pub fn apply(self, container: &mut Container) {
        match self {
            Self::NoNewPrivileges(is_set) => container.no_new_privileges = is_set,
            Self::Unfiltered(is_set) => container.unfiltered = is_set,
            Self::AppArmor(profile) => container.apparmor = profile,
            Self::NoLabel => {}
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
        ] {
            assert_eq!(text.parse(), Ok(expected));
        }
        for text in ["apparmor", "seccomp={}", "label=user:a"] {
            assert!(text.parse::<SecurityOption>().is_err(), "{text}");
        }
    }
}
