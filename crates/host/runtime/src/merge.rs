//! The merge of a container's settings with those of its image, by Docker's rules. Running, health checks and descriptions all use it.

use std::time::Duration;

use images::{HealthCheck, ProcessDefaults};
use model::spec::{Health, Process};

/// Completes a process with the settings of its image. The result does not change if it is merged again.
///
/// A variable without a value hides the image's, and stays in the list. Times of the health check that neither side states are zero.
#[must_use]
pub fn with_image(mut process: Process, image: &ProcessDefaults) -> Process {
    if let Some(container) = &mut process.container {
        // The image's arguments belong to its entrypoint.
        if process.command.is_empty() && container.entrypoint.as_ref().is_none_or(Vec::is_empty) {
            process.command = image.cmd.clone().unwrap_or_default();
        }
        if container.entrypoint.is_none() {
            container.entrypoint.clone_from(&image.entrypoint);
        }
    }
    let is_unset = |it: &&String| !process.environment.iter().any(|own| name(own) == name(it));
    let inherited: Vec<_> = image.env.iter().flatten().filter(is_unset).collect();
    process.environment.extend(inherited.into_iter().cloned());
    for (name, value) in image.labels.iter().flatten() {
        let label = process.labels.entry(name.clone());
        label.or_insert_with(|| value.clone());
    }
    let signal = image.stop_signal.as_deref().unwrap_or_default();
    Process {
        user: text(process.user, &image.user),
        directory: text(process.directory, &image.working_dir),
        stop_signal: text(process.stop_signal, signal),
        health: match (process.health, image.healthcheck.as_ref().map(read)) {
            (Some(own), Some(image)) => Some(health(own, image)),
            (own, image) => own.or(image),
        },
        ..process
    }
}

fn name(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}

fn text(own: Option<String>, image: &str) -> Option<String> {
    Some(or(own.unwrap_or_default(), image.to_owned())).filter(|it| !it.is_empty())
}

fn or<T: Default + PartialEq>(own: T, image: T) -> T {
    if own == T::default() { image } else { own }
}

fn health(own: Health, image: Health) -> Health {
    Health {
        test: or(own.test, image.test),
        interval: or(own.interval, image.interval),
        timeout: or(own.timeout, image.timeout),
        retries: or(own.retries, image.retries),
        start_period: or(own.start_period, image.start_period),
        start_interval: or(own.start_interval, image.start_interval),
    }
}

fn read(check: &HealthCheck) -> Health {
    let time = |it: i64| Duration::from_nanos(it.try_into().unwrap_or_default());
    Health {
        test: match check.test.as_deref().unwrap_or_default() {
            [kind, command @ ..] if kind == "CMD" => command.to_vec(),
            [kind, text] if kind == "CMD-SHELL" => ["/bin/sh", "-c", text].map(Into::into).into(),
            [kind, ..] if kind == "NONE" => vec![kind.clone()],
            _ => Vec::new(),
        },
        interval: time(check.interval),
        timeout: time(check.timeout),
        retries: check.retries.try_into().unwrap_or_default(),
        start_period: time(check.start_period),
        start_interval: time(check.start_interval),
    }
}

#[cfg(test)]
mod tests {
    use model::spec::Container;

    use super::*;

    fn image() -> ProcessDefaults {
        let text = r#"{"Entrypoint": ["/entry"], "Cmd": ["serve"], "Env": ["A=1", "B=2", "C=3"], "User": "app", "WorkingDir": "/srv",
            "Labels": {"a": "image", "b": "image"}, "StopSignal": "SIGQUIT",
            "Healthcheck": {"Test": ["CMD-SHELL", "curl x"], "Interval": 2000000000}}"#;
        serde_json::from_str(text).unwrap()
    }

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn process(entrypoint: Option<&str>, command: &str) -> Process {
        Process {
            command: words(command),
            container: Some(Box::new(Container {
                entrypoint: entrypoint.map(words),
                ..Container::default()
            })),
            ..Process::default()
        }
    }

    #[test]
    fn another_entrypoint_gets_no_arguments_of_the_image() {
        for (entrypoint, command, expected) in [
            (None, "", "/entry serve"),
            (None, "sh -c y", "/entry sh -c y"),
            (Some("/other a"), "", "/other a"),
            (Some("/other"), "b", "/other b"),
            (Some(""), "sh", "sh"),
            (Some(""), "", "serve"),
        ] {
            let merged = with_image(process(entrypoint, command), &image());
            assert_eq!(with_image(merged.clone(), &image()), merged);
            let entrypoint = merged.container.unwrap().entrypoint.unwrap();
            assert_eq!([entrypoint, merged.command].concat(), words(expected));
        }
    }

    #[test]
    fn own_settings_win_one_by_one() {
        let own = Process {
            environment: words("B=own C"),
            user: Some("me".to_owned()),
            labels: [("a".to_owned(), "own".to_owned())].into(),
            health: Some(Health {
                retries: 7,
                ..read(&HealthCheck::default())
            }),
            ..process(None, "")
        };
        let merged = with_image(own, &image());
        assert_eq!(merged.environment, ["B=own", "C", "A=1"]);
        assert!(merged.labels.values().eq(["own", "image"]));
        let texts = [merged.user, merged.directory, merged.stop_signal];
        assert_eq!(texts.map(Option::unwrap), ["me", "/srv", "SIGQUIT"]);
        let health = merged.health.unwrap();
        assert_eq!(health.test, ["/bin/sh", "-c", "curl x"]);
        assert_eq!((health.interval.as_secs(), health.retries), (2, 7));
    }
}
