//! Moments, as RFC 3339 in UTC with milliseconds.
//!
//! They are by the clock of the node that answers. Where order matters more than the hour, as among
//! what programs have noted, microseconds are given instead.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A moment of the wall clock; on the wire RFC 3339 in UTC with milliseconds,
/// `2026-11-21T08:00:00.000Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub SystemTime);

impl Timestamp {
    /// How long before `now` this was; zero when it lies ahead.
    #[must_use]
    pub fn age(self, now: SystemTime) -> Duration {
        now.duration_since(self.0).unwrap_or_default()
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        Self(time)
    }
}

/// Reads RFC 3339 with any offset; UTC without one.
impl FromStr for Timestamp {
    type Err = humantime::TimestampError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let split = text.split_at_checked(text.len().saturating_sub("+00:00".len()));
        let Some((local, offset)) = split.filter(|(_, it)| it.starts_with(['+', '-'])) else {
            return humantime::parse_rfc3339_weak(text).map(Self);
        };
        let local = humantime::parse_rfc3339_weak(local)?;
        let shifted = || {
            let (hours, minutes) = offset[1..].split_once(':')?;
            let minutes = hours.parse::<u64>().ok()? * 60 + minutes.parse::<u64>().ok()?;
            let shift = Duration::from_secs(minutes * 60);
            if offset.starts_with('+') {
                local.checked_sub(shift)
            } else {
                local.checked_add(shift)
            }
        };
        let time = shifted().filter(|it| *it >= SystemTime::UNIX_EPOCH);
        time.map(Self).ok_or(Self::Err::InvalidFormat)
    }
}

/// Writes milliseconds; `{:#}` writes nanoseconds. RFC 3339 ends with the year 9999.
impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
        let time = self.0.clamp(SystemTime::UNIX_EPOCH, last);
        if f.alternate() {
            humantime::format_rfc3339_nanos(time).fmt(f)
        } else {
            humantime::format_rfc3339_millis(time).fmt(f)
        }
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        humantime::parse_rfc3339(&text)
            .map(Self)
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn offsets_are_read() {
        for text in [
            "1970-01-02T00:00:00.5Z",
            "1970-01-02 00:00:00.5",
            "1970-01-01T16:00:00.5-08:00",
            "1970-01-02T05:30:00.5+05:30",
        ] {
            let expected = UNIX_EPOCH + Duration::from_millis(86_400_500);
            assert_eq!(text.parse::<Timestamp>().unwrap().0, expected, "{text}");
        }
        assert!("1970-01-02T00:00:00+0a:00".parse::<Timestamp>().is_err());
    }

    #[test]
    fn moments_travel_as_rfc_3339() {
        let moment = Timestamp(UNIX_EPOCH + Duration::from_millis(1_795_248_000_250));
        let text = serde_json::to_string(&moment).unwrap();
        assert_eq!(text, r#""2026-11-21T08:00:00.250Z""#);
        assert_eq!(serde_json::from_str::<Timestamp>(&text).unwrap(), moment);
        assert!(serde_json::from_str::<Timestamp>(r#""yesterday""#).is_err());
    }
}
