//! Tasks: their table, their long form, and whose are listed.

use std::time::SystemTime;

use api::cluster::{Mount, Task, TaskNetwork, TaskSpec};
use api::{ClientError, Container, HealthTest, Timestamp};
use serde::Serialize;

use crate::cell;
use crate::output::{Row, Shown, Width, align};

/// Desired states of a task.
const STATES: [&str; 5] = ["ready", "running", "complete", "shutdown", "remove"];

/// Which tasks are listed.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// Only tasks with this desired state
    #[arg(long, value_name = "STATE", value_parser = STATES)]
    desired_state: Option<String>,
}

impl Filter {
    /// Whether `task` is listed.
    pub(crate) fn takes(&self, task: &Task) -> bool {
        let wanted = self.desired_state.as_ref();
        wanted.is_none_or(|wanted| *wanted == task.desired_state)
    }
}

impl Shown for Task {
    fn example() -> Self {
        Self {
            id: "0123456789abcdefghijklmno".to_owned(),
            name: "web.1".to_owned(),
            service: "web".to_owned(),
            node: "n1".to_owned(),
            node_id: "123456789abcdefghijklmnop".to_owned(),
            desired_state: "running".to_owned(),
            state: "running".to_owned(),
            since: Timestamp(SystemTime::UNIX_EPOCH),
            message: "started".to_owned(),
            error: "exit status 1".to_owned(),
            exit: Some(1),
            pid: Some(4711),
            command: vec!["serve".to_owned()],
            networks: vec![TaskNetwork {
                network: "app".to_owned(),
                addresses: vec![[10, 0, 1, 11].into()],
            }],
            service_id: "23456789abcdefghijklmnopq".to_owned(),
            slot: 1,
            version: 7,
            created: Some(Timestamp(SystemTime::UNIX_EPOCH)),
            updated: Some(Timestamp(SystemTime::UNIX_EPOCH)),
            container_id: "4f53cda18c2b".to_owned(),
            image: "nginx:latest".to_owned(),
            up_to_date: true,
            spec: None,
            host_ports: Vec::new(),
            iteration: 0,
        }
    }
}

impl Row for Task {
    const HEADERS: &'static [&'static str] = &[
        "ID",
        "NAME",
        "NODE",
        "IMAGE",
        "DESIRED STATE",
        "CURRENT STATE",
        "ERROR",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        let age = cell::span(self.since.age(SystemTime::now()));
        vec![
            cell::id(&self.id, width),
            self.name.clone(),
            cell::text(&self.node),
            image(self),
            self.desired_state.clone(),
            format!("{} {age} ago", self.state),
            cell::shorten(cell::text(&self.error), width),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// The image without its digest. It is never shortened, since the tag at its end tells releases apart.
fn image(task: &Task) -> String {
    cell::text(task.image.split('@').next().unwrap_or_default())
}

/// A task as `inspect` shows it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Detail {
    #[serde(flatten)]
    task: Task,
    mounts: Vec<Mount>,
    /// `starting`, `healthy`, `unhealthy`, or `unknown` with the reason; empty without a running health check.
    health: String,
    last_health_check: Option<HealthTest>,
}

impl Detail {
    /// `container` is the answer of the task's node, if it was asked.
    pub(crate) fn new(
        task: Task,
        spec: TaskSpec,
        container: Option<Result<Container, ClientError>>,
    ) -> Self {
        let (health, last_health_check) = match container {
            Some(Ok(mut it)) => (it.health, it.health_tests.last.pop()),
            Some(Err(error)) => (format!("unknown: {error}"), None),
            None => (String::new(), None),
        };
        let mounts = spec.container.map(|it| it.mounts).unwrap_or_default();
        Self {
            task,
            mounts,
            health,
            last_health_check,
        }
    }
}

impl Shown for Detail {
    fn example() -> Self {
        Self::new(Task::example(), TaskSpec::default(), None)
    }
}

/// Describes one task.
pub(crate) fn describe(detail: &Detail) -> Vec<String> {
    let task = &detail.task;
    let mounts: Vec<_> = detail.mounts.iter().map(super::container::mount).collect();
    let check = detail.last_health_check.as_ref();
    let check = check.map(|it| {
        format!(
            "exit status {} at {}: {:?}",
            it.exit,
            it.end,
            it.output.trim()
        )
    });
    let mut lines = vec![
        format!("ID:\t{}", task.id),
        format!("Name:\t{}", task.name),
        format!("Service:\t{}", task.service),
        format!("Node:\t{}", cell::text(&task.node)),
        format!("Desired state:\t{}", task.desired_state),
        format!("State:\t{} since {}", task.state, task.since),
        format!("Health:\t{}", cell::text(&detail.health)),
        format!("Last health check:\t{}", cell::optional(check)),
        format!(
            "Message:\t{}",
            cell::text(&task.message.replace(char::is_control, " "))
        ),
        format!("Error:\t{}", cell::text(&task.error)),
        format!("Exit status:\t{}", cell::optional(task.exit)),
        format!("Process:\t{}", cell::optional(task.pid)),
        format!("Image:\t{}", cell::text(&task.image)),
        format!("Command:\t{}", task.command.join(" ")),
        format!("Mounts:\t{}", cell::list(&mounts)),
    ];
    let place =
        |it: &TaskNetwork| format!("Network {}:\t{}", it.network, cell::list(&it.addresses));
    lines.extend(task.networks.iter().map(place));
    align(&lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_the_image_without_its_digest() {
        let column = Task::HEADERS.iter().position(|header| *header == "IMAGE");
        for (image, shown) in [
            (
                "example.com:5000/app:1.2@sha256:0123",
                "example.com:5000/app:1.2",
            ),
            ("nginx:latest", "nginx:latest"),
            ("", "-"),
        ] {
            let task = Task {
                image: image.to_owned(),
                ..Task::example()
            };
            assert_eq!(task.cells(Width::Short)[column.unwrap()], shown);
        }
    }
}
