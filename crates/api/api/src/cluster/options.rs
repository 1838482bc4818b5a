//! Docker's options in their text forms, for netctl and for Docker's clients: hosts, devices, GPUs and resource limits.
//!
//! Each form has one parser. None of them reads a file or the environment.

use super::{Cgroup, Container, Device, ExtraHost, Ulimit};

/// Stands for the node's address in `--add-host`.
const HOST_GATEWAY: &str = "host-gateway";
/// Maximum number of GPUs in a request.
const MAX_GPUS: i64 = 1024;

/// The value of an option cannot be read. Clients look for some of the texts, which are Docker's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// The name or the address of a host is missing.
    #[error("bad format for add-host: {0:?}")]
    Host(String),
    /// The address of a host is no IP address.
    #[error("invalid IP address in add-host: {0:?}")]
    HostAddress(String),
    /// The address of a published port is no IP address.
    #[error("invalid IP address: {0}")]
    Address(String),
    /// A text is no port or range of ports.
    #[error("invalid port specification: {0:?}")]
    Port(String),
    /// Two ranges of ports differ in length.
    #[error("both ranges must have the same number of ports, such as 8000-8010:80-90")]
    Ranges,
    /// netd does not forward this protocol.
    #[error("invalid protocol {0:?}: expected tcp or udp")]
    Protocol(String),
    /// A device has too many parts, or unknown permissions.
    #[error("invalid device specification {0:?}: expected SOURCE:TARGET:rwm or a CDI name")]
    Device(String),
    /// There is no such driver for GPUs.
    #[error("could not select device driver {0:?}: expected nvidia, amd or cdi")]
    Driver(String),
    /// GPUs are both counted and named.
    #[error("cannot set both Count and DeviceIDs on device request")]
    CountAndIds,
    /// Swap is limited, and memory is not.
    #[error("You should always set the Memory limit when using Memoryswap limit, see usage")]
    SwapWithoutMemory,
    /// The limit of memory and swap together is below that of memory.
    #[error("Minimum memoryswap limit should be larger than memory limit, see usage")]
    SwapBelowMemory,
    /// The label for a service's affinity is not a number.
    #[error("label netd.affinity: {0} is not a number of seconds")]
    Affinity(String),
    /// The value has another form.
    #[error("invalid value {text:?}: expected {expected}")]
    Value {
        /// The value.
        text: String,
        /// Its forms.
        expected: &'static str,
    },
    /// There is no such key in a list of fields.
    #[error("unknown field {0}")]
    Field(String),
    /// A necessary field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A field of a mount belongs to another type.
    #[error("cannot mix '{0}-*' options with mount type '{1}'")]
    Mixed(String, &'static str),
}

impl OptionError {
    pub(super) fn value(text: &str, expected: &'static str) -> Self {
        let text = text.to_owned();
        Self::Value { text, expected }
    }
}

impl Container {
    /// Adds `NAME:ADDRESS` or `NAME=ADDRESS` to `/etc/hosts`. The address may stand in brackets, or be `host-gateway`.
    ///
    /// # Errors
    /// When the text has another form.
    pub fn add_host(&mut self, text: &str) -> Result<(), OptionError> {
        let parts = text.split_once('=').or_else(|| text.split_once(':'));
        let is_name = |name: &str| {
            !name.is_empty() && !name.contains(|it: char| it == ':' || it.is_whitespace())
        };
        let (name, address) = parts
            .filter(|(name, _)| is_name(name))
            .ok_or_else(|| OptionError::Host(text.to_owned()))?;
        self.add_name(name, address)
    }

    /// Adds a line of `/etc/hosts`, as services state it: `ADDRESS NAME…`. Some clients send `NAME:ADDRESS` instead.
    ///
    /// # Errors
    /// When the line has another form.
    pub fn add_hosts_line(&mut self, line: &str) -> Result<(), OptionError> {
        match line.split_whitespace().collect::<Vec<_>>().as_slice() {
            [] => Err(OptionError::Host(line.to_owned())),
            [pair] => self.add_host(pair),
            [address, names @ ..] => names.iter().try_for_each(|it| self.add_name(it, address)),
        }
    }

    fn add_name(&mut self, name: &str, address: &str) -> Result<(), OptionError> {
        let name = name.to_owned();
        if address == HOST_GATEWAY {
            self.gateway_hosts.push(name);
            return Ok(());
        }
        let invalid = |_| OptionError::HostAddress(address.to_owned());
        let address = without_brackets(address).parse().map_err(invalid)?;
        self.hosts.push(ExtraHost { name, address });
        Ok(())
    }

    /// Adds a device of the host, or one by its CDI name. An empty target is the source; empty permissions are all.
    pub fn add_device(&mut self, source: &str, target: &str, permissions: &str) {
        if is_cdi_name(source) {
            self.cdi_devices.push(source.to_owned());
            return;
        }
        let or = |text: &str, other: &str| if text.is_empty() { other } else { text }.to_owned();
        self.devices.push(Device {
            source: source.to_owned(),
            target: or(target, source),
            permissions: or(permissions, "rwm"),
        });
    }

    /// Adds `SOURCE:TARGET:PERMISSIONS`, of which the latter two are optional, or a CDI name.
    ///
    /// # Errors
    /// When the text has another form.
    pub fn add_device_option(&mut self, text: &str) -> Result<(), OptionError> {
        let is_mode = |text: &str| text.chars().all(|it| "rwm".contains(it));
        let (source, target, permissions) = match *text.split(':').collect::<Vec<_>>() {
            _ if is_cdi_name(text) => (text, "", ""),
            [source] => (source, "", ""),
            [source, mode] if is_mode(mode) => (source, "", mode),
            [source, target] if target.starts_with('/') => (source, target, ""),
            [source, target, mode] if is_mode(mode) => (source, target, mode),
            _ => return Err(OptionError::Device(text.to_owned())),
        };
        self.add_device(source, target, permissions);
        Ok(())
    }

    /// Adds GPUs as CDI devices: those of `ids`, or the first `count`, or all for -1. The default driver is `nvidia`.
    ///
    /// # Errors
    /// When there is no such driver, or the GPUs are both counted and named.
    pub fn add_gpus(
        &mut self,
        driver: &str,
        count: i64,
        ids: &[String],
    ) -> Result<(), OptionError> {
        let kind = match driver {
            "" | "nvidia" => Some("nvidia.com/gpu"),
            "amd" => Some("amd.com/gpu"),
            "cdi" => None,
            _ => return Err(OptionError::Driver(driver.to_owned())),
        };
        let ids = match count {
            0 => ids.to_vec(),
            _ if !ids.is_empty() => return Err(OptionError::CountAndIds),
            -1 => vec!["all".to_owned()],
            1..=MAX_GPUS => (0..count).map(|it| it.to_string()).collect(),
            _ => return Err(OptionError::value(&count.to_string(), "a number of GPUs")),
        };
        for id in ids {
            self.cdi_devices.push(match kind {
                _ if is_cdi_name(&id) => id,
                Some(kind) => format!("{kind}={id}"),
                None => return Err(OptionError::value(&id, "VENDOR/CLASS=NAME")),
            });
        }
        Ok(())
    }

    /// Adds the GPUs of `--gpus`: `all`, `2`, or fields such as `driver=amd,"device=0,1"`.
    ///
    /// # Errors
    /// When the text has another form.
    pub fn add_gpus_option(&mut self, text: &str) -> Result<(), OptionError> {
        let (mut driver, mut count, mut ids) = (String::new(), None, Vec::new());
        for field in fields(text)? {
            match field.split_once('=').unwrap_or(("count", &field)) {
                ("count", "all") => count = Some(-1),
                ("count", value) => {
                    let invalid = |_| OptionError::value(value, "all or a number of GPUs");
                    count = Some(value.parse().map_err(invalid)?);
                }
                ("driver", value) => value.clone_into(&mut driver),
                ("device", value) => ids.extend(value.split(',').map(str::to_owned)),
                // A CDI device brings the libraries for all capabilities.
                ("capabilities", _) => {}
                (name, _) => return Err(OptionError::Field(name.to_owned())),
            }
        }
        self.add_gpus(&driver, count.unwrap_or(ids.is_empty().into()), &ids)
    }

    /// Sets a resource limit: `nofile=1024:4096`, or one number for both; -1 is unlimited.
    ///
    /// # Errors
    /// When the text has another form.
    pub fn add_ulimit(&mut self, text: &str) -> Result<(), OptionError> {
        let invalid = || OptionError::value(text, "NAME=SOFT:HARD");
        let (name, value) = text.split_once('=').ok_or_else(invalid)?;
        let (soft, hard) = value.split_once(':').unwrap_or((value, value));
        let number = |text: &str| match text {
            "-1" | "unlimited" => Ok(u64::MAX),
            _ => text.parse().map_err(|_| invalid()),
        };
        let (soft, hard) = (number(soft)?, number(hard)?);
        self.ulimits.insert(name.to_owned(), Ulimit { soft, hard });
        Ok(())
    }
}

impl Cgroup {
    /// Applies `--memory-swap`, the limit of memory and swap together, while the memory limit changes from `before` to
    /// `memory`. A negative total is unlimited; 0 keeps the total that was stated earlier.
    ///
    /// # Errors
    /// When the total is below the memory limit, or there is none.
    pub fn set_total_swap(
        &mut self,
        total: i64,
        (before, memory): (u64, u64),
    ) -> Result<(), OptionError> {
        let total = match (total, self.swap_bytes) {
            (0, Some(swap @ 0..)) => swap.saturating_add_unsigned(before),
            (0, _) => return Ok(()),
            _ => total,
        };
        let swap = total.saturating_sub_unsigned(memory);
        self.swap_bytes = Some(match total {
            ..0 => -1,
            _ if memory == 0 => return Err(OptionError::SwapWithoutMemory),
            _ if swap < 0 => return Err(OptionError::SwapBelowMemory),
            _ => swap,
        });
        Ok(())
    }
}

/// Whether a text names a device of the Container Device Interface: `VENDOR/CLASS=NAME`.
#[must_use]
pub fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str| {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_-.:".contains(it);
        word.starts_with(|it: char| it.is_ascii_alphanumeric()) && word.chars().all(is_allowed)
    };
    let parts = text.split_once('/');
    let parts = parts.and_then(|(vendor, rest)| Some((vendor, rest.split_once('=')?)));
    parts.is_some_and(|(vendor, (class, name))| [vendor, class, name].into_iter().all(is_word))
}

/// The fields of a line of CSV: one with commas is quoted.
pub(super) fn fields(text: &str) -> Result<Vec<String>, OptionError> {
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let record = reader.headers().ok().filter(|it| !it.is_empty());
    let record = record.ok_or_else(|| OptionError::value(text, "NAME=VALUE,…"))?;
    Ok(record.iter().map(str::to_owned).collect())
}

/// A Boolean in one of Go's spellings.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

pub(crate) fn without_brackets(address: &str) -> &str {
    let inner = address
        .strip_prefix('[')
        .and_then(|it| it.strip_suffix(']'));
    inner.unwrap_or(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Add = fn(&mut Container, &str) -> Result<(), OptionError>;

    fn with(add: Add, text: &str) -> Result<Container, OptionError> {
        let mut container = Container::default();
        add(&mut container, text).map(|()| container)
    }

    #[test]
    fn every_form_of_a_host_has_the_same_meaning() {
        let expected = with(Container::add_hosts_line, "2001:db8::1\tdb").unwrap();
        assert_eq!(expected.hosts[0].name, "db");
        for text in ["db:2001:db8::1", "db=2001:db8::1", "db:[2001:db8::1]"] {
            assert_eq!(with(Container::add_host, text).unwrap(), expected);
            assert_eq!(with(Container::add_hosts_line, text).unwrap(), expected);
        }
        let node = with(Container::add_hosts_line, "host-gateway a b").unwrap();
        assert_eq!(node.gateway_hosts, ["a", "b"]);
        let node = with(Container::add_host, "a=host-gateway").unwrap();
        assert_eq!(node.gateway_hosts, ["a"]);
        for bad in ["db", ":192.0.2.1", "db:", "a\nb:192.0.2.1", "db:[::1"] {
            assert!(with(Container::add_host, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_device_is_a_path_or_a_cdi_name() {
        let read = |text| {
            let container = with(Container::add_device_option, text).unwrap();
            let paths = container.devices.into_iter();
            let paths = paths.flat_map(|it| [it.source, it.target, it.permissions]);
            let all: Vec<_> = paths.chain(container.cdi_devices).collect();
            all.join(" ")
        };
        assert_eq!(read("/dev/fuse"), "/dev/fuse /dev/fuse rwm");
        assert_eq!(read("/dev/fuse:r"), "/dev/fuse /dev/fuse r");
        assert_eq!(read("/dev/sda:/dev/xvda:rw"), "/dev/sda /dev/xvda rw");
        assert_eq!(read("nvidia.com/gpu=0:1"), "nvidia.com/gpu=0:1");
        assert_eq!(read("/dev/a=b"), "/dev/a=b /dev/a=b rwm");
        for bad in ["a:b:c:d", "/dev/fuse:x", "/dev/a:/dev/b:x"] {
            assert!(with(Container::add_device_option, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn gpus_are_cdi_devices() {
        for (text, expected) in [
            ("all", "nvidia.com/gpu=all"),
            ("2", "nvidia.com/gpu=0 nvidia.com/gpu=1"),
            ("capabilities=compute", "nvidia.com/gpu=0"),
            (r#"driver=amd,"device=1,3""#, "amd.com/gpu=1 amd.com/gpu=3"),
            ("driver=cdi,device=a.org/b=c", "a.org/b=c"),
        ] {
            let container = with(Container::add_gpus_option, text).unwrap();
            assert_eq!(container.cdi_devices.join(" "), expected);
        }
        for bad in ["", "-2", "99999", "driver=x", "2,device=0", "driver=cdi"] {
            assert!(with(Container::add_gpus_option, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_total_of_memory_and_swap_stays_when_memory_changes() {
        let mut cgroup = Cgroup::default();
        let mut set = |total, memory| {
            cgroup
                .set_total_swap(total, memory)
                .map(|()| cgroup.swap_bytes)
        };
        assert_eq!(set(0, (0, 100)), Ok(None));
        assert_eq!(set(150, (100, 100)), Ok(Some(50)));
        assert_eq!(set(0, (100, 140)), Ok(Some(10)));
        assert_eq!(set(0, (140, 160)), Err(OptionError::SwapBelowMemory));
        assert_eq!(set(0, (140, 0)), Err(OptionError::SwapWithoutMemory));
        assert_eq!(set(-1, (140, 0)), Ok(Some(-1)));
    }

    #[test]
    fn a_ulimit_has_one_number_or_two() {
        let limit = |text| with(Container::add_ulimit, text).map(|it| it.ulimits["nofile"]);
        let both = |soft, hard| Ok(Ulimit { soft, hard });
        assert_eq!(limit("nofile=1024:-1"), both(1024, u64::MAX));
        assert_eq!(limit("nofile=5"), both(5, 5));
        assert!(limit("nofile").is_err() && limit("nofile=1:2:3").is_err());
    }
}
