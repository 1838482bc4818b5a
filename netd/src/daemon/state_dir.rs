//! Preparation of the state directory at the start.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;

use tracing::warn;

use crate::config::{Config, instance};

/// Creates the directory, closes it to other users, and records an instance that no setting names. A failure does not stop
/// the start: the data plane reports a directory that it cannot use.
pub(super) fn prepare(config: &Config) {
    let directory = config.state_dir.display();
    if let Err(error) = make_private(config) {
        warn!(%directory, %error, "cannot close the state directory to other users");
    }
    if let Err(error) = workloads::Volumes::new(&config.state_dir).note_earlier_tasks() {
        warn!(%directory, %error, "cannot note the volumes of earlier tasks");
    }
    if config.is_instance_implied
        && let Err(error) = instance::record(&config.state_dir, &config.instance)
    {
        warn!(%directory, %error, "cannot record the instance in the state directory");
    }
}

fn make_private(config: &Config) -> io::Result<()> {
    const STICKY: u32 = 0o1000;
    let directory = &config.state_dir;
    fs::create_dir_all(directory)?;
    // Containers bind them as Docker's directories.
    for name in ["containers", "volumes"] {
        fs::create_dir_all(directory.join(name))?;
    }
    workloads::Volumes::new(directory).make_private()?;
    if fs::metadata(directory)?.permissions().mode() & STICKY != 0 {
        return Err(io::Error::other("it is shared by all users, like /tmp"));
    }
    fs::set_permissions(directory, Permissions::from_mode(0o700))
}
