//! The network of `RUN`, and buildah's options for it.

use std::net::IpAddr;
use std::path::Path;

use api::BuildSpec;
use dataplane::RESOLVER_ADDRESS;

use super::{BuildError, invalid};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    /// That of standalone containers: outbound access, and a loopback of its own.
    Default,
    Host,
    None,
}

impl Network {
    pub(super) fn of(spec: &BuildSpec) -> Result<Self, BuildError> {
        match (spec.has_host_network, spec.is_offline) {
            (false, false) => Ok(Self::Default),
            (true, false) => Ok(Self::Host),
            (false, true) => Ok(Self::None),
            (true, true) => Err(invalid("network", "host and none")),
        }
    }

    /// The options of `buildah build`. `namespace` is the build's on the default network; a build without `RUN` needs none.
    pub(super) fn options(self, namespace: Option<&Path>) -> Vec<String> {
        match (self, namespace) {
            (Self::Host, _) => vec!["--network=host".to_owned()],
            (Self::None, _) | (Self::Default, None) => vec!["--network=none".to_owned()],
            // `/etc/resolv.conf` is that of a container.
            (Self::Default, Some(namespace)) => vec![
                format!("--network={}", namespace.display()),
                format!("--dns={RESOLVER_ADDRESS}"),
                "--dns-search=.".to_owned(),
                "--dns-option=ndots:0".to_owned(),
            ],
        }
    }
}

/// The options for the entries of `/etc/hosts`. `node` is the address for `host-gateway`.
pub(super) fn hosts(spec: &BuildSpec, node: IpAddr) -> Vec<String> {
    let stated = spec.hosts.iter().map(|(name, address)| (name, *address));
    let all = stated.chain(spec.gateway_hosts.iter().map(|name| (name, node)));
    all.map(|(name, address)| format!("--add-host={name}:{address}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buildah_gets_the_hosts_network_only_on_request() {
        let own = Some(Path::new("/run/netns/own"));
        for (has_host_network, is_offline, namespace, expected) in [
            (false, false, own, Some("--network=/run/netns/own")),
            (false, false, None, Some("--network=none")),
            (true, false, None, Some("--network=host")),
            (false, true, None, Some("--network=none")),
            (true, true, None, None),
        ] {
            let spec = BuildSpec {
                has_host_network,
                is_offline,
                ..BuildSpec::default()
            };
            let options = Network::of(&spec).map(|network| network.options(namespace));
            let first = options.as_ref().ok().map(|options| options[0].as_str());
            assert_eq!(first, expected, "{spec:?}");
        }
    }
}
