//! AppArmor profiles of containers.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use model::spec::HostAccess;

use super::runtimes::find;
use super::{BadContainer, run, to};

const DEFAULT: &str = "netd-default";
const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
const LOADED: &str = "/sys/kernel/security/apparmor/profiles";

/// The profile for the runtime, which refuses one that is not loaded. Without AppArmor and its parser, containers have none
/// unless they name one.
pub(super) fn profile(access: &HostAccess) -> Result<Option<&str>, BadContainer> {
    let is_enabled =
        fs::read(ENABLED).is_ok_and(|it| it.starts_with(b"Y")) && Path::new(LOADED).exists();
    match access.apparmor.as_str() {
        "unconfined" => Ok(None),
        "" if access.is_privileged => Ok(None),
        "" | "docker-default" => {
            let Some(parser) = is_enabled.then(|| find("apparmor_parser")).flatten() else {
                return Ok(None);
            };
            load(&parser).map_err(to("load the AppArmor profile"))?;
            Ok(Some(DEFAULT))
        }
        name if is_enabled => Ok(Some(name)),
        name => Err(BadContainer::NoAppArmor(name.to_owned())),
    }
}

/// Replaces the profile of an earlier release, and loads it again if it was removed.
fn load(parser: &Path) -> io::Result<()> {
    static IS_CURRENT: Mutex<bool> = Mutex::new(false);
    let mut is_current = IS_CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
    if *is_current
        && fs::read_to_string(LOADED)?
            .split_whitespace()
            .any(|it| it == DEFAULT)
    {
        return Ok(());
    }
    // The profile fits into the pipe.
    let (profile, mut pipe) = io::pipe()?;
    pipe.write_all(include_bytes!("apparmor.profile"))?;
    drop(pipe);
    run(Command::new(parser)
        .args(["--replace", "--skip-cache"])
        .stdin(profile))?;
    *is_current = true;
    Ok(())
}
