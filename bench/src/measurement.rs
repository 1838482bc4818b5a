//! The benchmarks by name.

use anyhow::Result;
use clap::ValueEnum;

use crate::report::Row;
use crate::traffic::Work;
use crate::{
    Effort, backup, catalog, change, cluster, commands, containers, counted, dns, encrypted,
    failover, flat, flows, gossip, ingress, load, managers, masquerade, migrate, multicast,
    observe, overlay, packet, policy, proxy, restart, scale, vip, volume,
};

/// A measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Measurement {
    /// Task to task on another node, against bridge and VXLAN of the kernel: a connection each.
    OverlayCrr,
    /// The same with datagrams.
    OverlayUdp,
    /// The same with a transfer, with and without segmentation offload on the wire.
    OverlayStream,
    /// Through a VIP, against straight to the same task, and against nftables and haproxy: a
    /// connection each.
    VipCrr,
    /// The same on kept connections.
    VipRr,
    /// The same with datagrams.
    VipUdp,
    /// The same with a transfer, with and without segmentation offload on the wire.
    VipStream,
    /// Through a published port, against a process on the node itself, and against nftables and
    /// haproxy: a connection each.
    IngressCrr,
    /// The same on kept connections.
    IngressRr,
    /// The same with a transfer, with and without segmentation offload on the wire.
    IngressStream,
    /// From a task to the outside, masqueraded in eBPF, against nftables: a connection each.
    EgressCrr,
    /// To a process of a node, against one on a host without netd: a connection each.
    HostCrr,
    /// A server with a network policy, among 10,000 rules, against one without; and the same with nftables.
    Policy,
    /// TCP messages that are lost while another port gets 20,000 new UDP clients a second.
    Flows,
    /// A multicast datagram to ten tasks on three nodes, against ten unicast datagrams.
    Multicast,
    /// The holder of a floating address is lost: until new connections work, against keepalived.
    Failover,
    /// Cost with 1,000 and 10,000 services or published ports, against 10.
    #[value(name = "flat-10k")]
    Flat10k,
    /// Cost with 100,000 services, against 10.
    #[value(name = "flat-100k")]
    Flat100k,
    /// Run time of the programs for one packet, against that of a minimal one.
    PacketNs,
    /// Executed instructions and hash look-ups of the programs, which are the same on every machine.
    Counted,
    /// CPU time until all programs are loaded.
    Load,
    /// 10,000 services from empty.
    #[value(name = "program-10k")]
    Program10k,
    /// Failed requests while netd is killed and started again.
    Restart,
    /// One endpoint's change with 10,000 services loaded.
    #[value(name = "change-10k")]
    Change10k,
    /// Changes and traffic of gossip among 1,000 and 5,000 simulated nodes.
    #[value(name = "gossip-1000")]
    Gossip1000,
    /// Dead nodes noticed by 200 real members, with changes, traffic and false alarms.
    Detect,
    /// A task's name known on all nodes after it is ready.
    Name,
    /// Names asked for from inside a task, against unbound and dnsmasq.
    Dns,
    /// CPU time and memory of the HTTPS proxy, against nginx, HAProxy, Traefik and Caddy.
    Proxy,
    /// The manager that leads dies: until the next order is carried out.
    LeaderKill,
    /// A machine dies: until its task runs elsewhere.
    WorkerKill,
    /// Requests that fail while ten tasks are replaced.
    Rolling,
    /// Orders that three managers have on disk, against etcd on the same one.
    Raft,
    /// Tasks that get their nodes, of 1,000 simulated ones.
    Schedule,
    /// 10,000 tasks on 1,000 simulated nodes, from the order until they run.
    #[value(name = "converge-10k")]
    Converge10k,
    /// Memory of a netd that manages 10,000 services.
    ManagerMemory,
    /// A manager with 10,000 services and 50,000 tasks starts, until it answers.
    ManagerRestart,
    /// 2,000 published services of ten replicas, through managers, until a kernel has them.
    ClusterScale,
    /// One manager with up to 10,000 simulated nodes of 50 tasks.
    Nodes,
    /// CPU time of each command of netctl and Docker's client beside 2,000 services, against 20.
    Commands,
    /// Containers that start in a second on one node.
    Containers,
    /// A container that does nothing and is removed, against dockerd.
    Run,
    /// An image from a local registry until it is extracted, against skopeo and umoci.
    Pull,
    /// Memory of the process that stays with an idle container.
    ShimMemory,
    /// An encrypted network, against a plain one between the same nodes.
    Encrypted,
    /// Docker's API with 10,000 services and a long log, against dockerd.
    Api,
    /// A stack of 20 services until they run, and its deploy without changes, against dockerd.
    Stack,
    /// A change until a waiting query of the catalog has it, and the cost of 1,000 such queries, against Consul.
    Catalog,
    /// A volume of 1 GB moves to another node, against rsync.
    VolumeMove,
    /// The takeover of a swarm of dockerd.
    Migrate,
    /// A backup of 1 GB against restic alone, and scheduled jobs.
    Backup,
    /// A scrape of the metrics with 10,000 services, and the web UI in Chromium with 1,000 services and 5,000 tasks.
    Observe,
}

/// Measures; tells its progress on standard error.
///
/// # Errors
/// When the lab cannot be made, or a way does not work.
pub(crate) fn run(measurement: Measurement, effort: &Effort) -> Result<Vec<Row>> {
    match measurement {
        Measurement::OverlayCrr => overlay::run("overlay-crr", Work::Crr, effort),
        Measurement::OverlayUdp => overlay::run("overlay-udp", Work::Udp, effort),
        Measurement::VipCrr => vip::run("vip-crr", Work::Crr, effort),
        Measurement::VipRr => vip::run("vip-rr", Work::Rr, effort),
        Measurement::VipUdp => vip::run("vip-udp", Work::Udp, effort),
        Measurement::IngressCrr => ingress::run("ingress-crr", Work::Crr, effort),
        Measurement::IngressRr => ingress::run("ingress-rr", Work::Rr, effort),
        Measurement::OverlayStream => overlay::run("overlay-stream", Work::Transfer, effort),
        Measurement::VipStream => vip::run("vip-stream", Work::Transfer, effort),
        Measurement::IngressStream => ingress::run("ingress-stream", Work::Transfer, effort),
        Measurement::EgressCrr => masquerade::egress(effort),
        Measurement::HostCrr => masquerade::host(effort),
        Measurement::Policy => policy::run(effort),
        Measurement::Flows => flows::run(effort),
        Measurement::Multicast => multicast::run(effort),
        Measurement::Failover => failover::run(effort),
        Measurement::Flat10k => flat::to_10k(effort),
        Measurement::Flat100k => flat::to_100k(effort),
        Measurement::PacketNs => packet::run(effort),
        Measurement::Counted => counted::run(),
        Measurement::Load => load::run(effort),
        Measurement::Restart => restart::run(effort),
        Measurement::Program10k => change::program(effort),
        Measurement::Change10k => change::change(effort),
        Measurement::Gossip1000 => Ok(gossip::simulated()),
        Measurement::Detect => gossip::members(effort),
        Measurement::Name => gossip::name(effort),
        Measurement::Dns => dns::run(effort),
        Measurement::Proxy => proxy::run(effort),
        Measurement::LeaderKill => cluster::leader_kill(effort),
        Measurement::WorkerKill => cluster::worker_kill(effort),
        Measurement::Rolling => cluster::rolling(effort),
        Measurement::Raft => managers::commits(effort),
        Measurement::Schedule => managers::schedule(effort),
        Measurement::Converge10k => managers::converge(effort),
        Measurement::ManagerMemory => managers::memory(),
        Measurement::ManagerRestart => managers::restart(effort),
        Measurement::ClusterScale => scale::run(effort),
        Measurement::Nodes => scale::nodes::run(effort),
        Measurement::Commands => commands::run(effort),
        Measurement::Containers => containers::starts(effort),
        Measurement::Run => containers::run(effort),
        Measurement::Pull => containers::pull(effort),
        Measurement::ShimMemory => containers::memory(),
        Measurement::Encrypted => encrypted::run(effort),
        Measurement::Api => containers::api(),
        Measurement::Stack => containers::stack(effort),
        Measurement::Catalog => catalog::run(effort),
        Measurement::VolumeMove => volume::run(effort),
        Measurement::Migrate => migrate::run(),
        Measurement::Backup => backup::run(effort),
        Measurement::Observe => observe::run(effort),
    }
}
