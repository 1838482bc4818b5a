//! Health check and stop signal of a workload, with the defaults of its image.

use std::time::Duration;

use images::{HealthCheck, ProcessDefaults};
use model::spec::{Health, Process};
use runtime::Signal;

/// Stands in the place of a test for none, also where the image has one.
const NONE: &str = "NONE";
/// Docker's defaults.
const INTERVAL: Duration = Duration::from_secs(30);
const START_INTERVAL: Duration = Duration::from_secs(5);
const RETRIES: u32 = 3;

/// How to find out whether a task works; `None` if it does as soon as it runs.
pub(crate) fn health(stated: Option<&Health>, image: Option<&ProcessDefaults>) -> Option<Health> {
    match stated {
        Some(health) if health.test == [NONE] => None,
        // The test of the image, at other times.
        Some(stated) if stated.test.is_empty() => {
            let own = image.and_then(|image| read(image.healthcheck.as_ref()?))?;
            let time = |stated: Duration, own| if stated.is_zero() { own } else { stated };
            Some(Health {
                test: own.test,
                interval: time(stated.interval, own.interval),
                timeout: time(stated.timeout, own.timeout),
                retries: if stated.retries == 0 {
                    own.retries
                } else {
                    stated.retries
                },
                start_period: time(stated.start_period, own.start_period),
                start_interval: time(stated.start_interval, own.start_interval),
            })
        }
        Some(health) => Some(health.clone()),
        None => image.and_then(|image| read(image.healthcheck.as_ref()?)),
    }
}

fn read(check: &HealthCheck) -> Option<Health> {
    let test = match check.test.as_deref()? {
        [kind, command @ ..] if kind == "CMD" && !command.is_empty() => command.to_vec(),
        [kind, text] if kind == "CMD-SHELL" => {
            vec!["/bin/sh".to_owned(), "-c".to_owned(), text.clone()]
        }
        _ => return None,
    };
    let time = |nanoseconds: i64, default: Duration| match u64::try_from(nanoseconds) {
        Ok(0) | Err(_) => default,
        Ok(time) => Duration::from_nanos(time),
    };
    Some(Health {
        test,
        interval: time(check.interval, INTERVAL),
        timeout: time(check.timeout, INTERVAL),
        retries: u32::try_from(check.retries)
            .ok()
            .filter(|it| *it > 0)
            .unwrap_or(RETRIES),
        start_period: time(check.start_period, Duration::ZERO),
        start_interval: time(check.start_interval, START_INTERVAL),
    })
}

/// The signal that asks a task to end. One that names no signal was started by another netd: this one would have refused it.
pub(crate) fn stop_signal(process: &Process, image: Option<&ProcessDefaults>) -> Signal {
    let named = process
        .stop_signal
        .as_deref()
        .or_else(|| image?.stop_signal.as_deref());
    named
        .and_then(|name| name.parse().ok())
        .unwrap_or(Signal::TERM)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(test: &[&str]) -> ProcessDefaults {
        let test = test.iter().map(|it| (*it).to_owned()).collect();
        ProcessDefaults {
            healthcheck: Some(HealthCheck {
                test: Some(test),
                interval: 2_000_000_000,
                ..HealthCheck::default()
            }),
            stop_signal: Some("SIGQUIT".to_owned()),
            ..ProcessDefaults::default()
        }
    }

    #[test]
    fn the_image_says_what_the_service_does_not() {
        let found = health(None, Some(&image(&["CMD-SHELL", "curl x"]))).unwrap();
        assert_eq!(found.test, ["/bin/sh", "-c", "curl x"]);
        assert_eq!((found.interval, found.retries), (Duration::from_secs(2), 3));
        assert_eq!(health(None, Some(&image(&["NONE"]))), None);
        let times = Health {
            test: Vec::new(),
            interval: Duration::ZERO,
            timeout: Duration::from_secs(1),
            retries: 0,
            start_period: Duration::ZERO,
            start_interval: Duration::ZERO,
        };
        let changed = Health {
            timeout: times.timeout,
            ..found.clone()
        };
        let curl = image(&["CMD-SHELL", "curl x"]);
        assert_eq!(health(Some(&times), Some(&curl)), Some(changed));
        assert_eq!(health(Some(&times), None), None);
        let mut none = found.clone();
        none.test = vec!["NONE".to_owned()];
        assert_eq!(health(Some(&none), Some(&image(&["CMD", "true"]))), None);
        assert_eq!(health(Some(&found), None), Some(found));
        let process = Process::default();
        let signal = stop_signal(&process, Some(&image(&[])));
        assert_eq!(signal, "SIGQUIT".parse().unwrap());
        assert_eq!(stop_signal(&process, None), Signal::TERM);
    }
}
