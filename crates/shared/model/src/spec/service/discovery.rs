//! Labels that describe a service to readers of the catalog.

use std::time::Duration;

use super::{BadService, ServiceSpec};

/// With the default grace period, a task ends within the minute that an update waits for it.
const MAX_DELAY: Duration = Duration::from_secs(45);

impl ServiceSpec {
    /// The label with the port that the catalog lists under the service's own name.
    pub const MAIN_PORT: &str = "netd.port";
    /// The label of [`Self::deregister_delay`].
    pub const DEREGISTER_DELAY: &str = "netd.deregister-delay";

    /// The time for which a task goes on serving after it has turned critical in the catalog.
    #[must_use]
    pub fn deregister_delay(&self) -> Duration {
        let delay = self.label(Self::DEREGISTER_DELAY).and_then(parse_delay);
        delay.unwrap_or_default()
    }

    pub(super) fn check_discovery(&self) -> Result<(), BadService> {
        let is_port = |it: &str| it.parse().is_ok_and(|it: u16| it != 0);
        self.check_label(Self::MAIN_PORT, is_port, "a port from 1 to 65535")?;
        let expected = "a time of up to 45s, such as 2s or 500ms";
        self.check_label(
            Self::DEREGISTER_DELAY,
            |it| parse_delay(it).is_some(),
            expected,
        )
    }

    pub(super) fn check_label(
        &self,
        label: &'static str,
        is_valid: fn(&str) -> bool,
        expected: &'static str,
    ) -> Result<(), BadService> {
        match self.label(label) {
            Some(value) if !is_valid(value) => Err(BadService::Label {
                label,
                value: value.to_owned(),
                expected,
            }),
            _ => Ok(()),
        }
    }

    /// A label of the service, or else of its containers.
    pub(crate) fn label(&self, name: &str) -> Option<&str> {
        let own = self.labels.get(name);
        let value = own.or_else(|| self.task.process.labels.get(name));
        value.map(String::as_str)
    }
}

fn parse_delay(text: &str) -> Option<Duration> {
    let delay = match text.strip_suffix("ms") {
        Some(number) => Duration::from_millis(number.parse().ok()?),
        None => Duration::from_secs(text.strip_suffix('s')?.parse().ok()?),
    };
    (delay <= MAX_DELAY).then_some(delay)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labelled(name: &str, value: &str) -> ServiceSpec {
        let mut spec = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
        spec.labels.insert(name.to_owned(), value.to_owned());
        spec
    }

    #[test]
    fn the_delay_of_the_service_overrides_that_of_its_containers() {
        let mut spec = labelled("netd.deregister-delay", "500ms");
        spec.task.process.labels = labelled("netd.deregister-delay", "45s").labels;
        assert_eq!(spec.deregister_delay(), Duration::from_millis(500));
        spec.labels.clear();
        assert_eq!(spec.deregister_delay(), Duration::from_secs(45));
    }

    #[test]
    fn values_that_would_have_no_effect_are_refused() {
        for value in ["", "5", "46s", "-1s", "1m"] {
            assert!(labelled("netd.deregister-delay", value).check().is_err());
        }
        assert_eq!(labelled("netd.port", "80").check(), Ok(()));
        let error = labelled("netd.port", "http").check().unwrap_err();
        let expected = "label netd.port: `http` is not a port from 1 to 65535";
        assert_eq!(error.to_string(), expected);
    }
}
