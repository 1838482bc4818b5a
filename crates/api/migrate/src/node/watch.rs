//! The thread in which a manager outlasts a command during its switch of ports.

use api::Client;
use tracing::{info, warn};

use crate::error::{Error, Result};
use crate::finding::Ignore;
use crate::session::{Migration, Options};

/// The futures of a command are not `Send`, so they get a runtime of their own.
pub(super) fn start(netd: Client, socket: String, ignore: Vec<Ignore>) -> Result<()> {
    let options = Options {
        socket,
        ignore,
        ..Options::default()
    };
    let watching = move || {
        let migration = Migration::new(
            netd,
            options,
            |step| info!("{step}"),
            |text| tracing::warn!("{text}"),
        );
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let watched = match builder.enable_all().build() {
            Ok(runtime) => runtime.block_on(Box::pin(migration.watch())),
            Err(error) => Err(Error::Watcher(error)),
        };
        if let Err(error) = watched {
            warn!(%error, "the ports of an interrupted `netctl migrate` may stay switched");
        }
    };
    let thread = std::thread::Builder::new().name("migrate".to_owned());
    let started = thread.spawn(watching);
    started.map(drop).map_err(Error::Watcher)
}
