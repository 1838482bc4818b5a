//! Cron expressions in a time zone, and the next time of one.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use crate::time::Time;

const MAX_LENGTH: usize = 512;
/// The difference between the clocks of managers that does not count as a step.
const SKEW: Duration = Duration::from_secs(10);

/// A schedule, and how far it has been followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// A cron expression, or [`Self::MANUAL`].
    pub expression: String,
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
        "invalid schedule ({0}): give minute, hour, day, month and weekday as in `30 2 * * *`, `@daily` or `manual`"
    )]
    Expression(String),
    #[error("unknown time zone `{0}`: give a name such as Europe/Berlin")]
    Zone(String),
    #[error("the schedule `{0}` never matches: use `manual` for runs on request only")]
    Never(String),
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
            schedule.cron()?;
            schedule.next = Some(
                schedule
                    .after(now)
                    .ok_or_else(|| BadSchedule::Never(expression.to_owned()))?,
            );
        }
        Ok(schedule)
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
        let start = Timestamp::from_second((time.0 / 1000).try_into().ok()?).ok()?;
        let next = self
            .cron()
            .ok()?
            .find_next_occurrence(&start.to_zoned_datetime(self.time_zone().ok()?), false)
            .ok()?;
        next.timestamp().as_millisecond().try_into().ok().map(Time)
    }

    fn cron(&self) -> Result<Cron, BadSchedule> {
        if self.expression.len() > MAX_LENGTH {
            return Err(BadSchedule::Expression(format!(
                "it has more than {MAX_LENGTH} bytes"
            )));
        }
        let fields = Vec::from_iter(self.expression.split_whitespace().rev());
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
            .parse(&self.expression)
            .map_err(|it| BadSchedule::Expression(it.to_string()))
    }

    fn time_zone(&self) -> Result<TimeZone, BadSchedule> {
        TimeZone::get(&self.zone).map_err(|_| BadSchedule::Zone(self.zone.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn bad_schedules_are_refused() {
        let refusal = |text, zone| Schedule::new(text, zone, at("2027-01-01T12:00Z")).unwrap_err();
        assert!(matches!(refusal("0 0 30 2 *", None), BadSchedule::Never(_)));
        assert!(matches!(
            refusal("@daily", Some("../passwd")),
            BadSchedule::Zone(_)
        ));
        for text in [
            "",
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
