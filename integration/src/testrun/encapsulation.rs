//! Tests whether the kernel lets programs decapsulate both families from both, with the same program as netd.

use anyhow::{Context, Result};
use aya::Ebpf;
use aya::programs::{SchedClassifier, TestRun, TestRunOptions};

use super::{LONGEST, Packet, context};

/// Encapsulates a frame and decapsulates it again; returns 0 on success. The first control word
/// selects an IPv6 outer header if it is not 0.
const PROGRAM: &str = "carrier_probe";

/// Tests all combinations of outer and inner address family.
pub(super) fn changes_family(ebpf: &mut Ebpf) -> Result<bool> {
    let program = ebpf.program_mut(PROGRAM).context(PROGRAM)?;
    let program: &mut SchedClassifier = program.try_into()?;
    program.load().with_context(|| format!("load {PROGRAM}"))?;
    for kind in [[0x08, 0x00, 0x45], [0x86, 0xdd, 0x60]] {
        let mut frame = vec![0; 110];
        frame[12..15].copy_from_slice(&kind);
        for is_over_v6 in [0, 1] {
            let packet = Packet {
                origin: [is_over_v6, 0],
                ..Packet::default()
            };
            let mut after = vec![0; LONGEST];
            let options = TestRunOptions {
                data_in: Some(&frame),
                data_out: Some(&mut after),
                ctx_in: Some(&context(&packet)),
                ..TestRunOptions::new()
            };
            let result = program
                .test_run(options)
                .with_context(|| format!("run {PROGRAM}"))?;
            if result.return_value != 0 {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
