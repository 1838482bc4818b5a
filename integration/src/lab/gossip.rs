//! Labs whose nodes form a gossip cluster, with a topology file for each node.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use anyhow::{Context, Result};
use serde_json::Value;

use super::topology::{Backend, Port, Service, Topology};
use super::{Lab, Mode, TIMEOUT};
use crate::wait;

/// The gossip key of all labs; not a secret.
const KEY: &str = "bmV0ZCBsYWJvcmF0b3J5LCBub3QgYSBzZWNyZXQgLi4=\n";

impl Lab {
    /// Writes each node's part of a topology to its own file.
    pub(super) fn write_parts(&self, topology: &Topology) -> Result<()> {
        for node in self.nodes() {
            let text = topology.part_of(&node).to_toml()?;
            self.write_file(&format!("{node}.toml"), &text)?;
        }
        Ok(())
    }

    /// The gossip arguments of a node: all join the first node, and the first joins the second, unless they have
    /// `--discovery`.
    pub(super) fn gossip_args(&self, node: &str) -> Result<Vec<String>> {
        let address = |name: &str| self.vtep(name).map(|it| it.to_string());
        let key_file = self.file(&format!("{node}.key"));
        if !key_file.exists() {
            let mut options = fs::OpenOptions::new();
            let options = options.write(true).create_new(true).mode(0o600);
            let written = options
                .open(&key_file)
                .and_then(|mut it| it.write_all(KEY.as_bytes()));
            written.with_context(|| format!("write {}", key_file.display()))?;
        }
        let mut args = vec![
            "--local".to_owned(),
            self.file(&format!("{node}.toml")).display().to_string(),
            "--advertise-addr".to_owned(),
            address(node)?,
            "--gossip-key-file".to_owned(),
            key_file.display().to_string(),
            "--cluster".to_owned(),
            self.name().to_owned(),
        ];
        let seed = if node == "n1" { "n2" } else { "n1" };
        let mut given = self.spec.node_args.get(node).into_iter().flatten();
        if self.nodes().iter().any(|it| it == seed) && !given.any(|it| it == "--discovery") {
            args.extend(["--join".to_owned(), address(seed)?]);
        }
        Ok(args)
    }

    /// Waits until every running node has applied a topology, its own part and the others'.
    ///
    /// # Errors
    /// When the time limit is exceeded; the message contains the differences.
    pub fn wait_applied(&self, topology: &Topology) -> Result<()> {
        let expected = topology.known();
        for node in self.running_nodes() {
            let mut last = None;
            let known = wait::until(
                TIMEOUT,
                &format!("{node} knows the topology"),
                || match self.known(&node) {
                    Ok(known) if known == expected => true,
                    Ok(known) => {
                        last = Some(format!("it knows {known:?}, not {expected:?}"));
                        false
                    }
                    Err(error) => {
                        last = Some(format!("{error:#}"));
                        false
                    }
                },
            );
            known.with_context(|| last.unwrap_or_default())?;
        }
        Ok(())
    }

    /// The topology that a node has applied.
    fn known(&self, node: &str) -> Result<Known> {
        let endpoints = self.ask(node, "endpoints")?;
        let vips = self.ask(node, "vips")?;
        let ports = self.ask(node, "ports")?;
        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let text = |value: &Value, key: &str| string(&value[key]);
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let endpoints = list(&endpoints).iter().map(|it| text(it, "Name")).collect();
        let mut services = BTreeMap::new();
        for vip in list(&vips) {
            let backend = |it: &Value| Member {
                endpoint: text(it, "Endpoint"),
                state: text(it, "State"),
                weight: it["Weight"].as_u64().unwrap_or_default(),
            };
            let known = Balanced {
                vips: list(&vip["Addresses"]).iter().map(string).collect(),
                algorithm: text(&vip, "Algorithm"),
                backends: list(&vip["Backends"]).iter().map(backend).collect(),
            };
            services.insert(text(&vip, "Name"), known);
        }
        let port = |it: &Value| (text(it, "ID"), text(it, "Algorithm"));
        Ok(Known {
            endpoints,
            services,
            ports: list(&ports).iter().map(port).collect(),
        })
    }

    /// Whether the nodes find each other.
    #[must_use]
    pub fn is_gossiping(&self) -> bool {
        self.spec.mode == Mode::Gossip
    }
}

/// The parts of a topology that must be applied everywhere.
#[derive(Debug, PartialEq, Eq)]
struct Known {
    endpoints: BTreeSet<String>,
    services: BTreeMap<String, Balanced>,
    /// Algorithms of published ports.
    ports: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, Eq)]
struct Balanced {
    vips: BTreeSet<String>,
    algorithm: String,
    backends: BTreeSet<Member>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    endpoint: String,
    state: String,
    weight: u64,
}

impl Topology {
    /// The part of one node.
    fn part_of(&self, node: &str) -> Self {
        let mut part = self.clone();
        part.data_path_port = None;
        part.node.retain(|it| it.name == node);
        for own in &mut part.node {
            own.address = None;
        }
        part.endpoint.retain(|it| it.node == node);
        let names: BTreeSet<String> = part.endpoint.iter().map(|it| it.name.clone()).collect();
        for service in &mut part.service {
            service.backends.retain(|it| names.contains(&it.endpoint));
        }
        part
    }

    fn known(&self) -> Known {
        let or =
            |text: &Option<String>, default: &str| text.as_deref().unwrap_or(default).to_owned();
        let member = |it: &Backend| Member {
            endpoint: it.endpoint.clone(),
            state: or(&it.state, "ready"),
            weight: it.weight.unwrap_or(1).into(),
        };
        let service = |it: &Service| {
            let known = Balanced {
                vips: it.vips.iter().map(ToString::to_string).collect(),
                algorithm: or(&it.algorithm, "rr"),
                backends: it.backends.iter().map(member).collect(),
            };
            (it.name.clone(), known)
        };
        let port = |it: &Port| {
            (
                format!("{}/{}", it.port, it.protocol),
                or(&it.algorithm, "mh"),
            )
        };
        let published = self.service.iter().flat_map(|it| &it.publish);
        Known {
            endpoints: self.endpoint.iter().map(|it| it.name.clone()).collect(),
            services: self.service.iter().map(service).collect(),
            ports: published.map(port).collect(),
        }
    }
}
