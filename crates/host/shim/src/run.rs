//! The last steps of a process before it is the task's: control groups, user, environment.

use std::collections::BTreeMap;
use std::env::set_current_dir;
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Error, Result};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Gid, Group, Uid, User, initgroups, setgid, setgroups, setsid, setuid};
use rustix::thread::{
    CapabilitySet, capabilities, capability_is_in_bounding_set,
    remove_capability_from_bounding_set, set_capabilities,
};
use shim::{Exit, Task};

use crate::init::report;
use crate::setup::Setup;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Becomes the task's command, or another one in its place, which then dies with its parent. Returns only why it
/// cannot; that is reported to the first process too, which is at stdin of the task's own command.
pub(crate) fn become_command(settings: &str, other: &[&str]) -> Error {
    let channel = io::stdin().as_fd().try_clone_to_owned();
    let error = match prepare(Path::new(settings), other) {
        Ok(mut command) => {
            let name = command.get_program().display().to_string();
            let error = command.exec();
            // Docker's command line has the image in the place of the command.
            let is_image = error.kind() == io::ErrorKind::NotFound && name.contains(':');
            let hint = if is_image {
                ", which is not a command: --image runs an image"
            } else {
                ""
            };
            Error::from(error).context(format!("run {name}{hint}"))
        }
        Err(error) => error,
    };
    if let Ok(channel) = channel
        && other.is_empty()
    {
        // This process ends either way, and its end is reported by others.
        let _ = report(
            &mut File::from(channel),
            &Exit::Failed(format!("{error:#}")),
        );
    }
    error
}

fn prepare(settings: &Path, other: &[&str]) -> Result<Command> {
    let task = Setup::enter(settings)?;
    // The daemon is spared when memory runs out, its tasks are not. It is as it is where nobody is.
    let _ = fs::write("/proc/self/oom_score_adj", "0");
    let identity = Identity::find(task.user.as_deref().unwrap_or("0"))?;
    if let Some(allowed) = task.capabilities {
        limit(allowed).context("drop capabilities")?;
    }
    identity.assume().context("change the user")?;
    if !other.is_empty() {
        set_pdeathsig(Signal::SIGKILL)?;
    }
    SigSet::empty().thread_set_mask()?;
    // `kill 0` means the task, not its shim.
    setsid().context("make a session")?;
    let mut words = task.command.iter().map(String::as_str).collect::<Vec<_>>();
    if !other.is_empty() {
        words = other.to_vec();
    }
    let (program, arguments) = words.split_first().context("there is no command")?;
    let directory = task.directory.as_deref().unwrap_or(Path::new("/"));
    let enter = || format!("enter {}", directory.display());
    set_current_dir(directory).with_context(enter)?;
    let mut command = Command::new(program);
    if other.is_empty() {
        command.stdin(Stdio::null());
    }
    command
        .args(arguments)
        .env_clear()
        .envs(environment(&task, &identity));
    Ok(command)
}

/// Removes all other capabilities from the bounding set.
fn limit(allowed: u64) -> Result<()> {
    for number in 0..u64::BITS {
        let capability = CapabilitySet::from_bits_retain(1 << number);
        let is_other = allowed >> number & 1 == 0;
        // The kernel does not know all numbers.
        if is_other && capability_is_in_bounding_set(capability).unwrap_or_default() {
            remove_capability_from_bounding_set(capability)?;
        }
    }
    let mut sets = capabilities(None)?;
    sets.inheritable = CapabilitySet::empty();
    Ok(set_capabilities(None, sets)?)
}

fn environment(task: &Task, identity: &Identity) -> BTreeMap<String, String> {
    let mut all = BTreeMap::from([
        ("PATH".to_owned(), PATH.to_owned()),
        ("HOME".to_owned(), identity.home.display().to_string()),
    ]);
    if let Some(hostname) = &task.hostname {
        all.insert("HOSTNAME".to_owned(), hostname.clone());
    }
    for entry in &task.environment {
        match entry.split_once('=') {
            Some((name, value)) => all.insert(name.to_owned(), value.to_owned()),
            None => all.remove(entry),
        };
    }
    all
}

/// Who a process is.
struct Identity {
    user: Uid,
    group: Gid,
    /// The name by which further groups are found, unless the group was chosen.
    name: Option<String>,
    home: PathBuf,
}

impl Identity {
    /// Finds `USER` or `USER:GROUP`, each a name or a number.
    fn find(text: &str) -> Result<Self> {
        let (user, group) = match text.split_once(':') {
            Some((user, group)) => (user, Some(group)),
            None => (text, None),
        };
        let number = user.parse().ok().map(Uid::from_raw);
        let known = match number {
            Some(number) => User::from_uid(number)?,
            None => User::from_name(user)?,
        };
        let unknown = || format!("there is no user {user}");
        let mut identity = Self {
            user: known
                .as_ref()
                .map(|user| user.uid)
                .or(number)
                .with_context(unknown)?,
            group: known.as_ref().map_or(Gid::from_raw(0), |user| user.gid),
            home: known.as_ref().map_or("/".into(), |user| user.dir.clone()),
            name: known.map(|user| user.name),
        };
        if let Some(group) = group {
            identity.name = None;
            identity.group = match group.parse() {
                Ok(number) => Gid::from_raw(number),
                Err(_) => Group::from_name(group)?
                    .map(|group| group.gid)
                    .with_context(|| format!("there is no group {group}"))?,
            };
        }
        Ok(identity)
    }

    fn assume(&self) -> Result<()> {
        match &self.name {
            Some(name) => initgroups(&CString::new(name.as_str())?, self.group)?,
            None => setgroups(&[self.group])?,
        }
        setgid(self.group)?;
        setuid(self.user)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_names_or_numbers() {
        let find = |text| {
            let identity = Identity::find(text).unwrap();
            (identity.user.as_raw(), identity.group.as_raw())
        };
        assert_eq!(find("root"), (0, 0));
        assert_eq!(find("123456"), (123_456, 0));
        assert_eq!(find("123456:7"), (123_456, 7));
        assert_eq!(find("0:daemon"), (0, 1));
        assert!(Identity::find("nobody-knows-me").is_err());
    }

    #[test]
    fn the_last_value_of_a_name_counts() {
        let task = Task {
            environment: ["A=1", "PATH=/x", "A=2=3", "HOME"].map(Into::into).into(),
            ..Task::default()
        };
        let all = environment(&task, &Identity::find("0").unwrap());
        assert_eq!(all["A"], "2=3");
        assert_eq!(all["PATH"], "/x");
        assert!(!all.contains_key("HOME"));
    }
}
