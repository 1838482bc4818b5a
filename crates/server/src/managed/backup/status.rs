//! The state of backups, for lists, the doctor, the UI and metrics.

use std::time::{Duration, SystemTime};

use api::{BackupItem, BackupSnapshot, BackupSpec, BackupStatus, Finding, Verdict};
use control::backups::{self, Subject};
use control::{BackupRecord, Backups, LoadState, Secret, State};
use node::host::now;

use super::repositories::path_of;
use super::session::millis;
use crate::ThisNode;
use crate::managed::timestamp;
use crate::refusal::Refusal;

/// Time after its last backup for which `doctor` names a volume that is left out.
const NEW_EXCLUSION: Duration = Duration::from_secs(30 * 24 * 3600);
const UNFINISHED_LOAD: &str = "the restore of its dump has not ended, so the volume may be incomplete: repeat the restore unless it still runs (if the restore has replaced no files, `netctl backup now` succeeds)";
const EXCLUDED_BY_NODE: &str = "the volume was removed, or created with netd.backup=false; if it still exists and needs backups, label its service netd.backup=true";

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
    let (word, message, remedy) = problem_of_files(state, subject, record)
        .unwrap_or_else(|| progress(state, subject, record));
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
        state: word.to_owned(),
        message,
        remedy,
        progress: record.progress.clone(),
        last: last.map(|it| timestamp(it.time)),
        bytes: last.map_or(0, |it| it.bytes),
        pause_ms: last.map_or(0, |it| it.pause_ms),
        requested: record.requested,
        answered: record.answered,
    })
}

/// The state of an item, its message, and the next command.
type Assessment = (&'static str, String, String);

/// The state of a volume or directory that gets no backups just now.
fn problem_of_files(state: &State, subject: Subject, record: &BackupRecord) -> Option<Assessment> {
    let (name, host) = (subject.name(state), subject.host(state));
    Some(match subject.volume(state) {
        _ if host.is_empty() => return None,
        _ if record.awaits_restore && record.is_excluded => (
            "lost",
            "the repository has no backup of it".to_owned(),
            format!("netctl volume recover {name} NODE --empty"),
        ),
        _ if record.awaits_restore => (
            "lost",
            awaited(state, subject, record),
            format!("netctl node recover {host}"),
        ),
        Some(it) if record.load == LoadState::Due => (
            "incomplete",
            format!(
                "its dump is loaded as soon as a task with the label {} runs",
                backups::LOAD
            ),
            it.services
                .first()
                .map_or("netctl service ls".to_owned(), |it| {
                    format!("netctl service ps {it}")
                }),
        ),
        Some(it) if record.load != LoadState::Done => (
            "incomplete",
            if record.error.contains(super::load::REPEAT) {
                record.error.clone()
            } else {
                UNFINISHED_LOAD.to_owned()
            },
            format!("netctl backup restore {}", it.name),
        ),
        _ if !subject.is_covered(state) => {
            let is_new = record
                .last
                .as_ref()
                .is_some_and(|it| now().since(it.time) < NEW_EXCLUSION);
            let reason =
                is_new.then(|| "the label netd.backup=false has ended its backups".to_owned());
            ("excluded", reason.unwrap_or_default(), String::new())
        }
        None if subject.node(state).is_none() => (
            "lost",
            format!("node {host} is not in the cluster"),
            format!("netctl node recover {host}"),
        ),
        Some(_) | None => return None,
    })
}

fn progress(state: &State, subject: Subject, record: &BackupRecord) -> Assessment {
    let again = match subject {
        Subject::Volume(_) | Subject::Data(_) => {
            format!("netctl backup now {}", subject.name(state))
        }
        Subject::Check => "netctl backup check".to_owned(),
        Subject::State | Subject::Survey | Subject::Retention => "netctl backup now".to_owned(),
    };
    let is_accepted = || {
        subject
            .label(state, backups::LABEL)
            .is_some_and(|(value, _)| value == "allow-empty")
    };
    match &record.last {
        Some(_) if state.backups().is_none() => ("disabled", String::new(), String::new()),
        _ if !record.error.is_empty() => ("failed", record.error.clone(), again),
        _ if record.is_overdue(now()) => (
            "overdue",
            "it waits for other backups, a move or a slow repository".to_owned(),
            "netctl backup status".to_owned(),
        ),
        _ if !record.progress.is_empty() => ("running", record.progress.clone(), String::new()),
        _ if record.is_pending() => ("pending", String::new(), String::new()),
        _ if record.is_excluded => ("excluded", EXCLUDED_BY_NODE.to_owned(), String::new()),
        None if subject != Subject::Retention => ("none", String::new(), String::new()),
        Some(last) if last.bytes == 0 && !is_accepted() => ("empty", String::new(), String::new()),
        Some(_) | None => ("ok", String::new(), String::new()),
    }
}

/// The state of files that a restored cluster has yet to get.
fn awaited(state: &State, subject: Subject, record: &BackupRecord) -> String {
    let known = [&record.progress, &record.error]
        .into_iter()
        .find(|text| !text.is_empty());
    known.cloned().unwrap_or_else(|| match backups::new_place(state, &backups::lost_together(state, subject), None) {
        Ok(_) => "it is restored when a node with the name of its former node joins, or a minute after the last node has joined".to_owned(),
        Err(reason) => format!("it waits for a node for its tasks: {reason}"),
    })
}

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
            _ if !it.remedy.is_empty() && !has_data => finding(
                it.name,
                Verdict::Fail,
                it.message,
                format!("see `{}`", it.remedy),
            ),
            _ if !it.remedy.is_empty() => finding(
                it.name,
                Verdict::Fail,
                format!("{}; {last}", it.message),
                format!("see `{}`", it.remedy),
            ),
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
                "see the changelog of 0.11.0".to_owned(),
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
