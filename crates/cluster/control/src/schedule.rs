//! Cron expressions in a time zone, fixed intervals, and the next time of each.

use std::ops::RangeInclusive;
use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use model::{DurationSyntax, parse_duration};
use serde::{Deserialize, Serialize};

use crate::time::Time;

const MAX_LENGTH: usize = 512;
/// The difference between the clocks of managers that does not count as a step.
const SKEW: Duration = Duration::from_secs(10);
/// The intervals that `@every` takes.
const INTERVALS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(366 * 24);

/// A schedule, and how far it has been followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// A cron expression or `@every INTERVAL`, either of which may follow `CRON_TZ=ZONE`; or [`Self::MANUAL`].
    pub expression: String,
    /// The time zone, unless the expression names one.
    pub zone: String,
    /// The next due time. It stays in the past while its run has to wait.
    pub next: Option<Time>,
    /// The last due time that has been taken.
    taken: Option<Time>,
}

/// A schedule is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSchedule {
    #[error(
        "invalid schedule ({0}): give minute, hour, day, month and weekday as in `30 2 * * *`, `@daily`, `@every 90m` or `manual`"
    )]
    Expression(String),
    #[error("unknown time zone `{0}`: give a name such as Europe/Berlin")]
    Zone(String),
    #[error("the schedule `{0}` never matches: use `manual` for runs on request only")]
    Never(String),
}

/// The meaning of an expression.
enum Times {
    Cron(Box<Cron>),
    /// The multiples of this interval since 1970, so that no manager has to know a first time.
    Every(Duration),
}

impl Schedule {
    /// The expression without due times.
    pub const MANUAL: &str = "manual";

    /// A schedule from `now` on; in UTC without a zone.
    ///
    /// # Errors
    /// When it is malformed, or has no due time.
    pub fn new(expression: &str, zone: Option<&str>, now: Time) -> Result<Self, BadSchedule> {
        let mut schedule = Self {
            expression: expression.trim().to_owned(),
            zone: zone.unwrap_or("UTC").trim().to_owned(),
            next: None,
            taken: None,
        };
        schedule.time_zone()?;
        if schedule.expression != Self::MANUAL {
            schedule.times()?;
            schedule.next = Some(
                schedule
                    .after(now)
                    .ok_or_else(|| BadSchedule::Never(expression.to_owned()))?,
            );
        }
        Ok(schedule)
    }

    /// The time zone in effect.
    #[must_use]
    pub fn zone_name(&self) -> &str {
        split_zone(&self.expression).0.unwrap_or(&self.zone)
    }

    /// The reason why a zone in an expression, or one beside it, has no effect.
    pub(crate) fn unused_zone(expression: &str, has_other_zone: bool) -> Option<&'static str> {
        let (zone, rest) = split_zone(expression);
        if interval(rest).is_some() {
            return (zone.is_some() || has_other_zone).then_some("`@every` counts in UTC");
        }
        (zone.is_some() && has_other_zone)
            .then_some("the zone in the schedule takes the place of the label's")
    }

    /// Becomes another schedule. An equal one keeps the time that is due.
    pub(crate) fn replace(&mut self, by: Self) {
        if (&self.expression, &self.zone) != (&by.expression, &by.zone) {
            *self = by;
        }
    }

    /// Whether a time is due. All that have passed count as one.
    pub(crate) fn take_due(&mut self, now: Time) -> bool {
        let Some(next) = self.next else { return false };
        if next <= now {
            (self.next, self.taken) = (self.untaken_after(now), Some(next));
        } else if let Some(earlier) = self.untaken_after(now.after(SKEW)).filter(|it| *it < next) {
            // The clock has gone back.
            self.next = Some(earlier);
        }
        next <= now
    }

    fn untaken_after(&self, time: Time) -> Option<Time> {
        let next = self.after(time)?;
        if Some(next) == self.taken {
            self.after(next)
        } else {
            Some(next)
        }
    }

    fn after(&self, time: Time) -> Option<Time> {
        let cron = match self.times().ok()? {
            Times::Cron(cron) => cron,
            Times::Every(interval) => {
                let passed = time.0.checked_rem(interval.as_secs() * 1000)?;
                return Some(Time(time.0 - passed).after(interval));
            }
        };
        let start = Timestamp::from_second((time.0 / 1000).try_into().ok()?).ok()?;
        let next = cron
            .find_next_occurrence(&start.to_zoned_datetime(self.time_zone().ok()?), false)
            .ok()?;
        next.timestamp().as_millisecond().try_into().ok().map(Time)
    }

    fn times(&self) -> Result<Times, BadSchedule> {
        if self.expression.len() > MAX_LENGTH {
            return Err(BadSchedule::Expression(format!(
                "it has more than {MAX_LENGTH} bytes"
            )));
        }
        let (_, expression) = split_zone(&self.expression);
        if let Some(text) = interval(expression) {
            let parsed = parse_duration(text, DurationSyntax::Compose).ok();
            let usable = parsed.filter(|time| INTERVALS.contains(time) && time.subsec_nanos() == 0);
            return usable.map(Times::Every).ok_or_else(|| {
                BadSchedule::Expression("`@every` needs whole seconds from 1s to 366d".to_owned())
            });
        }
        let fields = Vec::from_iter(expression.split_whitespace().rev());
        let step = |field: &str| field.rsplit_once('/')?.1.parse::<u32>().ok();
        if fields
            .iter()
            .zip([7, 12, 31, 24, 60, 60])
            .any(|(field, most)| step(field) > Some(most))
        {
            return Err(BadSchedule::Expression(
                "a step is longer than the range of its field".to_owned(),
            ));
        }
        // Implementations of cron differ in whether both have to match then.
        if let [weekday, _, day, ..] = fields[..]
            && ![weekday, day].contains(&"*")
            && [weekday, day].iter().any(|it| it.starts_with("*/"))
        {
            return Err(BadSchedule::Expression(
                "with both a day and a weekday, `*/N` is ambiguous".to_owned(),
            ));
        }
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        parser
            .build()
            .parse(expression)
            .map(|cron| Times::Cron(Box::new(cron)))
            .map_err(|it| BadSchedule::Expression(it.to_string()))
    }

    fn time_zone(&self) -> Result<TimeZone, BadSchedule> {
        let name = self.zone_name();
        TimeZone::get(name).map_err(|_| BadSchedule::Zone(name.to_owned()))
    }
}

/// The zone of a leading `CRON_TZ=ZONE` or `TZ=ZONE`, and the rest of the expression.
fn split_zone(expression: &str) -> (Option<&str>, &str) {
    let expression = expression.trim();
    let named = expression
        .strip_prefix("CRON_TZ=")
        .or_else(|| expression.strip_prefix("TZ="));
    let Some(named) = named else {
        return (None, expression);
    };
    let (zone, rest) = named.split_once(char::is_whitespace).unwrap_or((named, ""));
    (Some(zone), rest.trim_start())
}

/// The text after `@every`.
fn interval(expression: &str) -> Option<&str> {
    expression.strip_prefix("@every").map(str::trim_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_has_no_effect_on_an_interval_or_beside_another_zone() {
        for (expression, has_label, is_unused) in [
            ("0 3 * * *", true, false),
            ("TZ=Asia/Tokyo 0 3 * * *", false, false),
            ("TZ=Asia/Tokyo 0 3 * * *", true, true),
            ("@every 1h", false, false),
            ("@every 1h", true, true),
            ("CRON_TZ=Asia/Tokyo @every 1h", false, true),
        ] {
            let reason = Schedule::unused_zone(expression, has_label);
            assert_eq!(reason.is_some(), is_unused, "{expression}");
        }
    }

    #[test]
    fn a_nightly_time_is_due_once_when_summer_time_begins_or_ends() {
        for [start, first, second] in [
            [
                "2027-03-27T12:00Z",
                "2027-03-28T01:00Z",
                "2027-03-29T00:30Z",
            ],
            [
                "2027-10-30T12:00Z",
                "2027-10-31T00:30Z",
                "2027-11-01T01:30Z",
            ],
        ] {
            let mut schedule =
                Schedule::new("30 2 * * *", Some("Europe/Berlin"), at(start)).unwrap();
            assert_eq!(schedule.next, Some(at(first)));
            assert!(schedule.take_due(at(first)));
            assert_eq!(schedule.next, Some(at(second)));
        }
    }

    #[test]
    fn a_clock_that_jumps_neither_repeats_a_time_nor_ends_the_schedule() {
        let mut schedule = Schedule::new("@daily", None, at("2027-01-01T12:00Z")).unwrap();
        for (now, is_due) in [
            ("2027-01-02T00:00Z", true),
            ("2027-01-01T23:00Z", false),
            ("2027-01-02T00:00Z", false),
            ("2037-01-01T06:00Z", true),
            ("2037-01-01T06:01Z", false),
            ("2027-01-02T06:00Z", false),
            ("2027-01-04T00:00Z", true),
        ] {
            assert_eq!(schedule.take_due(at(now)), is_due, "{now}");
        }
    }

    #[test]
    fn the_forms_of_swarm_cronjob_have_their_times() {
        for (text, zone, [first, second]) in [
            ("0/10 * * * * *", "UTC", ["01T12:00:10", "01T12:00:20"]),
            ("0 0 3 * * MON-FRI", "UTC", ["04T03:00", "05T03:00"]),
            ("0 0 3 ? * *", "UTC", ["02T03:00", "03T03:00"]),
            ("@midnight", "UTC", ["02T00:00", "03T00:00"]),
            ("@every 90m", "UTC", ["01T13:30", "01T15:00"]),
            ("@every 1m30s", "UTC", ["01T12:01:30", "01T12:03"]),
            (
                "CRON_TZ=Asia/Tokyo 0 0 3 * * *",
                "Asia/Tokyo",
                ["01T18:00", "02T18:00"],
            ),
            (
                "TZ=Asia/Tokyo  @daily",
                "Asia/Tokyo",
                ["01T15:00", "02T15:00"],
            ),
            (
                "TZ=Asia/Tokyo @every 1d",
                "Asia/Tokyo",
                ["02T00:00", "03T00:00"],
            ),
        ] {
            let [first, second] = [first, second].map(|time| at(&format!("2027-01-{time}Z")));
            let mut schedule = Schedule::new(text, Some("UTC"), at("2027-01-01T12:00Z")).unwrap();
            assert_eq!(
                (schedule.zone_name(), schedule.next),
                (zone, Some(first)),
                "{text}"
            );
            assert!(schedule.take_due(first), "{text}");
            assert_eq!(schedule.next, Some(second), "{text}");
        }
    }

    #[test]
    fn bad_schedules_are_refused() {
        let refusal = |text, zone| Schedule::new(text, zone, at("2027-01-01T12:00Z")).unwrap_err();
        assert!(matches!(refusal("0 0 30 2 *", None), BadSchedule::Never(_)));
        assert!(matches!(
            refusal("@daily", Some("../passwd")),
            BadSchedule::Zone(_)
        ));
        assert!(matches!(
            refusal("TZ=Mars/Olympus @daily", None),
            BadSchedule::Zone(_)
        ));
        for text in [
            "",
            "CRON_TZ=UTC",
            "@every",
            "@every 0",
            "@every 1500ms",
            "@every 367d",
            "@every day",
            "* * * *",
            "61 * * * *",
            "*/0 * * * *",
            "é * * * *",
            &"1,".repeat(999),
        ] {
            assert!(
                matches!(
                    Schedule::new(text, None, Time(0)),
                    Err(BadSchedule::Expression(_))
                ),
                "{text}"
            );
        }
    }

    fn at(text: &str) -> Time {
        Time(
            text.parse::<Timestamp>()
                .unwrap()
                .as_millisecond()
                .try_into()
                .unwrap(),
        )
    }
}
