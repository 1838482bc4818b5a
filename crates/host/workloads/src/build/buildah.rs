//! The command line of buildah, 1.28 or later. A value of a client is always the rest of an argument `--option=`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;
use std::{env, fmt, mem};

use api::{BuildEvent, BuildSpec, Feeder};
use images::Name;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process_group};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::time::timeout;

use super::context::{GENERATED, IGNORED};
use super::{ARCHIVE, BASE, BuildError, CONTEXT, DOCKERFILE, RESULT, invalid};

/// Programs of util-linux that start buildah. It dies with netd and does not inherit its protection from the OOM killer. In
/// PID and mount namespaces of its own, its processes and mounts end with it.
const LAUNCHER: &str = "--pdeathsig=KILL choom -n 0 -- unshare --pid --kill-child --mount-proc";
/// Of netd and of an image, if they have none.
pub(super) const DEFAULT_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Time for a cancelled buildah to remove its container and control groups.
const GRACE: Duration = Duration::from_secs(3);
/// Maximum bytes of output in one event.
const MAX_LINE: u64 = 64 << 10;

/// buildah with netd's storage, in the directory of one build.
#[derive(Debug)]
pub(super) struct Buildah {
    program: PathBuf,
    pub(super) version: Version,
    cache: PathBuf,
    work: PathBuf,
}

/// Major and minor number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub(super) u32, pub(super) u32);

impl Version {
    /// That of Debian 12.
    pub(super) const OLDEST: Self = Self(1, 28);

    /// Reads `buildah version 1.28.2 (…)`.
    fn supported(text: &str) -> Result<Self, BuildError> {
        let word = text
            .split_whitespace()
            .nth(2)
            .unwrap_or("of an unknown version");
        let mut numbers = word.split('.').map_while(|it| it.parse().ok());
        let version = numbers
            .next()
            .zip(numbers.next())
            .map(|it| Self(it.0, it.1));
        version
            .filter(|it| *it >= Self::OLDEST)
            .ok_or_else(|| BuildError::OldBuildah(word.to_owned()))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// The installed buildah. Blocks.
///
/// # Errors
/// When there is none, or it is too old.
pub fn installed() -> Result<(PathBuf, Version), BuildError> {
    let path = search_path();
    let mut programs = env::split_paths(&path).map(|it| it.join("buildah"));
    let program = programs
        .find(|it| it.is_file())
        .ok_or(BuildError::NoBuildah)?;
    let output = std::process::Command::new(&program)
        .arg("--version")
        .output()?;
    Ok((
        program,
        Version::supported(&String::from_utf8_lossy(&output.stdout))?,
    ))
}

fn search_path() -> std::ffi::OsString {
    env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into())
}

impl Buildah {
    pub(super) fn find(cache: &Path, work: &Path) -> Result<Self, BuildError> {
        let (program, version) = installed()?;
        Ok(Self {
            program,
            version,
            cache: cache.to_owned(),
            work: work.to_owned(),
        })
    }

    /// Whether the storage has an image.
    pub(super) async fn has(&self, id: &str) -> bool {
        self.ask(&["inspect", "--type=image", id]).await.is_ok()
    }

    /// Adds the image in [`BASE`] to the storage.
    pub(super) async fn import(&self) -> Result<(), BuildError> {
        let source = format!("dir:{BASE}");
        self.ask(&["pull", "--quiet", &source]).await
    }

    /// Writes an image to [`ARCHIVE`].
    pub(super) async fn export(&self, id: &str, name: Option<&Name>) -> Result<(), BuildError> {
        let name = name.map(|it| format!(":{it}")).unwrap_or_default();
        let target = format!("docker-archive:{ARCHIVE}{name}");
        self.ask(&["push", "--quiet", id, &target]).await
    }

    /// Removes the containers of all builds from the storage. Blocks.
    pub(super) fn remove_containers(&self) -> Result<(), BuildError> {
        succeeded(&self.command().as_std_mut().args(["rm", "--all"]).output()?)
    }

    /// Runs the build. Its output shows the names of the base images in place of their `ids`.
    pub(super) async fn build(
        &self,
        options: &[String],
        arguments: &BTreeMap<String, String>,
        ids: &[(&str, String)],
        output: &Feeder<BuildEvent>,
    ) -> Result<(), BuildError> {
        let (reader, writer) = io::pipe()?;
        let mut command = self.command();
        command.arg("build").args(options);
        // All users can read a command line. buildah takes the value of a name from its environment.
        command.args(arguments.keys().map(|name| format!("--build-arg={name}")));
        command.envs(arguments);
        command.arg(format!(
            "--build-context={GENERATED}={}",
            self.work.join(GENERATED).display()
        ));
        command.arg("--ignorefile").arg(self.work.join(IGNORED));
        // buildah looks for a relative path in the context, too.
        command.arg("--file").arg(self.work.join(DOCKERFILE));
        command.arg("--iidfile").arg(self.work.join(RESULT));
        command.arg(self.work.join(CONTEXT));
        let mut process = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        drop(command);
        let reader = pipe::Receiver::from_owned_fd(reader.into())?;
        let mut reader = BufReader::new(reader);
        let last = tokio::select! {
            last = forward(&mut reader, ids, output) => last?,
            () = output.closed() => {
                if let Some(group) = process.id().and_then(|it| Pid::from_raw(it.cast_signed())) {
                    // It may have ended just now.
                    let _ = kill_process_group(group, Signal::TERM);
                }
                let _ = timeout(GRACE, process.wait()).await;
                process.kill().await?;
                return Err(BuildError::Cancelled);
            }
        };
        let status = process.wait().await?;
        match message(&last) {
            _ if status.success() => Ok(()),
            "" => Err(BuildError::Buildah(format!("buildah: {status}"))),
            message => Err(BuildError::Buildah(message.to_owned())),
        }
    }

    async fn ask(&self, arguments: &[&str]) -> Result<(), BuildError> {
        succeeded(&self.command().args(arguments).output().await?)
    }

    fn command(&self) -> Command {
        let mut command = Command::new("setpriv");
        command.args(LAUNCHER.split(' ')).arg(&self.program);
        command.arg("--root").arg(self.cache.join("storage"));
        command.arg("--runroot").arg(self.cache.join("run"));
        command.args(["--storage-driver=overlay", "--cgroup-manager=cgroupfs"]);
        // For `ADD URL`.
        let is_proxy =
            |name: &std::ffi::OsStr| name.to_string_lossy().to_lowercase().ends_with("_proxy");
        command
            .env_clear()
            .envs(env::vars_os().filter(|it| is_proxy(&it.0)));
        command.env("PATH", search_path()).env("HOME", &self.work);
        // `RUN --mount=type=cache` keeps its directories there.
        command.env("TMPDIR", &self.cache);
        command.current_dir(&self.work).stdin(Stdio::null());
        command.process_group(0).kill_on_drop(true);
        command
    }
}

/// Sends the output line by line, and returns the last line that has text.
async fn forward(
    reader: &mut BufReader<pipe::Receiver>,
    ids: &[(&str, String)],
    output: &Feeder<BuildEvent>,
) -> io::Result<String> {
    let (mut bytes, mut last) = (Vec::new(), String::new());
    while (&mut *reader)
        .take(MAX_LINE)
        .read_until(b'\n', &mut bytes)
        .await?
        > 0
    {
        let mut line = String::from_utf8_lossy(&mem::take(&mut bytes)).into_owned();
        if line.contains("STEP ") {
            // Values may have secrets from `--build-arg`.
            let start = line.split_once('=').map(|it| it.0);
            if let Some(start) = start.filter(|it| it.contains(": ENV ") || it.contains(": ARG ")) {
                line = format!("{start}=…\n");
            }
            line = ids
                .iter()
                .fold(line, |line, (name, id)| line.replace(id, name));
        }
        if !line.trim().is_empty() {
            last.clone_from(&line);
        }
        // The caller notices a client that has gone.
        let _ = output.send(vec![BuildEvent::Output(line)]).await;
    }
    Ok(last)
}

fn succeeded(output: &Output) -> Result<(), BuildError> {
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(BuildError::Buildah(format!("buildah: {}", message(&text))))
}

fn message(text: &str) -> &str {
    text.trim().trim_start_matches("Error: ")
}

/// The options of `buildah build`, except those of `network`.
pub(super) fn options(spec: &BuildSpec, runtime: &Path) -> Result<Vec<String>, BuildError> {
    // Only Docker's format has HEALTHCHECK, ONBUILD and SHELL. Raw sockets would see the host's traffic.
    let fixed = "--format=docker --pull=never --force-rm --identity-label=false --http-proxy=false --cap-drop=NET_RAW";
    let mut all: Vec<_> = fixed.split(' ').map(str::to_owned).collect();
    let mut add = |option: &str, value: &dyn fmt::Display| all.push(format!("--{option}={value}"));
    add("runtime", &runtime.display());
    add("no-cache", &spec.skips_cache);
    // Without layers, all steps of a stage become one layer.
    add("layers", &!spec.squashes);

    // `--add-host` and `--ulimit` are lists with commas.
    for name in spec
        .hosts
        .iter()
        .map(|(name, _)| name)
        .chain(&spec.gateway_hosts)
    {
        word("host", name)?;
    }
    let limits = &spec.limits;
    for (name, (soft, hard)) in &limits.ulimits {
        add(
            "ulimit",
            &format_args!("{}={soft}:{hard}", word("ulimit", name)?),
        );
    }
    // buildah 1.43 fails where it may not raise them.
    for (name, resource) in [("nofile", Resource::Nofile), ("nproc", Resource::Nproc)] {
        if let Some(most) = getrlimit(resource)
            .maximum
            .filter(|it| *it < 1 << 20 && !limits.ulimits.contains_key(name))
        {
            add("ulimit", &format_args!("{name}={most}:{most}"));
        }
    }
    let number = |it: Option<i64>| it.map(|it| it.to_string());
    for (option, value) in [
        ("memory", number(limits.memory_bytes)),
        ("memory-swap", number(limits.memory_swap_bytes)),
        ("shm-size", number(limits.shm_bytes)),
        ("cpu-shares", number(limits.cpu_shares)),
        ("cpu-period", number(limits.cpu_period_us)),
        ("cpu-quota", number(limits.cpu_quota_us)),
        ("cpuset-cpus", limits.cpus.clone()),
        ("cpuset-mems", limits.memory_nodes.clone()),
        ("cgroup-parent", limits.cgroup_parent.clone()),
    ] {
        if let Some(value) = value {
            add(option, &value);
        }
    }
    Ok(all)
}

fn word<'a>(what: &'static str, text: &'a str) -> Result<&'a str, BuildError> {
    let is_word = !text.is_empty()
        && text
            .chars()
            .all(|it| it.is_alphanumeric() || "-_.".contains(it));
    is_word.then_some(text).ok_or_else(|| invalid(what, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_unknown_versions_are_refused() {
        assert_eq!(
            Version::supported("buildah version 1.43.0 (image-spec 1.1.1)").unwrap(),
            Version(1, 43)
        );
        for text in ["buildah version 1.23.1", "buildah version 1.9", ""] {
            assert!(
                Version::supported(text)
                    .unwrap_err()
                    .to_string()
                    .contains("1.28 or later")
            );
        }
    }

    #[test]
    fn values_of_clients_are_no_options() {
        let text = || "--volume=/:/host".to_owned();
        let mut spec = BuildSpec::default();
        (spec.limits.cpus, spec.limits.cgroup_parent) = (Some(text()), Some(text()));
        let all = options(&spec, Path::new("runc")).unwrap();
        assert!(
            all.iter()
                .all(|it| it.starts_with("--") && !it.starts_with("--volume"))
        );
        spec.hosts
            .push(("a:1.1.1.1,b".to_owned(), [192, 0, 2, 1].into()));
        options(&spec, Path::new("runc")).unwrap_err();
    }
}
