//! Devices of containers.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use model::spec::HostAccess;
use rustix::fs::{major, minor};
use serde_json::{Value, json};

/// Where the host's devices are.
const DEVICES: &str = "/dev";
/// Directories there that every container has of its own.
const OWN: [&str; 4] = ["/dev/pts", "/dev/shm", "/dev/mqueue", "/dev/hugepages"];
/// Devices that every container may use, by type and number; `None` is any.
const USUAL: [(&str, Option<u32>, Option<u32>, &str); 10] = [
    ("c", None, None, "m"),
    ("b", None, None, "m"),
    ("c", Some(1), Some(3), "rwm"),
    ("c", Some(1), Some(5), "rwm"),
    ("c", Some(1), Some(7), "rwm"),
    ("c", Some(1), Some(8), "rwm"),
    ("c", Some(1), Some(9), "rwm"),
    ("c", Some(5), Some(0), "rwm"),
    ("c", Some(5), Some(2), "rwm"),
    ("c", Some(136), None, "rwm"),
];

/// Devices to create besides those that runtimes create by themselves, and what the control group allows.
pub(super) fn of(access: &HostAccess) -> io::Result<(Vec<Value>, Vec<Value>)> {
    if access.is_privileged {
        let mut files = Vec::new();
        find(Path::new(DEVICES), &mut files);
        let devices = files.iter().filter_map(|path| device(path, path).ok());
        let all = json!({"allow": true, "access": "rwm"});
        return Ok((devices.map(|(device, _)| device).collect(), vec![all]));
    }
    let mut rules = vec![json!({"allow": false, "access": "rwm"})];
    rules.extend(USUAL.iter().map(|(kind, major, minor, access)| {
        json!({"allow": true, "type": kind, "major": major, "minor": minor, "access": access})
    }));
    rules.extend(access.device_rules.iter().flat_map(|it| stated_rules(it)));
    let mut devices = Vec::new();
    for wanted in &access.devices {
        let (source, target) = (Path::new(&wanted.source), Path::new(&wanted.target));
        let mut below = Vec::new();
        if source.is_dir() {
            find(source, &mut below);
        }
        if !below.is_empty() {
            for path in below {
                let rest = path.strip_prefix(source).unwrap_or(&path);
                let (device, mut rule) = device(&path, &target.join(rest))?;
                rule["access"] = json!(wanted.permissions);
                devices.push(device);
                rules.push(rule);
            }
            continue;
        }
        let found = device(source, target);
        let (device, mut rule) = found.map_err(|error| {
            let text = format!(
                "error gathering device information while adding custom device {}: {error}",
                wanted.source
            );
            io::Error::new(error.kind(), text)
        })?;
        rule["access"] = json!(wanted.permissions);
        devices.push(device);
        rules.push(rule);
    }
    Ok((devices, rules))
}

/// Translates a valid `TYPE MAJOR:MINOR ACCESS`. Runtimes ignore the rest of a rule for the type `a`, so that becomes two.
fn stated_rules(text: &str) -> Vec<Value> {
    let [kind, major, minor, access] = text.split([' ', ':']).collect::<Vec<_>>()[..] else {
        return Vec::new();
    };
    let [major, minor] = [major, minor].map(|it| it.parse::<u32>().ok());
    let kinds = ["b", "c"]
        .into_iter()
        .filter(|it| ["a", it].contains(&kind));
    let rule = |kind| json!({"allow": true, "type": kind, "major": major, "minor": minor, "access": access});
    kinds.map(rule).collect()
}

/// A device as it is to be created, and the rule that allows its use.
pub(super) fn device(source: &Path, target: &Path) -> io::Result<(Value, Value)> {
    let metadata = fs::metadata(source)?;
    let kind = match metadata.file_type() {
        it if it.is_char_device() => "c",
        it if it.is_block_device() => "b",
        _ => return Err(io::Error::other("not a device node")),
    };
    let number = metadata.rdev();
    let (major, minor) = (major(number), minor(number));
    Ok((
        json!({
            "path": target,
            "type": kind,
            "major": major,
            "minor": minor,
            "fileMode": metadata.mode() & 0o777,
            "uid": metadata.uid(),
            "gid": metadata.gid(),
        }),
        json!({"allow": true, "type": kind, "major": major, "minor": minor}),
    ))
}

/// All devices below a directory; links are left out.
fn find(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let Ok(kind) = entry.file_type() else {
            continue;
        };
        if kind.is_dir() && !OWN.iter().any(|own| Path::new(own) == path) {
            find(&path, found);
        } else if (kind.is_char_device() || kind.is_block_device())
            && path != Path::new("/dev/console")
        {
            found.push(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::spec::Device;

    use super::*;

    #[test]
    fn devices_are_those_that_were_asked_for() {
        let (devices, rules) = of(&HostAccess::default()).unwrap();
        assert_eq!((devices.len(), rules.len()), (0, USUAL.len() + 1));
        let device = |source: &str| HostAccess {
            devices: vec![Device {
                source: source.to_owned(),
                target: "/dev/nothing".to_owned(),
                permissions: "r".to_owned(),
            }],
            ..HostAccess::default()
        };
        let (devices, rules) = of(&device("/dev/null")).unwrap();
        assert_eq!(devices[0]["path"], "/dev/nothing");
        let rule = rules.last().unwrap();
        assert_eq!((&rule["major"], &rule["access"]), (&json!(1), &json!("r")));
        let rule = json!({"allow": true, "type": "c", "major": 60, "minor": null, "access": "r"});
        assert_eq!(stated_rules("a 60:* r")[1], rule);
        assert_eq!(stated_rules("c 60:* r"), [rule]);
        // A directory stands for all of its devices.
        let (devices, _) = of(&device("/dev")).unwrap();
        let mut paths = devices.iter().map(|it| &it["path"]);
        assert!(paths.any(|it| it == "/dev/nothing/null"));
        for missing in ["/dev/no-such-device", "/etc"] {
            let error = of(&device(missing)).unwrap_err().to_string();
            assert!(error.contains(missing), "{error}");
        }
    }
}
