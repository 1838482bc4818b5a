//! Kernel settings under /proc/sys, of the calling thread's network namespace.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Initial buffer size, enough for most settings.
const ROOM: usize = 4096;

/// A setting cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("{action} sysctl {key}")]
pub(crate) struct SysctlError {
    action: &'static str,
    key: String,
    #[source]
    source: io::Error,
}

/// Reads `key`, a path below /proc/sys; `None` if this kernel does not have it.
pub(crate) fn read(key: &str) -> Result<Option<String>, SysctlError> {
    match read_at_once(&path(key)) {
        Ok(text) => Ok(Some(text.trim_end().to_owned())),
        Err(source) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(SysctlError {
            action: "read",
            key: key.to_owned(),
            source,
        }),
    }
}

/// Reads the whole value in one system call: for port lists, the kernel returns nothing on a second
/// read (`proc_do_large_bitmap` in kernel/sysctl.c).
fn read_at_once(path: &Path) -> io::Result<String> {
    let file = File::open(path)?;
    let mut buffer = vec![0; ROOM];
    loop {
        let length = file.read_at(&mut buffer, 0)?;
        if length < buffer.len() {
            buffer.truncate(length);
            return String::from_utf8(buffer).map_err(io::Error::other);
        }
        buffer.resize(length * 4, 0);
    }
}

/// Writes `value` to `key`.
pub(crate) fn write(key: &str, value: &str) -> Result<(), SysctlError> {
    // With a newline: the kernel ignores an empty write, which would not clear a list.
    fs::write(path(key), format!("{value}\n")).map_err(|source| SysctlError {
        action: "write",
        key: key.to_owned(),
        source,
    })
}

/// The interfaces with settings of a family, "ipv4" or "ipv6", except `all` and `default`.
pub(crate) fn interfaces(family: &str) -> Vec<String> {
    let entries = fs::read_dir(path(&format!("net/{family}/conf")));
    let entries = entries.into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| name != "all" && name != "default")
        .collect()
}

fn path(key: &str) -> PathBuf {
    Path::new("/proc/sys").join(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::testing::Namespace;

    #[test]
    fn values_longer_than_a_page_are_written_and_read_completely() {
        if !rustix::process::geteuid().is_root() {
            eprintln!("SKIPPED: needs root");
            return;
        }
        const PORTS: &str = "net/ipv4/ip_local_reserved_ports";
        for last in [1031_u16, 9001, 65_535] {
            let ports: Vec<_> = (1025..=last).step_by(2).map(|it| it.to_string()).collect();
            let list = ports.join(",");
            let read = Namespace::new().enter(|| {
                write(PORTS, &list).unwrap();
                read(PORTS).unwrap()
            });
            assert_eq!(read, Some(list));
        }
    }
}
