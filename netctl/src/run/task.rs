//! `netctl task`.

use std::io::Write;

use api::{Client, ClientError, NodeApi as _};

use super::each::each;
use super::logs::{self, Origin};
use super::print;
use crate::args::Verbs;
use crate::args::managed::TaskVerb;
use crate::failure::Failure;
use crate::noun::task::{Detail, describe};

pub(super) async fn execute(
    client: &Client,
    verb: TaskVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        TaskVerb::Known(Verbs::Ls { filter, list }) => {
            let mut tasks = client.tasks().await?;
            tasks.retain(|it| filter.takes(it));
            print::rows(&tasks, &list, out)
        }
        TaskVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| detail(client, name)).await?;
            found.show(&format, describe, out)
        }
        TaskVerb::Logs(it) => logs::show(client, Origin::Task, &it, out).await,
    }
}

/// A task with its mounts, and with its health if its node answers.
async fn detail(client: &Client, name: &str) -> Result<Detail, ClientError> {
    let task = client.task(name).await?;
    let spec = match &task.spec {
        Some(spec) => (**spec).clone(),
        None => client.service(&task.service_id).await?.spec.task,
    };
    let container = match spec.container {
        Some(_) if task.state == "running" || task.state == "starting" => {
            Some(client.task_container(&task.id).await)
        }
        Some(_) | None => None,
    };
    Ok(Detail::new(task, spec, container))
}
