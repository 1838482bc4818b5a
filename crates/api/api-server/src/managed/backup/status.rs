//! The state of backups, for lists, the doctor, the UI and metrics.

use std::time::{Duration, SystemTime};

use api::{BackupItem, BackupSnapshot, BackupSpec, BackupStatus, Finding, Verdict};
use control::backups::{self, Subject};
use control::{Backups, Secret, State};
use workloads::host::now;

use super::repositories::path_of;
use super::session::millis;
use crate::ThisNode;
use crate::managed::timestamp;
use crate::refusal::Refusal;

pub(crate) async fn show(agent: &ThisNode) -> Result<BackupStatus, Refusal> {
    let state = agent.manager()?.latest().await?;
    Ok(BackupStatus {
        warnings: [
            backups::uncovered(&state),
            backups::unused_labels(&state),
            Vec::from_iter(backups::exposed_password(&state)),
            backups::returned_copies(&state),
        ]
        .concat(),
        ..of(&state)
    })
}

/// Without the warnings, which take a look at each service.
pub(crate) fn of(state: &State) -> BackupStatus {
    let mut items = Vec::from_iter(
        backups::subjects(state)
            .into_iter()
            .filter_map(|it| item(state, it)),
    );
    items.sort_by(|one, other| one.name.cmp(&other.name));
    BackupStatus {
        spec: state.backups().map(|it| spec(state, it)),
        next: state
            .backups()
            .and_then(|it| it.schedule.next)
            .map(timestamp),
        items,
        warnings: Vec::new(),
    }
}

fn spec(
    state: &State,
    Backups {
        settings, schedule, ..
    }: &Backups,
) -> BackupSpec {
    let secret = |id| state.get::<Secret>(id).map(|it| it.spec.name.clone());
    let [keep_last, keep_daily, keep_weekly, keep_monthly] = settings.keep.map(Some);
    BackupSpec {
        repository: Some(settings.repository.clone()),
        password_secret: secret(settings.password),
        change_password: false,
        credentials_secret: settings.credentials.and_then(secret),
        schedule: Some(schedule.expression.clone()),
        time_zone: Some(schedule.zone_name().to_owned()),
        keep_last,
        keep_daily,
        keep_weekly,
        keep_monthly,
        max_pause_ms: Some(millis(settings.max_pause)),
        command_timeout_ms: Some(millis(settings.command_timeout)),
    }
}

pub(crate) fn item(state: &State, subject: Subject) -> Option<BackupItem> {
    let is_silent = [Subject::Check, Subject::Survey].contains(&subject);
    let record = subject
        .record(state)
        .filter(|record| !is_silent || !record.error.is_empty())?;
    let assessment = backups::assess(state, subject, record, now());
    let last = record.last.as_ref();
    Some(BackupItem {
        name: subject.name(state).to_owned(),
        node: subject.host(state),
        repository: path_of(state, subject),
        schedule: record
            .schedule
            .as_ref()
            .map(|own| own.expression.clone())
            .unwrap_or_default(),
        state: assessment.state.as_str().to_owned(),
        message: assessment.message,
        remedy: assessment.next,
        progress: record.progress.clone(),
        last: last.map(|it| timestamp(it.time)),
        bytes: last.map_or(0, |it| it.bytes),
        pause_ms: last.map_or(0, |it| it.pause_ms),
        requested: record.requested,
        answered: record.answered,
    })
}

/// The findings of `doctor` besides the problems: ages, and data without a backup.
pub(crate) fn findings(state: &State) -> Vec<Finding> {
    let status = of(state);
    let first = if status.spec.is_some() {
        "netctl backup now"
    } else {
        "netctl backup enable --help"
    };
    let finding = |about, verdict, message, advice| Finding {
        id: String::new(),
        name: "backup".to_owned(),
        about,
        verdict,
        message,
        advice,
    };
    let of_item = |it: BackupItem| {
        let age = it.last.map(|it| {
            humantime::format_duration(Duration::from_secs(it.age(SystemTime::now()).as_secs()))
        });
        let last = age.map_or("it has no backup".to_owned(), |it| {
            format!("its last backup is {it} old")
        });
        let has_data = !it.node.is_empty() || it.name == BackupSnapshot::STATE;
        Some(match it.last {
            _ if !it.remedy.is_empty() => return None,
            _ if it.state == "excluded" && !it.message.is_empty() => {
                finding(it.name, Verdict::Warn, last, it.message)
            }
            _ if !has_data || ["excluded", "empty"].contains(&&*it.state) => return None,
            Some(_) if it.state != "disabled" => finding(it.name, Verdict::Ok, last, String::new()),
            Some(_) | None => finding(it.name, Verdict::Warn, last, format!("see `{first}`")),
        })
    };
    let advice = "to back the files up, keep them in a local volume; if they need no backup, set the label netd.backup=owned";
    let uncovered = status.spec.iter().flat_map(|_| backups::uncovered(state));
    let uncovered =
        uncovered.map(|it| finding(String::new(), Verdict::Warn, it, advice.to_owned()));
    status
        .items
        .into_iter()
        .filter_map(of_item)
        .chain(uncovered)
        .chain(backups::exposed_password(state).map(|text| {
            finding(
                String::new(),
                Verdict::Warn,
                text,
                "see the checklist of the upgrade to 0.11.0".to_owned(),
            )
        }))
        .chain(backups::returned_copies(state).into_iter().map(|it| {
            finding(
                String::new(),
                Verdict::Warn,
                it,
                "take what you need with `netctl volume export`, and remove that copy".to_owned(),
            )
        }))
        .collect()
}
