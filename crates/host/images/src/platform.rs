//! Platforms, and which of them a processor runs.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Architectures that may be named without an operating system.
const ARCHITECTURES: [&str; 9] = [
    "386", "amd64", "arm", "arm64", "loong64", "mips64le", "ppc64le", "riscv64", "s390x",
];

/// Operating system and architecture, by the words of Go: `linux/arm64/v8`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// The operating system.
    pub os: String,
    /// The architecture.
    pub architecture: String,
    /// The version of the architecture.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
}

/// Not the name of a platform.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid platform {0:?}: expected one like linux/amd64 or linux/arm/v7")]
pub struct BadPlatform(String);

impl Platform {
    /// The platform of this node.
    #[must_use]
    pub fn own() -> Self {
        let architecture = normalize(std::env::consts::ARCH);
        let variant = match architecture {
            "arm64" => Some("v8"),
            "arm" => Some("v7"),
            _ => None,
        };
        Self {
            os: "linux".to_owned(),
            architecture: architecture.to_owned(),
            variant: variant.map(str::to_owned),
        }
    }

    /// Number of versions between this platform and `other`; `None` unless it runs programs of `other`.
    ///
    /// Plain amd64 comes before the higher levels of this processor, so that all nodes choose the same image and can copy it.
    pub(crate) fn distance(&self, other: &Self) -> Option<u32> {
        let architecture = normalize(&self.architecture);
        if (&self.os, architecture) != (&other.os, normalize(&other.architecture)) {
            return None;
        }
        let (level, needed) = (self.level()?, other.level()?);
        let is_open = architecture == "amd64" && self.variant.is_none();
        let highest = if is_open { amd64_level() } else { level };
        (needed <= highest).then(|| level.abs_diff(needed))
    }

    /// The variant in tenths: 82 for `v8.2`.
    fn level(&self) -> Option<u32> {
        let Some(variant) = self.variant.as_deref().filter(|it| !it.is_empty()) else {
            return Some(match normalize(&self.architecture) {
                "arm64" => 80,
                "arm" => 70,
                _ => 10,
            });
        };
        let number = variant.trim_start_matches('v');
        let (major, minor) = number.split_once('.').unwrap_or((number, "0"));
        let [major, minor] = [major, minor].map(|it| it.parse::<u8>().ok().map(u32::from));
        Some(major? * 10 + minor?)
    }
}

/// Go's word for those of the kernel and of Rust.
fn normalize(architecture: &str) -> &str {
    match architecture {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "x86" | "i386" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// The level of the x86-64 psABI that this processor has, in tenths.
#[cfg(target_arch = "x86_64")]
fn amd64_level() -> u32 {
    macro_rules! has {
        ($($feature:tt)*) => { $(is_x86_feature_detected!($feature))&&* };
    }
    let levels = [
        has!("cmpxchg16b" "popcnt" "sse3" "ssse3" "sse4.1" "sse4.2"),
        has!("avx" "avx2" "bmi1" "bmi2" "f16c" "fma" "lzcnt" "movbe"),
        has!("avx512f" "avx512bw" "avx512cd" "avx512dq" "avx512vl"),
    ];
    let reached = levels.into_iter().take_while(|it| *it);
    reached.fold(10, |level, _| level + 10)
}

#[cfg(not(target_arch = "x86_64"))]
const fn amd64_level() -> u32 {
    10
}

impl FromStr for Platform {
    type Err = BadPlatform;

    fn from_str(text: &str) -> Result<Self, BadPlatform> {
        let lower = text.to_ascii_lowercase();
        let words: Vec<_> = lower.split('/').collect();
        let (os, architecture, variant) = match words[..] {
            ["linux"] => return Ok(Self::own()),
            [only] if ARCHITECTURES.contains(&normalize(only)) => ("linux", only, None),
            [os, architecture] if !words.contains(&"") => (os, architecture, None),
            [os, architecture, variant] if !words.contains(&"") => {
                (os, architecture, Some(variant))
            }
            _ => return Err(BadPlatform(text.to_owned())),
        };
        Ok(Self {
            os: os.to_owned(),
            architecture: normalize(architecture).to_owned(),
            variant: variant.map(str::to_owned),
        })
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        self.variant.iter().try_for_each(|it| write!(f, "/{it}"))
    }
}
