//! Trace events of the programs.

use abi::{DropReason, Observer, Probe, ProbeRole, TraceRecord, decision};
use anyhow::{Result, ensure};
use integration::can_make_labs;
use integration::testrun::{Kernel, Packet, Program};

use crate::connection;
use crate::packet_builder::PacketBuilder;
use crate::random_state::pair;
use crate::runner::Namespace;

const PORT: u16 = 4321;
const FOR_EVER: u64 = u64::MAX;

fn probe(family: usize) -> Probe {
    let client = connection::client(family);
    Probe {
        until_ns: FOR_EVER,
        client,
        alias: client,
        port: PORT,
        protocol: 17,
        ..Probe::default()
    }
}

/// A client's datagram.
fn packet(builder: &PacketBuilder) -> Packet {
    Packet {
        frame: builder.frame(),
        ifindex: connection::CLIENT_IFINDEX,
        ..Packet::default()
    }
}

#[test]
fn traced_packet_is_recorded_on_entry_and_exit() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    Namespace::new("watched")?.inside(|| {
        let mut kernel = Kernel::load_small()?;
        kernel.tables.fill(&connection::contents())?;
        for family in [0, 1] {
            kernel.tables.set_probe(&probe(family))?;
            let (own, unused) = (connection::client(family), pair(77, 7)[family]);
            // To an unused address: rejected, and the answer is sent back.
            let builder = PacketBuilder::udp((own, PORT), (unused, 99));
            let ran = kernel.run(Program::FromTask, &packet(&builder))?;
            let noted = kernel.tables.take_trace_events()?;
            let [refused] = &noted[..] else {
                anyhow::bail!("{noted:?}")
            };
            ensure!(
                (refused.decision, refused.reason)
                    == (decision::REFUSED, DropReason::NoEndpoint as u32),
                "{refused:?}"
            );
            let it = refused;
            ensure!(
                (it.observer, it.role, it.ifindex)
                    == (
                        Observer::FromTask as u32,
                        ProbeRole::Sent as u32,
                        connection::CLIENT_IFINDEX
                    ),
                "{it:?}"
            );
            let (source, destination) = ((it.source, it.source_port), it.destination);
            ensure!(
                source == (own, PORT) && (destination, it.destination_port) == (unused, 99),
                "{it:?}"
            );
            let length = ran.frame.len().min(TraceRecord::FRAME);
            ensure!(frame(it)[..length] == ran.frame[..length], "{it:?}");
            // With a spoofed source: dropped.
            let forged = PacketBuilder::udp((unused, PORT), (own, PORT));
            kernel.run(Program::FromTask, &packet(&forged))?;
            let noted = kernel.tables.take_trace_events()?;
            let [dropped] = &noted[..] else {
                anyhow::bail!("{noted:?}")
            };
            ensure!(
                (dropped.decision, dropped.reason, dropped.role)
                    == (
                        decision::DROPPED,
                        DropReason::SpoofedSource as u32,
                        ProbeRole::Answer as u32
                    ),
                "{dropped:?}"
            );
        }
        Ok(())
    })
}

#[test]
fn other_packets_and_expired_filters_are_not_traced() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    Namespace::new("unwatched")?.inside(|| {
        let mut kernel = Kernel::load_small()?;
        kernel.tables.fill(&connection::contents())?;
        let (own, unused) = (connection::client(0), pair(77, 7)[0]);
        let watched = packet(&PacketBuilder::udp((own, PORT), (unused, 99)));
        let other = packet(&PacketBuilder::udp((own, PORT + 1), (unused, 99)));
        kernel.run(Program::FromTask, &watched)?;
        kernel.tables.set_probe(&probe(0))?;
        kernel.run(Program::FromTask, &other)?;
        ensure!(kernel.tables.take_trace_events()?.is_empty(), "not watched");
        // An expired filter.
        kernel.tables.set_probe(&Probe {
            until_ns: 1,
            ..probe(0)
        })?;
        kernel.run(Program::FromTask, &watched)?;
        ensure!(
            kernel.tables.take_trace_events()?.is_empty(),
            "its time is over"
        );
        ensure!(
            kernel.tables.probe()?.until_ns == 0,
            "the first packet ends it"
        );
        Ok(())
    })
}

fn frame(noted: &TraceRecord) -> Vec<u8> {
    let bytes = noted.frame.iter().flat_map(|word| word.to_ne_bytes());
    bytes.take(noted.captured as usize).collect()
}
