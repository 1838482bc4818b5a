//! The pool of a test run: labs that tests share, and verified programs for the nodes of new labs.
//!
//! `cargo xtask test` starts `netd-lab pool`, and names the pool to the tests in `NETD_TEST_POOL`. Without that variable each test
//! has a lab of its own, and each node loads its programs.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use dataplane::recycling::{BPFFS, Loaded, Recycler};

use super::janitor::Janitor;
use super::{Lab, Spec, directory, down};

/// Time after its last test at which a shared lab is removed: its daemons would disturb tests with time limits.
const IDLE: Duration = Duration::from_secs(3);

/// The kind of the nodes' data planes.
const KIND: &str = "lab";

impl Lab {
    /// Takes the lab of a module, which `create` starts under the name that it is given if no other test has left one.
    /// Tests have it one at a time. They inject no fault, use names of their own, and end with [`Lab::release`]; after
    /// a failure the lab is removed.
    ///
    /// # Errors
    /// When the lab cannot be created.
    pub fn shared(module: &str, create: impl FnOnce(&str) -> Result<Self>) -> Result<Self> {
        let Ok(run) = env::var(Recycler::VARIABLE) else {
            return create(&Spec::unique_name(module));
        };
        let name = format!("{module}s{run}");
        let lease = File::create(leases(&run).join(&name)).context("create a lease")?;
        lease.lock().context("wait for the shared lab")?;
        if !directory(&name).exists() {
            create(&name)?.keep()?;
        }
        let mut lab = Self::open(&name)?;
        lab.janitor = Some(Janitor::holding(&name, lease.try_clone()?.into())?);
        lab.lease = Some(lease);
        Ok(lab)
    }

    /// Leaves a shared lab to the next test.
    ///
    /// # Errors
    /// When a daemon has ended; without a pool, as [`Lab::down`].
    pub fn release(self) -> Result<()> {
        ensure!(self.running_nodes() == self.nodes(), "a netd has ended");
        let Some(lease) = &self.lease else {
            return self.down();
        };
        lease.set_modified(SystemTime::now())?;
        self.keep().map(drop)
    }

    /// Gives a node that has no data plane the verified programs of an earlier lab.
    pub(super) fn preload(&self, node: &str) -> Result<()> {
        let Some(recycler) = self.recycler(node).filter(|_| self.netd.is_none()) else {
            return Ok(());
        };
        let taken = recycler.take(KIND, Path::new(BPFFS), &self.namespace(node));
        taken.with_context(|| format!("recycle a data plane for {node}"))
    }

    /// Runs `netd cleanup` on a node, and keeps its programs for a later lab.
    pub(super) fn clean_and_recycle(&self, node: &str) -> Result<()> {
        let recycler = self.recycler(node);
        let loaded = recycler
            .and_then(|it| Some((it, Loaded::of(Path::new(BPFFS), &self.namespace(node))?)));
        self.clean(node)?;
        Ok(loaded.map_or(Ok(()), |(recycler, loaded)| recycler.put(KIND, &loaded))?)
    }

    /// `None` also for a node whose maps have other capacities than the default ones.
    fn recycler(&self, node: &str) -> Option<Recycler> {
        let mut arguments = self.spec.node_args.get(node).into_iter().flatten();
        Recycler::from_environment().filter(|_| !arguments.any(|it| it.contains("-capacity")))
    }
}

/// Main function of `netd-lab pool`: prints the pool's name, and removes the pool when standard input is closed.
///
/// # Errors
/// When the pool cannot be created, or a shared lab cannot be removed.
pub fn keep_pool() -> Result<()> {
    let run = std::process::id().to_string();
    let recycler = Recycler::create(&run).context("create the pool")?;
    fs::create_dir(leases(&run)).context("create the pool")?;
    let mut errors = Vec::new();
    if writeln!(io::stdout(), "{run}").is_ok() {
        let (open, closed) = mpsc::channel();
        thread::spawn(move || open.send(io::copy(&mut io::stdin(), &mut io::sink())));
        while let Err(RecvTimeoutError::Timeout) = closed.recv_timeout(IDLE / 3) {
            errors.extend(remove_idle(&run, IDLE));
        }
    }
    errors.extend(remove_idle(&run, Duration::ZERO));
    fs::remove_dir_all(leases(&run)).context("remove the pool")?;
    recycler.remove().context("remove the pool")?;
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

/// Removes the labs that no test has used for this time; returns the errors.
fn remove_idle(run: &str, time: Duration) -> Vec<String> {
    let remove = |name: &str| -> Result<()> {
        let lease = File::open(leases(run).join(name))?;
        let is_idle =
            || Ok::<_, io::Error>(lease.metadata()?.modified()? + time <= SystemTime::now());
        if lease.try_lock().is_ok() && is_idle()? && directory(name).exists() {
            down(name)?;
        }
        Ok(())
    };
    let entries = fs::read_dir(leases(run)).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let error = |name: String| remove(&name).err().map(|it| format!("{name}: {it:#}"));
    names.filter_map(error).collect()
}

/// The directory with a lock file for each shared lab.
fn leases(run: &str) -> PathBuf {
    PathBuf::from(format!("/run/netd-lab-pool-{run}"))
}
