//! An estimate of the time for which a group with data is down.

use serde::Serialize;
use serde_json::Value;

use crate::journal::Group;
use crate::spec;
use crate::survey::Survey;

/// Seconds for the swarm to stop the tasks of one step, if they end at their signal.
const STOP: u64 = 1;
/// Seconds to move the volumes, and to start netd's tasks.
const START: u64 = 3;
const SECOND_NS: u64 = 1_000_000_000;

/// The time without a service, in seconds. The time that its program needs to start comes on top.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Downtime {
    /// If all tasks end at their signal.
    pub usual: u64,
    /// If they use their whole grace period.
    pub longest: u64,
}

pub(super) fn of(group: &Group, survey: &Survey) -> Downtime {
    let container = |name: &String| {
        Some(spec::container(
            &survey.service(&group.services.get(name)?.id)?.spec,
        ))
    };
    let steps = group
        .stops
        .iter()
        .map(|step| step.iter().filter_map(container).collect());
    estimate(&Vec::from_iter(steps))
}

/// `steps` has the settings of the containers that stop together.
fn estimate(steps: &[Vec<&Value>]) -> Downtime {
    let seconds = |time: &Value, default| {
        time.as_u64()
            .filter(|ns| *ns > 0)
            .map_or(default, |ns| ns.div_ceil(SECOND_NS))
    };
    let grace = |step: &Vec<&Value>| {
        step.iter()
            .map(|container| seconds(&container["StopGracePeriod"], 10))
            .max()
    };
    let checks = steps
        .iter()
        .flatten()
        .map(|container| &container["Healthcheck"]);
    let checks = checks.filter(|check| check.is_object() && check["Test"][0] != "NONE");
    let first_check = checks.map(|check| seconds(&check["Interval"], 30)).max();
    let usual = STOP * steps.len() as u64 + START + first_check.unwrap_or(0);
    Downtime {
        usual,
        longest: usual + steps.iter().filter_map(grace).sum::<u64>(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_add_up_and_the_slowest_health_check_counts() {
        let plain = json!({"Healthcheck": {"Test": ["NONE"]}});
        let db =
            json!({"StopGracePeriod": 60 * SECOND_NS, "Healthcheck": {"Interval": 5 * SECOND_NS}});
        let Downtime { usual, longest } = estimate(&[vec![&plain], vec![&plain, &db]]);
        assert_eq!((usual, longest), (10, 80));
    }
}
