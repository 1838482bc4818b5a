//! The configuration file.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use model::raw::Field;

use super::{ConfigErrors, Given};
use crate::document;

/// Read when it exists and no other is named.
const DEFAULT: &str = "/etc/netd/netd.toml";

/// Keys whose values are strings.
const STRINGS: &[&str] = &[
    "static",
    "local",
    "join",
    "discovery",
    "advertise_addr",
    "gossip_key_file",
    "cluster",
    "label",
    "node",
    "instance",
    "socket",
    "state_dir",
    "bpffs",
    "attach",
    "forwarding",
    "dns",
    "ingress_from",
    "address_hook",
    "registry_mirror",
    "insecure_registry",
    "private_addr",
    "oci_runtime",
    "log_driver",
    "log_options",
    "generic_resources",
    "docker_socket",
    "docker_address",
    "docker_certificates",
    "docker_cluster_socket",
    "docker_cluster_address",
    "docker_cluster_strategy",
    "api_address",
    "api_tls",
    "catalog_address",
    "catalog_addresses",
    "catalog_datacenter",
    "dns_address",
    "dns_zone",
    "dns_clients",
    "health_address",
    "metrics_address",
    "ui_address",
    "ui_tls",
    "log",
    "log_format",
];

/// Keys whose values are numbers.
const NUMBERS: [&str; 6] = [
    "flow_capacity",
    "audit_interval",
    "gossip_port",
    "tunnel_port",
    "data_path_port",
    "dns_ttl",
];

/// Reads the named file, or the default one.
///
/// # Errors
/// When the file cannot be read. Errors in its content are kept, and reported with all others.
pub(super) fn read(named: Option<&Path>) -> Result<Given, ConfigErrors> {
    let file = named.unwrap_or(Path::new(DEFAULT));
    match fs::read_to_string(file) {
        Ok(text) => Ok(parse(file, &text)),
        Err(error) if named.is_none() && error.kind() == ErrorKind::NotFound => {
            Ok(Given::default())
        }
        Err(error) => Err(ConfigErrors(vec![format!("{}: {error}", file.display())])),
    }
}

pub(super) fn parse(file: &Path, text: &str) -> Given {
    let by = |line: usize| format!("{}:{line}", file.display());
    let (mut given, mistakes) = document::read(text, |reader, root| {
        let mut given = Given::default();
        for &key in STRINGS {
            if let Field::Given(value) = reader.string(root, key) {
                given.add(key, value.value, by(value.line));
            }
        }
        for key in NUMBERS {
            if let Field::Given(number) = reader.integer(root, key) {
                given.add(key, number.value.to_string(), by(number.line));
            }
        }
        if let Field::Given(truth) = reader.boolean(root, "replace_layout") {
            given.add("replace_layout", truth.value.to_string(), by(truth.line));
        }
        given
    });
    given.errors = mistakes
        .iter()
        .map(|it| format!("{}: {}", by(it.line), it.message))
        .collect();
    given
}
