//! Receivers of alerts.

use std::ops::RangeInclusive;
use std::time::Duration;

use model::Id;
use model::spec::check_data_name;

use super::{AlertRefusal, CommandError};
use crate::draft::Draft;
use crate::object::{Alert, AlertPurpose, Delivery, Kind, Meta, ProblemRecord, Secret};

const MAX_ALERTS: u64 = 32;
/// The delays of messages, and the periods of heartbeats.
const TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);

/// Creates an alert and returns its identifier.
///
/// # Errors
/// When its name is invalid or taken, its secret is missing, or it exceeds a limit.
pub fn create_alert(
    draft: &mut Draft,
    name: &str,
    url_secret: Id,
    purpose: AlertPurpose,
) -> Result<Id, CommandError> {
    check_data_name(name).map_err(AlertRefusal::Name)?;
    let (setting, time) = match purpose {
        AlertPurpose::Problems(messages) => ("the delay of an alert", messages.after),
        AlertPurpose::Heartbeat(period) => ("the period of a heartbeat", period),
    };
    if !TIMES.contains(&time) {
        return Err(AlertRefusal::Time(setting).into());
    }
    draft.existing::<Secret>(url_secret)?;
    let id = draft.new_id();
    draft.check_name((Kind::Alert, id), name)?;
    let wanted = draft.all::<Alert>().count() as u64 + 1;
    if wanted > MAX_ALERTS {
        return Err(CommandError::Limit {
            owner: "a cluster",
            limit: MAX_ALERTS,
            what: "alerts",
            wanted,
        });
    }
    draft.put(Alert {
        id,
        meta: Meta::default(),
        name: name.to_owned(),
        url_secret,
        purpose,
        delivery: None,
        is_suspended: false,
    });
    Ok(id)
}

/// Keeps a restored cluster from sending in the name of the original one.
pub fn suspend_alerts(draft: &mut Draft) {
    let delivery = Delivery {
        since: draft.time(),
        error: "the alert is suspended, because the cluster was restored from a backup".to_owned(),
    };
    for id in Vec::from_iter(draft.all::<Alert>().map(|alert| alert.id)) {
        draft.change(id, |alert: &mut Alert| {
            (alert.is_suspended, alert.delivery) = (true, Some(delivery.clone()));
        });
    }
    for id in Vec::from_iter(draft.all::<ProblemRecord>().map(|record| record.id)) {
        draft.remove::<ProblemRecord>(id);
    }
}

pub(super) fn check_secret_removal(draft: &Draft, id: Id) -> Result<(), CommandError> {
    let Some(alert) = draft.all::<Alert>().find(|alert| alert.url_secret == id) else {
        return Ok(());
    };
    Err(CommandError::Alert(AlertRefusal::Secret {
        secret: draft.existing::<Secret>(id)?.spec.name.clone(),
        alert: alert.name.clone(),
    }))
}
