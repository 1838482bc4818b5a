//! Single-valued options of containers.

use api::cluster::{Container, SecurityOption, TaskSpec};
use api::parse_size;
use clap::ValueEnum;

use super::cgroup::CgroupArgs;
use super::entries::{pairs, part};
use super::settings::{keep, set};
use crate::args::value::{Pair, pair, swap};

/// Settings of a service's containers. Without an image, tasks are processes on the host's file system.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ContainerArgs {
    /// Image to run in containers: nginx, or example.com:5000/app:1.2
    #[arg(long, value_name = "IMAGE")]
    pub(super) image: Option<String>,
    /// Swap per task besides its memory limit, such as 1g; -1 for unlimited [default: as much as the limit]
    #[arg(long, value_name = "BYTES", value_parser = swap, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// PID namespace: host shares the host's [default: private]
    #[arg(long, value_name = "MODE")]
    pid: Option<HostMode>,
    /// IPC namespace: host shares the host's [default: private]
    #[arg(long, value_name = "MODE")]
    ipc: Option<HostMode>,
    #[command(flatten)]
    settings: ContainerSettings,
}

/// Settings of any container. Those that are not given change nothing.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::args) struct ContainerSettings {
    /// Override the image's entrypoint with a command and its arguments; empty for none
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Mount the container's root file system read-only
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    read_only: Option<bool>,
    /// Run an init process that forwards signals and reaps children
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    init: Option<bool>,
    /// Allocate a pseudo-TTY
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    tty: Option<bool>,
    /// Grant all capabilities, devices and system calls: root in the container equals root on the host
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    privileged: Option<bool>,
    /// Log driver: json-file, local, none, journald, syslog, fluentd or gelf; a change drops the options of the previous driver
    /// [default: the node's]
    #[arg(long, value_name = "NAME")]
    log_driver: Option<String>,
    /// Option of the log driver: max-size=10m, max-file=3, syslog-address=udp://192.0.2.1:514
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair::<String>)]
    log_opt: Vec<Pair>,
    /// Security option: no-new-privileges, apparmor=PROFILE, seccomp=FILE, seccomp=unconfined for all system calls that the
    /// capabilities allow, or systempaths=unconfined to leave /proc and /sys unmasked
    #[arg(long, value_name = "OPTION", value_parser = security_option)]
    security_opt: Vec<SecurityOption>,
    /// GPUs of the node, by its CDI specifications: all, a number, or '"device=0,2"'; driver=amd for AMD's
    #[arg(long, value_name = "GPUS", value_parser = part(Container::add_gpus_option))]
    gpus: Vec<Container>,
    /// UTS namespace: host shares the host's name [default: private]
    #[arg(long, value_name = "MODE")]
    uts: Option<HostMode>,
    /// Cgroup namespace: host shows the host's cgroups [default: private with cgroup v2, else host]
    #[arg(long, value_name = "MODE")]
    cgroupns: Option<HostMode>,
    /// NIS domain name of the container, and the domain of its hostname in /etc/hosts
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
    /// Size of /dev/shm [default: 64m]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    shm_size: Option<u64>,
    /// OOM score adjustment, -1000 to 1000; higher is killed first
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    oom_score_adj: Option<i32>,
    #[command(flatten)]
    cgroup: CgroupArgs,
}

/// Whose namespace a container has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum HostMode {
    Host,
    Private,
}

fn is_host(mode: Option<HostMode>) -> Option<bool> {
    mode.map(|it| it == HostMode::Host)
}

impl ContainerArgs {
    /// Changes what is given, then what `more` changes. An image makes containers of processes on the host's file system;
    /// managers refuse other settings without one.
    pub(super) fn apply(self, task: &mut TaskSpec, more: impl FnOnce(&mut Container)) {
        let is_stated = task.container.is_some() || self.image.is_some();
        let mut container = task.container.take().unwrap_or_default();
        if let Some(image) = self.image {
            // Docker's clients note the platforms of the image that they set.
            task.placement.platforms.clear();
            container.image = image;
        }
        keep(&mut container.cgroup.swap_bytes, self.memory_swap);
        set(&mut container.host_processes, is_host(self.pid));
        set(&mut container.host_ipc, is_host(self.ipc));
        self.settings.apply(&mut container);
        more(&mut container);
        task.container = Some(container).filter(|it| is_stated || *it != Container::default());
    }
}

impl ContainerSettings {
    pub(in crate::args) fn apply(self, container: &mut Container) {
        keep(
            &mut container.entrypoint,
            self.entrypoint.as_deref().map(words),
        );
        set(&mut container.read_only, self.read_only);
        set(&mut container.init, self.init);
        set(&mut container.tty, self.tty);
        set(&mut container.privileged, self.privileged);
        if self.log_driver.is_some() && self.log_driver != container.log_driver {
            container.log_driver = self.log_driver;
            container.log_options.clear();
        }
        container.log_options.extend(pairs(self.log_opt));
        for option in self.security_opt {
            option.apply(container);
        }
        if !self.gpus.is_empty() {
            container.cdi_devices.retain(|it| !it.contains("/gpu="));
            let gpus = self.gpus.into_iter().flat_map(|it| it.cdi_devices);
            container.cdi_devices.extend(gpus);
        }
        set(&mut container.host_uts, is_host(self.uts));
        keep(&mut container.host_cgroups, is_host(self.cgroupns));
        set(&mut container.domain_name, self.domainname);
        set(&mut container.shm_size, self.shm_size);
        set(&mut container.oom_score, self.oom_score_adj);
        self.cgroup.apply(&mut container.cgroup);
    }
}

/// The words of a command, by spaces. Quotes join words, as in a shell.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let (mut word, mut quote) = (None::<String>, None);
    for letter in text.chars() {
        match quote {
            Some(end) if letter == end => quote = None,
            None if letter == '"' || letter == '\'' => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            None if letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// On a command line a seccomp profile is a file, and an empty AppArmor profile is an unset variable.
fn security_option(text: &str) -> Result<SecurityOption, String> {
    let option = match text.split_once(['=', ':']) {
        Some(("seccomp", file)) if !["unconfined", "builtin"].contains(&file) => {
            let profile = std::fs::read_to_string(file);
            let profile = profile.map_err(|error| format!("read {file}: {error}"))?;
            format!("seccomp={profile}").parse::<SecurityOption>()
        }
        _ => text.parse(),
    }?;
    if option == SecurityOption::AppArmor(String::new()) {
        return Err("expected the name of an AppArmor profile".to_owned());
    }
    if matches!(option, SecurityOption::Label(_)) {
        return Err("netd sets no SELinux labels".to_owned());
    }
    Ok(option)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_join_words() {
        assert_eq!(words(r#"sh -c "a b"'c' ''"#), ["sh", "-c", "a bc", ""]);
        assert!(words("").is_empty());
    }

    #[test]
    fn a_seccomp_profile_is_read_from_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let option = format!("seccomp={}", file.path().display());
        assert!(security_option(&option).is_err());
        std::fs::write(&file, "{}").unwrap();
        let profile = SecurityOption::Seccomp("{}".to_owned());
        assert_eq!(security_option(&option), Ok(profile));
    }
}
