//! Short RCU grace periods while containers start and end.
//!
//! The kernel waits for a grace period, 10 to 20 ms, when a program is attached to an interface, a process enters a control group, or
//! a network namespace ends. Expedited ones take less than 1 ms, at the price of an interrupt on each CPU. `rcu_normal` of the same
//! directory, which real-time hosts set, has the kernel ignore this.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

const SETTING: &str = "/sys/kernel/rcu_expedited";
/// Says that netd has changed the setting: one that was killed leaves it.
const MARK: &str = "/run/netd/rcu_expedited";

/// How many need short grace periods just now.
static HOLDERS: Mutex<usize> = Mutex::new(0);

/// Grace periods are short while this exists.
#[derive(Debug)]
pub struct ShortGrace(());

impl ShortGrace {
    /// Has the kernel expedite grace periods, unless it does so already or does not have that setting.
    #[must_use]
    pub fn begin() -> Self {
        let mut holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        if *holders == 0 {
            // Containers start without it, too.
            let _ = set();
        }
        *holders += 1;
        Self(())
    }

    /// Restores the setting if a netd was killed while containers started.
    pub fn recover() {
        let holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        if *holders == 0 {
            reset();
        }
    }
}

impl Drop for ShortGrace {
    fn drop(&mut self) {
        let mut holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        *holders -= 1;
        if *holders == 0 {
            reset();
        }
    }
}

fn set() -> io::Result<()> {
    // The administrator may have set it.
    if fs::read_to_string(SETTING)?.trim() == "0" {
        let mark = Path::new(MARK);
        mark.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(mark, "")?;
        fs::write(SETTING, "1")?;
    }
    Ok(())
}

fn reset() {
    if Path::new(MARK).exists() && fs::write(SETTING, "0").is_ok() {
        // Another netd on this host may have removed it.
        let _ = fs::remove_file(MARK);
    }
}
