//! Opens the listeners of the cluster's proxy.
//!
//! Clients reach the proxy as they reach any task, so its listeners are in the task's network namespace. Only nodes may connect to
//! tasks on the ingress network, so its process stays in the namespace of the node.

use std::env::set_current_dir;
use std::fs::File;
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CloneFlags, setns};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with, sockopt};
use shim::Task;

/// The descriptor of the first listener, as in `sd_listen_fds(3)`.
const FIRST: i32 = 3;
/// A descriptor above those of all listeners.
const ASIDE: i32 = 64;
/// The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

/// Returns the listeners of a task, which a child process inherits. The caller must have no other files open.
pub(crate) fn open(directory: &Path, task: &Task) -> Result<Vec<OwnedFd>> {
    if task.listeners.is_empty() {
        return Ok(Vec::new());
    }
    let opened = open_anywhere(directory, task)?.into_iter();
    let aside = opened.map(|listener| fcntl_dupfd_cloexec(listener, ASIDE));
    let aside = aside.collect::<Result<Vec<_>, _>>()?;
    let placed = aside.into_iter().zip(FIRST..).map(|(listener, number)| {
        let placed = fcntl_dupfd_cloexec(listener, number)?;
        ensure!(
            placed.as_raw_fd() == number,
            "descriptor {number} is in use"
        );
        fcntl_setfd(&placed, FdFlags::empty())?;
        Ok(placed)
    });
    placed.collect()
}

/// Moves this process into the task's network namespace, if it has one.
pub(crate) fn enter_network(task: &Task) -> Result<()> {
    let Some(network) = &task.network else {
        return Ok(());
    };
    let name = network.display();
    let network = File::open(network).with_context(|| format!("open {name}"))?;
    setns(network, CloneFlags::CLONE_NEWNET).with_context(|| format!("enter {name}"))
}

fn open_anywhere(directory: &Path, task: &Task) -> Result<Vec<OwnedFd>> {
    let node = File::open("/proc/thread-self/ns/net").context("open the node's namespace")?;
    enter_network(task)?;
    let ports = task.listeners.iter();
    let tcp = ports.map(|port| tcp(*port).with_context(|| format!("listen on port {port}")));
    let mut all = tcp.collect::<Result<Vec<_>>>()?;
    setns(node, CloneFlags::CLONE_NEWNET).context("return to the node's namespace")?;
    // The whole path may be too long for the address of a socket.
    set_current_dir(directory)?;
    let control = UnixListener::bind(shim::PROXY_SOCKET).context("listen for netd")?;
    set_current_dir("/")?;
    all.push(control.into());
    Ok(all)
}

/// A listener for both families.
fn tcp(port: u16) -> rustix::io::Result<OwnedFd> {
    let listener = socket_with(
        AddressFamily::INET6,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    sockopt::set_ipv6_v6only(&listener, false)?;
    bind(&listener, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
    listen(&listener, BACKLOG)?;
    Ok(listener)
}
