//! Injects network faults: loss, delay, reordering, duplication, links that are down, partitions.
//!
//! A process in the underlay's namespace, the *keeper*, implements them with a program on the
//! switch's ports (`ebpf/fault`), and holds the delayed frames. All faults end together with it.
//! Delayed frames leave the switch through veth pairs to a namespace of their own, `NAME-hold`.

mod keeper;
mod rules;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

pub use self::keeper::keep;
pub use self::rules::{Counts, Fault};
use self::rules::{Rule, Rules};
use super::{Lab, directory};
use crate::process::Process;
use crate::{binaries, command, netns, wait};

/// Time limit for the keeper's setup.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The keeper's subcommand.
const KEEPER: &str = "fault-keeper";
/// Offloads to disable: otherwise one lost frame is a whole batch of segments, unlike on a real
/// network.
const OFFLOADS: [&str; 3] = ["tso", "gso", "tx-udp_tnl-segmentation"];

/// The configured faults, stored in `faults.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct FaultState {
    rules: Rules,
    /// Members whose link is down.
    down: Vec<String>,
    keeper: Option<Process>,
}

impl Lab {
    /// Injects a fault into the frames from one member to another; `None` is every member. Replaces
    /// an earlier fault of the same pair.
    ///
    /// # Errors
    /// When there is no such member, or the keeper cannot be started.
    pub fn fault(&self, from: Option<&str>, to: Option<&str>, fault: Fault) -> Result<()> {
        for member in from.iter().chain(&to) {
            self.check_member(member)?;
        }
        let mut state = self.read_state()?;
        state.rules.set(Rule {
            from: from.map(ToOwned::to_owned),
            to: to.map(ToOwned::to_owned),
            fault,
        });
        self.restart_keeper(state)
    }

    /// Drops all frames between two members, or between one and all others, in both directions.
    ///
    /// # Errors
    /// As [`Lab::fault`].
    pub fn partition(&self, one: Option<&str>, other: Option<&str>) -> Result<()> {
        let lost = Fault {
            loss: 1.0,
            ..Fault::default()
        };
        self.fault(one, other, lost)?;
        self.fault(other, one, lost)
    }

    /// Disconnects a member.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn unplug(&self, member: &str) -> Result<()> {
        self.set_port(member, "down")?;
        let mut state = self.read_state()?;
        state.down.retain(|each| each != member);
        state.down.push(member.to_owned());
        self.write_state(&state)
    }

    /// Reconnects a member.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn plug(&self, member: &str) -> Result<()> {
        self.set_port(member, "up")?;
        let mut state = self.read_state()?;
        state.down.retain(|each| each != member);
        self.write_state(&state)
    }

    fn set_port(&self, member: &str, state: &str) -> Result<()> {
        self.check_member(member)?;
        let wire = self.namespace("wire");
        command::ip_batch(Some(&wire), &format!("link set {member} {state}\n")).map(|_| ())
    }

    /// Removes all faults.
    ///
    /// # Errors
    /// When something cannot be restored.
    pub fn clear_faults(&self) -> Result<()> {
        for member in self.read_state()?.down {
            self.plug(&member)?;
        }
        let mut state = self.read_state()?;
        state.rules = Rules::default();
        self.restart_keeper(state)
    }

    /// Counters of injected faults since the last change.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn fault_counts(&self) -> Result<Counts> {
        let path = counts_file(self.name());
        let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&text).context("understand the counts")
    }

    fn check_member(&self, member: &str) -> Result<()> {
        if self.members().iter().any(|each| each == member) {
            return Ok(());
        }
        bail!(
            "nobody on the wire is called {member}: there are {}",
            self.members().join(", ")
        )
    }

    /// Every namespace connected to the underlay.
    fn members(&self) -> Vec<String> {
        let mut members = self.nodes();
        members.push("client".to_owned());
        let outsiders = self.spec.outsiders.iter();
        members.extend(outsiders.map(|outsider| outsider.name.clone()));
        members
    }

    fn read_state(&self) -> Result<FaultState> {
        let path = faults_file(self.name());
        if !path.exists() {
            return Ok(FaultState::default());
        }
        let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&text).context("understand the faults")
    }

    fn write_state(&self, state: &FaultState) -> Result<()> {
        let path = faults_file(self.name());
        let text = serde_json::to_vec_pretty(state).context("write the faults down")?;
        // Atomically, since the keeper may be reading the file.
        let draft = path.with_extension("new");
        fs::write(&draft, text).with_context(|| format!("write {}", draft.display()))?;
        fs::rename(&draft, &path).with_context(|| format!("replace {}", path.display()))
    }

    /// Replaces the keeper by one with these rules; without rules, only stops it.
    fn restart_keeper(&self, mut state: FaultState) -> Result<()> {
        if let Some(old) = state.keeper.take() {
            old.kill();
        }
        keeper::delete_delay_links(self)?;
        let hold = self.namespace("hold");
        netns::delete(&hold)?;
        let counts = counts_file(self.name());
        if counts.exists() {
            fs::remove_file(&counts).with_context(|| format!("remove {}", counts.display()))?;
        }
        let whole = state.rules.is_empty();
        if whole != self.read_state()?.rules.is_empty() {
            for member in self.members() {
                self.offload(&member, whole)?;
            }
        }
        if whole {
            return self.write_state(&state);
        }
        netns::create(std::slice::from_ref(&hold))?;
        // The keeper reads this file.
        self.write_state(&state)?;
        let args = [KEEPER, "--name", self.name()].map(ToOwned::to_owned);
        let program = binaries::find("netd-lab")?;
        let log = self.file("faults.log");
        let wire = self.namespace("wire");
        let keeper = Process::spawn_inside(&wire, &program, &args, &log, KEEPER)?;
        state.keeper = Some(keeper.clone());
        self.write_state(&state)?;
        wait::until(TIMEOUT, "the wire has its faults", || {
            counts.exists() || !keeper.is_alive()
        })?;
        if !keeper.is_alive() {
            let said = fs::read_to_string(&log).unwrap_or_default();
            bail!("the keeper of the faults has ended: {}", said.trim_end());
        }
        Ok(())
    }

    /// Turns segmentation offloads of a member on or off.
    fn offload(&self, member: &str, on: bool) -> Result<()> {
        let state = if on { "on" } else { "off" };
        let mut args = vec!["-K", "eth0"];
        args.extend(OFFLOADS.iter().flat_map(|feature| [*feature, state]));
        let args: Vec<String> = args.into_iter().map(ToOwned::to_owned).collect();
        command::run_inside(&self.namespace(member), "ethtool", &args).map(|_| ())
    }
}

fn faults_file(lab: &str) -> PathBuf {
    directory(lab).join("faults.json")
}

fn counts_file(lab: &str) -> PathBuf {
    directory(lab).join("fault-counts.json")
}
