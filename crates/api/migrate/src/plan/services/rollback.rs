//! The swarm keeps one earlier spec of a service, and parking replaces it.

use std::time::{Duration, SystemTime};

use serde_json::json;

use super::Check;
use crate::code::Code;
use crate::objects::{Object, text};
use crate::spec;

/// The time after an update in which its rollback is to be expected.
const RECENT: Duration = Duration::from_secs(24 * 3600);

impl Check<'_> {
    pub(super) fn rollback(&mut self) {
        if is_recently_updated(self.service, self.around.now) {
            let image = text(&spec::container(&self.service.previous_spec)["Image"]);
            let reason = format!(
                "it has been updated within a day, and after the move, a failed one too, no `service rollback` leads to its earlier spec, with the image {image}: roll it back first if you may need that"
            );
            self.remarks.add(Code::Rollback, reason);
        }
    }
}

/// Whether a recent update has changed its containers. The way to a rolled back spec is no loss.
fn is_recently_updated(service: &Object, now: SystemTime) -> bool {
    let (previous, status) = (&service.previous_spec, &service.update_status);
    // Each new leader rewrites services with addresses, which changes their own time.
    let times = [
        &status["CompletedAt"],
        &status["StartedAt"],
        &service.updated_at,
    ];
    let time = times
        .into_iter()
        .find_map(|it| humantime::parse_rfc3339(text(it)).ok());
    let containers =
        |it| spec::fingerprint(&json!({"TaskTemplate": {"ContainerSpec": spec::container(it)}}));
    previous.is_object()
        && !spec::is_parked(previous)
        && containers(previous) != containers(&service.spec)
        && !text(&status["State"]).starts_with("rollback")
        && time.is_some_and(|it| it + RECENT > now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_change_of_the_containers_counts() {
        let counts = |earlier: &str, state: &str, now: &str| {
            let spec = |image| json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}});
            let service = json!({
                "UpdatedAt": "2027-01-02T10:00:00Z",
                "UpdateStatus": {"State": state, "StartedAt": "2027-01-01T12:00:00.123456789Z"},
                "Spec": spec("web:2"), "PreviousSpec": spec(earlier),
            });
            let service = serde_json::from_value(service).unwrap();
            is_recently_updated(&service, humantime::parse_rfc3339(now).unwrap())
        };
        assert!(counts("web:1", "completed", "2027-01-02T11:00:00Z"));
        assert!(!counts("web:1", "completed", "2027-01-02T13:00:00Z"));
        assert!(!counts("web:2", "completed", "2027-01-02T11:00:00Z"));
        assert!(!counts(
            "web:1",
            "rollback_completed",
            "2027-01-02T11:00:00Z"
        ));
    }
}
