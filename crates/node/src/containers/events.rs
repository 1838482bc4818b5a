//! Events of containers that belong to no service, with Docker's attributes.

use runtime::Signal;

use super::{Container, Containers};

impl Containers {
    /// Notes what has happened to a container.
    pub fn emit(&self, action: &str, container: &Container) {
        self.emit_with(action, container, []);
    }

    /// Notes that a container is sent a signal.
    pub fn emit_kill(&self, container: &Container, signal: Signal) {
        self.emit_with("kill", container, [("signal", signal.number().to_string())]);
    }

    /// Notes that a container's process has ended.
    pub(super) fn emit_die(&self, container: &Container) {
        let record = container.record();
        if record.out_of_memory {
            self.emit("oom", container);
        }
        let times = record.finished.zip(record.started);
        let duration = times.and_then(|(end, start)| end.0.duration_since(start.0).ok());
        let seconds = duration.unwrap_or_default().as_secs();
        let attributes = [
            ("exitCode", record.exit.unwrap_or_default().to_string()),
            ("execDuration", seconds.to_string()),
        ];
        self.emit_with("die", container, attributes);
    }

    fn emit_with(
        &self,
        action: &str,
        container: &Container,
        attributes: impl IntoIterator<Item = (&'static str, String)>,
    ) {
        let record = container.record();
        let task = record.spec.task;
        let image = task.container.map(|it| it.image).unwrap_or_default();
        let attributes = attributes.into_iter();
        let attributes = attributes.map(|(name, value)| (name.to_owned(), value));
        let all = task.labels.into_iter().chain(attributes);
        let events = &self.0.events;
        events.container(action, container.id, (&record.name, &image), all);
    }
}
