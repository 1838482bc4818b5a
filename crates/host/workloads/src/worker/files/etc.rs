//! The files in `/etc` by which tasks and containers find names.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use dataplane::RESOLVER_ADDRESS;
use model::spec::{Container, Process};
use runtime::File;
use tokio::sync::watch;

use agent::State;

/// The address for `host-gateway`: the node's own. Only containers on the host's network run on a node without one.
pub(crate) fn node_address(agent: Option<&watch::Receiver<Arc<State>>>) -> IpAddr {
    let address = agent.and_then(|agent| {
        let state = agent.borrow();
        Some(state.topology.as_ref()?.nodes.get(&state.node)?.address)
    });
    address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// `/etc/hosts` for a task or container with these addresses.
pub(crate) fn hosts_file(process: &Process, addresses: &[IpAddr], node: IpAddr) -> File {
    let hostname = process.hostname.as_deref().unwrap_or_default();
    let container = process.container.as_deref();
    // The canonical name comes first.
    let mut names = match container.map_or("", |it| &it.domain_name) {
        "" => hostname.to_owned(),
        domain => format!("{hostname}.{domain} {hostname}"),
    };
    if let Some((short, _)) = hostname.split_once('.') {
        names = format!("{names} {short}");
    }
    let mut lines = vec![
        "127.0.0.1\tlocalhost".to_owned(),
        "::1\tlocalhost ip6-localhost ip6-loopback".to_owned(),
    ];
    if addresses.is_empty() {
        lines.push(format!("127.0.1.1\t{names}"));
    }
    lines.extend(addresses.iter().map(|it| format!("{it}\t{names}")));
    lines.extend(stated_hosts(container, node));
    file("/etc/hosts", &lines)
}

/// The lines of `--add-host`.
fn stated_hosts(container: Option<&Container>, node: IpAddr) -> Vec<String> {
    let hosts = container.iter().flat_map(|it| &it.hosts);
    let hosts = hosts.map(|(name, address)| format!("{address}\t{name}"));
    let gateways = container.iter().flat_map(|it| &it.gateway_hosts);
    let gateways = gateways.map(|name| format!("{node}\t{name}"));
    hosts.chain(gateways).collect()
}

/// `/etc/hostname` of a container.
pub(crate) fn hostname_file(hostname: &str) -> File {
    file("/etc/hostname", &[hostname.to_owned()])
}

/// `/etc/resolv.conf` with netd's server.
pub(crate) fn resolver(container: Option<&Container>) -> File {
    let search = container.map(|it| it.dns_search.join(" "));
    let search = search.filter(|it| !it.is_empty());
    let mut options = container.map_or_else(Vec::new, |it| it.dns_options.clone());
    // Otherwise musl 1.2.3 does not ask for a name without a dot as it is given.
    if !options.iter().any(|it| it.starts_with("ndots:")) {
        options.push("ndots:0".to_owned());
    }
    let lines = [
        format!("nameserver {RESOLVER_ADDRESS}"),
        format!("search {}", search.as_deref().unwrap_or(".")),
        format!("options {}", options.join(" ")),
    ];
    file("/etc/resolv.conf", &lines)
}

/// `/etc/hosts` and `/etc/resolv.conf` of the host, for a container that has its network.
pub(crate) fn host_files(process: &Process, node: IpAddr) -> Vec<File> {
    let container = process.container.as_deref();
    let paths = ["/etc/hosts", "/etc/resolv.conf"];
    let [mut hosts, mut resolver] = paths.map(|path| {
        let bytes = std::fs::read(path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        text.lines().map(str::to_owned).collect::<Vec<_>>()
    });
    hosts.extend(stated_hosts(container, node));
    if let Some(container) = container {
        let servers = container.dns_servers.iter().map(ToString::to_string);
        let stated = [
            ("nameserver", servers.collect()),
            ("search", vec![container.dns_search.join(" ")]),
            ("options", vec![container.dns_options.join(" ")]),
        ];
        for (keyword, values) in stated {
            if values.iter().any(|it| !it.is_empty()) {
                resolver.retain(|line| !line.starts_with(keyword));
                resolver.extend(values.iter().map(|it| format!("{keyword} {it}")));
            }
        }
    }
    vec![file(paths[0], &hosts), file(paths[1], &resolver)]
}

fn file(path: &str, lines: &[String]) -> File {
    File {
        path: path.into(),
        data: (lines.join("\n") + "\n").into_bytes(),
        owner: (0, 0),
        mode: 0o644,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_name_has_its_full_and_its_short_form() {
        let hosts = |hostname: &str, domain: &str| {
            let container = Container {
                domain_name: domain.to_owned(),
                gateway_hosts: vec!["host".to_owned()],
                ..Container::default()
            };
            let process = Process {
                hostname: Some(hostname.to_owned()),
                container: Some(Box::new(container)),
                ..Process::default()
            };
            let file = hosts_file(&process, &[[10, 0, 0, 2].into()], [192, 0, 2, 1].into());
            String::from_utf8(file.data).unwrap()
        };
        let expected = "10.0.0.2\tmail.example.org mail\n192.0.2.1\thost\n";
        assert!(hosts("mail", "example.org").ends_with(expected));
        assert!(hosts("mail.example.org", "").ends_with(expected));
    }

    #[test]
    fn ndots_stays_unless_it_is_stated() {
        let has = |option: &str, line: &str| {
            let container = Container {
                dns_options: vec![option.to_owned()],
                ..Container::default()
            };
            resolver(Some(&container)).data.ends_with(line.as_bytes())
        };
        assert!(has("timeout:1", "options timeout:1 ndots:0\n"));
        assert!(has("ndots:2", "options ndots:2\n"));
    }
}
