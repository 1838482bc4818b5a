//! The `resolv.conf` files for `ip netns exec`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use crate::desired::Desired;
use crate::names::Names;

/// Address of every task's name server; clients use port 53, UDP and TCP.
pub const RESOLVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// Directory of named namespaces.
const NAMESPACES: &str = "/run/netns";
/// Directory in which `ip netns exec` looks for files to mount over those in /etc.
pub(crate) const FILES: &str = "/etc/netns";
pub(crate) const FILE: &str = "resolv.conf";
/// First characters of netd's files, followed by the instance name.
pub(crate) const HEADER: &str = "# netd ";

/// The desired files: one for each named namespace with a name server.
pub(crate) fn files(desired: &Desired, names: &Names) -> BTreeMap<PathBuf, String> {
    let text = format!(
        "{HEADER}{}: for `ip netns exec`. Without this line, netd leaves the file alone.\n\
         nameserver {RESOLVER_ADDRESS}\nsearch .\noptions ndots:0\n",
        names.instance()
    );
    let files = desired.resolvers.keys().filter_map(|path| {
        let name = path.strip_prefix(NAMESPACES).ok()?;
        let is_name = name.components().count() == 1;
        is_name.then(|| (Path::new(FILES).join(name).join(FILE), text.clone()))
    });
    files.collect()
}
