//! Backups: their table, and the state of all.

use std::time::SystemTime;

use api::{BackupItem, BackupSnapshot, BackupSpec, BackupStatus, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for BackupSnapshot {
    fn example() -> Self {
        let time = SystemTime::UNIX_EPOCH.into();
        Self {
            id: "0123abcd".to_owned(),
            name: "data".to_owned(),
            cluster: String::new(),
            time,
            is_dump: false,
            files: 1,
            bytes: 1,
            pause_ms: 0,
            volumes: 1,
            repository: String::new(),
        }
    }
}

impl Row for BackupSnapshot {
    const HEADERS: &'static [&'static str] =
        &["ID", "NAME", "TIME", "KIND", "SIZE", "PAUSE", "CLUSTER"];

    fn cells(&self, width: Width) -> Vec<String> {
        vec![
            self.id.clone(),
            self.name.clone(),
            self.time.to_string(),
            if self.is_dump { "dump" } else { "files" }.to_owned(),
            cell::bytes(self.bytes),
            format!("{} ms", self.pause_ms),
            cell::id(&self.cluster, width),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

impl Shown for BackupStatus {
    fn example() -> Self {
        Self {
            spec: Some(BackupSpec::default()),
            items: vec![BackupItem::default()],
            ..Self::default()
        }
    }
}

pub(crate) fn ago(time: Timestamp) -> String {
    format!("{} ago", cell::span(time.age(SystemTime::now())))
}

/// The age of the last backup, and the state unless all is well.
pub(crate) fn summary(item: &BackupItem) -> String {
    match (item.last, item.state.as_str()) {
        (None, state) => state.to_owned(),
        (Some(last), "ok" | "empty") => ago(last),
        (Some(last), state) => format!("{} ({state})", ago(last)),
    }
}

pub(crate) fn describe(status: &BackupStatus) -> Vec<String> {
    let mut lines = status.spec.as_ref().map_or_else(
        || vec!["Backups are not enabled: see `netctl backup enable --help`.".to_owned()],
        |it| {
            let [repository, schedule, zone] =
                [&it.repository, &it.schedule, &it.time_zone].map(|it| cell::optional(it.as_ref()));
            let [last, daily, weekly, monthly] =
                [it.keep_last, it.keep_daily, it.keep_weekly, it.keep_monthly].map(cell::optional);
            align(&[
                format!("Repository:\t{repository}"),
                format!("Schedule:\t{schedule} ({zone})"),
                format!("Next:\t{}", cell::optional(status.next)),
                format!("Keeps:\t{last} last, {daily} daily, {weekly} weekly, {monthly} monthly"),
                format!("Longest pause:\t{} ms", cell::optional(it.max_pause_ms)),
            ])
        },
    );
    let mut rows = vec!["NAME\tNODE\tSTATE\tLAST\tSIZE\tPAUSE\tNOTE".to_owned()];
    for it in status.items.iter().filter(|item| item.state != "empty") {
        let last = it.last.map_or_else(Default::default, |time| {
            [
                ago(time),
                cell::bytes(it.bytes),
                format!("{} ms", it.pause_ms),
            ]
        });
        let note = if it.message.is_empty() && !it.schedule.is_empty() {
            format!("own schedule: {}", it.schedule)
        } else if it.remedy.is_empty() {
            it.message.clone()
        } else {
            format!("{}; see `{}`", it.message, it.remedy)
        };
        rows.push(
            [
                &it.name, &it.node, &it.state, &last[0], &last[1], &last[2], &note,
            ]
            .map(|it| cell::text(it))
            .join("\t"),
        );
    }
    lines.push(String::new());
    lines.extend(align(&rows));
    lines
}
