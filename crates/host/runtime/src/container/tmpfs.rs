//! File systems in memory.

use std::path::Path;

use serde_json::{Value, json};

use super::BadContainer;

/// Options that crun and runc both know as flags of the mount, or both pass to the kernel.
const FLAGS: &str = "exec noexec suid nosuid dev nodev sync async dirsync mand nomand atime noatime diratime nodiratime relatime
    norelatime strictatime nostrictatime private rprivate shared rshared slave rslave unbindable runbindable noswap inode32 inode64";

/// Refuses other options: runtimes have words of their own, such as `bind` and `tmpcopyup`.
pub(super) fn check(options: &[String]) -> Result<(), BadContainer> {
    let is_known = |option: &str| match option.split_once('=') {
        None => FLAGS.split_whitespace().any(|it| it == option),
        Some(("uid" | "gid", id)) => id.parse::<u32>().is_ok(),
        Some(("mode", mode)) => u16::from_str_radix(mode, 8).is_ok(),
        Some(("size" | "nr_blocks" | "nr_inodes", size)) => {
            let digits = size.strip_suffix(|it| "kKmMgGtT%".contains(it));
            digits.unwrap_or(size).parse::<u64>().is_ok()
        }
        Some(("mpol" | "huge", value)) => !value.is_empty() && !value.contains(','),
        Some(_) => false,
    };
    let unknown = options.iter().find(|it| !is_known(it));
    unknown.map_or(Ok(()), |it| Err(BadContainer::TmpfsOption(it.clone())))
}

/// The mount, by the runtime specification. Of two options that contradict each other, the last counts.
pub(super) fn mount(target: &Path, size: u64, mode: u32, access: &str, stated: &[String]) -> Value {
    let mut options = vec![access.to_owned(), format!("mode={mode:o}")];
    options.extend(["nosuid", "nodev", "noexec"].map(str::to_owned));
    if size > 0 {
        options.push(format!("size={size}"));
    }
    for option in stated {
        options.retain(|it| subject(it) != subject(option));
        options.push(option.clone());
    }
    json!({"destination": target, "type": "tmpfs", "source": "tmpfs", "options": options})
}

/// `exec` for `noexec`, `size` for `size=1m`.
fn subject(option: &str) -> &str {
    let name = option.split('=').next().unwrap_or_default();
    name.strip_prefix("no").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_replace_defaults() {
        let stated = ["exec", "size=10%", "uid=7"].map(String::from);
        check(&stated).unwrap();
        let expected = [
            "rw", "mode=755", "nosuid", "nodev", "exec", "size=10%", "uid=7",
        ];
        let mount = mount(Path::new("/run"), 5, 0o755, "rw", &stated);
        assert_eq!(mount["options"], json!(expected));
        for bad in ["rbind", "tmpcopyup", "uid=me", "size=1,exec", ""] {
            assert!(check(&[bad.to_owned()]).is_err(), "{bad}");
        }
    }
}
