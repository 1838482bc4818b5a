//! DNS clients.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use integration::lab::demo::{self, NETWORK, PROBE};
use integration::lab::topology::{Service, Topology};
use integration::lab::{Lab, Spec};
use integration::{command, netns, wait};

pub(crate) use integration::resolver::{A, AAAA, Answer, RESOLVER, TIMEOUT, ask, query, read};

/// The demo with an additional service in `dnsrr` mode.
pub(crate) struct TestLab {
    pub(crate) lab: Lab,
    pub(crate) topology: Topology,
}

impl TestLab {
    pub(crate) fn up(name: &str) -> Result<Self> {
        Self::with(Spec::new(&Spec::unique_name(name), 3))
    }

    pub(crate) fn shared() -> Result<Self> {
        let lab = Lab::shared("dns", |name| Ok(Self::with(Spec::new(name, 3))?.lab))?;
        let topology = topology(&lab);
        Ok(Self { lab, topology })
    }

    pub(crate) fn with(spec: Spec) -> Result<Self> {
        let mut lab = demo::prepare(spec)?;
        let topology = topology(&lab);
        lab.write_topology(&topology)?;
        lab.start_all()?;
        Ok(Self { lab, topology })
    }

    /// Waits until a node's holder has the sockets and the names, which it gets shortly after netd is ready.
    pub(crate) fn wait_holder(&self, node: &str) -> Result<()> {
        let names = PathBuf::from(format!("/run/netd/{}.saved", self.lab.namespace(node)));
        wait::until(TIMEOUT, "the saved names", || names.exists())
    }

    /// Runs in the probe task.
    pub(crate) fn inside<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        netns::inside(&self.lab.namespace(PROBE), work)?
    }

    /// Runs a program in the probe task, which reads /etc/resolv.conf.
    pub(crate) fn run(&self, words: &[&str]) -> Result<String> {
        let (program, arguments) = words.split_first().context("a program")?;
        command::run_as_task(&self.lab.namespace(PROBE), program, arguments)
    }
}

fn topology(lab: &Lab) -> Topology {
    let mut topology = demo::topology(lab);
    topology.service[0].aliases = vec!["www".to_owned()];
    topology.service.push(Service {
        endpoint_mode: Some("dnsrr".to_owned()),
        ..Service::new("pool", NETWORK, &["web-1", "web-2"])
    });
    topology
}

/// Sends a DNS query on a TCP connection.
pub(crate) fn ask_on(stream: &mut TcpStream, name: &str, kind: u16) -> Result<Answer> {
    let query = query(name, kind);
    let length = u16::try_from(query.len())?.to_be_bytes();
    stream.write_all(&[&length, &query[..]].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut reply)?;
    read(&query, &reply)
}

/// Opens a TCP connection to the name server.
pub(crate) fn connect() -> Result<TcpStream> {
    let stream = TcpStream::connect(RESOLVER)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// The name server as an IPv4-mapped IPv6 address.
pub(crate) fn mapped() -> SocketAddr {
    let address = Ipv4Addr::new(127, 0, 0, 11).to_ipv6_mapped();
    SocketAddr::new(address.into(), RESOLVER.port())
}

/// The expected response with these addresses.
pub(crate) fn found(addresses: &[&str]) -> Answer {
    let addresses = addresses.iter().map(|it| it.parse().expect("an address"));
    Answer {
        code: 0,
        addresses: addresses.collect(),
    }
}
