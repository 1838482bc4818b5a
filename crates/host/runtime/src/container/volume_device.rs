//! The device of a volume with options, such as an export of a file server.
//!
//! mount(8) runs the helper of the type if there is one. Without one it passes the options to the kernel, which resolves no
//! names, and takes the address of an NFS server from `addr=` only.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use super::run;

/// Beside the files of a bind whose directory has been on another file system than the host's root.
const ON_DISK: &str = "on-disk";

/// Mounts the device that the options of Docker's local driver name.
pub(super) fn mount(options: &BTreeMap<String, String>, place: &Path) -> io::Result<()> {
    let option = |name: &str| options.get(name).map(String::as_str);
    let mut command = Command::new("mount");
    let kind = option("type");
    if let Some(kind) = kind {
        command.args(["-t", kind]);
    }
    if let Some(directory) = option("device")
        .map(Path::new)
        .filter(|it| it.is_absolute() && it.is_dir())
    {
        check_disk(directory, Path::new("/"), &place.with_file_name(ON_DISK))?;
    }
    let (device, options) = arguments(
        kind.unwrap_or_default(),
        option("device").or(kind).unwrap_or("none"),
        option("o").unwrap_or_default(),
        resolve,
    )?;
    if !options.is_empty() {
        command.args(["-o", &options]);
    }
    run(command.arg("--").arg(device).arg(place))
}

/// Refuses the empty mount point of a file system that has had the directory's files.
fn check_disk(directory: &Path, root: &Path, flag: &Path) -> io::Result<()> {
    if fs::metadata(directory)?.dev() != fs::metadata(root)?.dev() {
        return fs::write(flag, "");
    }
    if flag.exists() && fs::read_dir(directory)?.next().is_none() {
        let text = format!(
            "{} is empty, and its file system is not mounted",
            directory.display()
        );
        return Err(io::Error::other(text));
    }
    Ok(())
}

/// Device and options in a form that suits both helpers and the kernel.
fn arguments(
    kind: &str,
    device: &str,
    options: &str,
    resolve: impl Fn(&str) -> io::Result<IpAddr>,
) -> io::Result<(String, String)> {
    let stated = options.split(',').find_map(|it| it.strip_prefix("addr="));
    let stated = stated.map(bare);
    // Helpers expect the server in front of the export.
    let whole = match stated.filter(|_| device.starts_with(':')) {
        Some(server) if server.contains(':') => format!("[{server}]{device}"),
        Some(server) => format!("{server}{device}"),
        None => device.to_owned(),
    };
    let named = device.split_once(":/").map(|(server, _)| bare(server));
    let server = match kind {
        "nfs" | "nfs4" => stated.or(named.filter(|it| !it.is_empty())),
        "cifs" | "smb3" => stated,
        _ if whole == device => return Ok((whole, options.to_owned())),
        _ => None,
    };
    let address = server.map(resolve).transpose()?;
    let address = address.map(|it| format!("addr={it}"));
    let others = options
        .split_terminator(',')
        .filter(|it| !it.starts_with("addr="));
    let options: Vec<_> = address.as_deref().into_iter().chain(others).collect();
    Ok((whole, options.join(",")))
}

/// Removes the brackets around an IPv6 address.
fn bare(server: &str) -> &str {
    server.trim_matches(['[', ']'])
}

/// The address of a server; as in Docker, one of IPv4 if it has one.
fn resolve(server: &str) -> io::Result<IpAddr> {
    let found = (server, 0).to_socket_addrs();
    let found = found.map_err(|error| io::Error::other(format!("resolve {server}: {error}")))?;
    let first = found.map(|it| it.ip()).min_by_key(IpAddr::is_ipv6);
    first.ok_or_else(|| io::Error::other(format!("{server} has no address")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_point_of_a_missing_disk_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let point = tempfile::tempdir_in(&root).unwrap();
        let check = |it| check_disk(it, root.path(), &root.path().join(ON_DISK));
        check(point.path()).unwrap();
        check(Path::new("/proc")).unwrap();
        check(point.path()).unwrap_err();
    }

    #[test]
    fn the_kernel_gets_an_address_and_a_helper_the_server() {
        let resolve = |server: &str| Ok(server.parse().unwrap_or(IpAddr::from([192, 0, 2, 1])));
        for (given, expected) in [
            (
                "nfs :/x addr=192.0.2.9,ro",
                "192.0.2.9:/x addr=192.0.2.9,ro",
            ),
            ("nfs4 :/x ro,addr=files", "files:/x addr=192.0.2.1,ro"),
            ("nfs files:/x ", "files:/x addr=192.0.2.1"),
            (
                "nfs :/x addr=2001:db8::9",
                "[2001:db8::9]:/x addr=2001:db8::9",
            ),
            (
                "nfs [2001:db8::9]:/x ro",
                "[2001:db8::9]:/x addr=2001:db8::9,ro",
            ),
            (
                "cifs //f/x addr=f,pass=a,,b",
                "//f/x addr=192.0.2.1,pass=a,,b",
            ),
            ("ceph :/x addr=files,ro", "files:/x ro"),
            ("ext4 /dev/sdb1 addr=1", "/dev/sdb1 addr=1"),
        ] {
            let words: Vec<_> = given.split(' ').collect();
            let (device, options) = arguments(words[0], words[1], words[2], resolve).unwrap();
            assert_eq!(format!("{device} {options}"), expected);
        }
    }
}
