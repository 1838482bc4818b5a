//! netd as buildah's OCI runtime: it passes each command on to the real one.
//!
//! Around a step it notes the container, so that an interrupted one can be removed, adds the build's proxy variables, and removes
//! mount points. buildah runs it in the bundle of the step.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use api::BuildSpec;
use serde_json::Value;
use tracing::warn;

use super::mount_points;

/// Links in the directory of a build: to netd, and to the real runtime.
const WRAPPER: &str = "netd-runtime";
const RUNTIME: &str = "runtime";
/// In that directory: the proxy variables, and for each container of the runtime a link from its ID to its bundle.
const PROXIES: &str = "proxies.json";
const STEPS: &str = "steps";
/// In a bundle.
const CONFIG: &str = "config.json";

/// Returns the program to give to buildah as its runtime.
pub(super) fn wrap(work: &Path, runtime: &Path, spec: &BuildSpec) -> io::Result<PathBuf> {
    let own = env::current_exe()?;
    // An upgrade may have replaced the file.
    symlink(
        own.to_string_lossy().trim_end_matches(" (deleted)"),
        work.join(WRAPPER),
    )?;
    symlink(runtime, work.join(RUNTIME))?;
    fs::create_dir(work.join(STEPS))?;
    let proxies = BTreeMap::from_iter(spec.arguments.iter().filter(|(name, _)| is_proxy(name)));
    fs::write(work.join(PROXIES), serde_json::to_vec(&proxies)?)?;
    Ok(work.join(WRAPPER))
}

/// Whether `RUN` gets an argument without `ARG`. Such an argument is neither in the image's history nor in a key of the cache.
pub(super) fn is_proxy(name: &str) -> bool {
    [
        "http_proxy",
        "https_proxy",
        "ftp_proxy",
        "no_proxy",
        "all_proxy",
    ]
    .into_iter()
    .any(|proxy| name == proxy || name == proxy.to_uppercase())
}

/// Runs a command of the OCI runtime, if buildah has started this process as that.
#[must_use]
pub fn run_as_runtime() -> Option<io::Result<()>> {
    let name = PathBuf::from(env::args_os().next()?);
    let work = name.parent().filter(|_| name.ends_with(WRAPPER))?;
    Some(run(work))
}

fn run(work: &Path) -> io::Result<()> {
    let mut runtime = Command::new(fs::read_link(work.join(RUNTIME))?);
    runtime.args(env::args_os().skip(1));
    let is = |verb| env::args_os().any(|argument| argument == verb);
    // Both commands end with the container's ID.
    let step = work
        .join(STEPS)
        .join(env::args_os().next_back().unwrap_or_default());
    if is("delete") {
        // First, so that no process of the step can still change a path.
        let status = runtime.status()?;
        if !status.success() {
            return Err(io::Error::other(status.to_string()));
        }
        fs::remove_file(step)?;
        return mount_points::remove();
    }
    if is("create") {
        symlink(env::current_dir()?, step)?;
        let mut config: Value = serde_json::from_slice(&fs::read(CONFIG)?)?;
        mount_points::note(&config)?;
        add_variables(
            &mut config,
            &serde_json::from_slice(&fs::read(work.join(PROXIES))?)?,
        );
        fs::write(CONFIG, config.to_string())?;
    }
    Err(runtime.exec())
}

/// Adds variables to the process of a step. Those of `ENV` take precedence.
fn add_variables(config: &mut Value, variables: &BTreeMap<String, String>) {
    let Some(environment) = config["process"]["env"].as_array_mut() else {
        return;
    };
    for (name, value) in variables {
        let prefix = format!("{name}=");
        let mut entries = environment.iter().filter_map(Value::as_str);
        if !entries.any(|entry| entry.starts_with(&prefix)) {
            environment.push(format!("{prefix}{value}").into());
        }
    }
}

/// Removes the control groups, runtime state and bundles of the steps that buildah has not ended. Their processes have ended
/// with buildah's PID namespace.
pub(super) fn remove_steps(work: &Path) {
    for step in fs::read_dir(work.join(STEPS))
        .into_iter()
        .flatten()
        .flatten()
    {
        let removed = fs::read_link(work.join(RUNTIME)).and_then(|runtime| {
            // It fails for a container that it has not finished creating, and after a reboot.
            Command::new(runtime)
                .env_clear()
                .arg("delete")
                .arg(step.file_name())
                .output()?;
            mounts::remove_tree(&fs::read_link(step.path())?)
        });
        if let Err(error) = removed {
            warn!(step = %step.path().display(), %error, "the container of an interrupted step stays");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_proxy_of_the_image_takes_precedence() {
        let mut config = json!({"process": {"env": ["no_proxy=image"]}});
        let variables = ["NO_PROXY", "no_proxy"].map(|name| (name.to_owned(), "client".to_owned()));
        add_variables(&mut config, &variables.into());
        assert_eq!(
            config["process"]["env"],
            json!(["no_proxy=image", "NO_PROXY=client"])
        );
    }
}
