//! Notices eBPF programs for netfilter's hooks, which Linux has since 6.4. No event announces them.

use std::os::fd::AsFd as _;

use super::sys;

/// `BPF_PROG_TYPE_NETFILTER` of linux/bpf.h.
const NETFILTER: u32 = 32;

/// The programs of the machine that have been looked at. Their numbers only grow, so each is looked at once.
#[derive(Debug, Default)]
pub(crate) struct NetfilterPrograms {
    last: u32,
    found: Vec<u32>,
}

impl NetfilterPrograms {
    /// Whether the machine has such a program, attached in whichever namespace.
    pub(crate) fn exist(&mut self) -> bool {
        let is_netfilter = |id: &u32| {
            let program = sys::program_by_id(*id);
            program
                .and_then(|program| sys::program_type(program.as_fd()))
                .is_ok_and(|kind| kind == NETFILTER)
        };
        while let Ok(id) = sys::next_program(self.last) {
            self.found.push(id);
            self.last = id;
        }
        self.found.retain(is_netfilter);
        !self.found.is_empty()
    }
}
