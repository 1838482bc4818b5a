//! Repeated SYNs without an answer.

use std::collections::BTreeSet;

use super::*;

impl Node {
    /// Ages every flow by some seconds.
    pub(crate) fn rest(&mut self, seconds: u64) -> Result<()> {
        for table in TABLES {
            for (key, entry) in self.oracle.flows.table(table).iter_mut() {
                let flow = self
                    .kernel
                    .tables
                    .flow(table, key)
                    .context("a flow is gone")?;
                let last_ns = flow.last_ns.checked_sub(seconds * 1_000_000_000);
                let last_ns = last_ns.context("the machine has just started")?;
                let flow = abi::Flow { last_ns, ..flow };
                self.kernel.tables.set_flow(table, key, &flow)?;
                entry.idle += seconds;
            }
        }
        Ok(())
    }

    /// The backend of the only flow.
    fn backend(&self) -> Result<u32> {
        let flows = self.kernel.tables.flows(FlowTable::HalfOpen)?;
        let backends: BTreeSet<u32> = flows.values().map(|flow| flow.backend).collect();
        ensure!(backends.len() == 1, "one flow, but {flows:?}");
        backends.first().copied().context("no flow")
    }

    /// Gives every frontend all backends of its kind, or only the first.
    fn fill(&mut self, alone: bool) -> Result<()> {
        let contents = &mut self.oracle.contents;
        let services = contents.services.values_mut();
        for service in services.chain(contents.published.values_mut()) {
            // One local and one remote backend, in neighbouring entries from an odd number.
            let first = (service.inline[0] - 1) / 2 * 2 + 1;
            service.inline[..2].copy_from_slice(&[first, first + 1]);
            service.table_length = if alone { 1 } else { 2 };
            contents.cursors.insert(service.id, 0);
            contents.cursors.insert(!service.id, 0);
        }
        self.kernel.tables.fill(&self.oracle.contents)
    }
}

#[test]
fn unanswered_syn_moves_to_another_backend() -> Result<()> {
    for_every_kind("forlorn", TCP, |node, kind| {
        if kind.client.program == Program::FromOverlay {
            return Ok(());
        }
        node.fill(false)?;
        node.send(&kind.client, TCP, SYN)?;
        let first = node.backend()?;
        node.send(&kind.client, TCP, SYN)?;
        ensure!(node.backend()? == first, "a packet was doubled on the way");
        let (mut last, mut given_up) = (first, 0);
        for _ in 0..3 {
            node.rest(1)?;
            node.send(&kind.client, TCP, SYN)?;
            let next = node.backend()?;
            // The second backend of each pair is remote; its answer may still be on its way through
            // the mesh.
            let stays = kind.client.program == Program::FromUplink && last % 2 == 0;
            ensure!((next == last) == stays, "from backend {last} to {next}");
            given_up += u64::from(last == first && next != first);
            last = next;
        }
        let failed = node.kernel.tables.loads()?[&first].failed;
        ensure!(failed == given_up, "{failed} of {given_up} are counted");
        Ok(())
    })
}

#[test]
fn unanswered_syn_stays_with_the_only_backend() -> Result<()> {
    for_every_kind("alone", TCP, |node, kind| {
        if kind.client.program == Program::FromOverlay {
            return Ok(());
        }
        node.fill(true)?;
        node.send(&kind.client, TCP, SYN)?;
        let first = node.backend()?;
        node.rest(1)?;
        node.send(&kind.client, TCP, SYN)?;
        ensure!(node.backend()? == first);
        Ok(())
    })
}

#[test]
fn answered_client_keeps_its_backend() -> Result<()> {
    for_every_kind("answered", TCP, |node, kind| {
        node.send(&kind.client, TCP, SYN)?;
        node.send(&kind.server, TCP, SYN_ACK)?;
        node.rest(1)?;
        node.send(&kind.client, TCP, SYN)?;
        expect(node, kind, (true, FlowState::Established), (1, 0))
    })
}
