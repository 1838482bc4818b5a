//! The least that a load balancer does to a packet, `ebpf/fault/minimal.rs`: what netd's programs are
//! compared with.

use std::time::Duration;

use abi::Address;
use anyhow::{Context, Result, ensure};
use aya::maps::HashMap;
use aya::programs::{SchedClassifier, TestRun, TestRunOptions};
use aya::{Ebpf, EbpfLoader};
use integration::testrun::{action, object};

const PROGRAM: &str = "minimal";
/// `Connection` and `Target` of the program, word by word.
type Connection = [u32; 9];
type Target = [u32; 6];

/// Where everything goes.
const BACKEND: [u8; 16] = [0xfd, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
const BACKEND_V4: u32 = u32::from_ne_bytes([10, 9, 0, 9]);
const PORT: u16 = 8080;

/// The program, loaded.
#[derive(Debug)]
pub(super) struct Minimal {
    ebpf: Ebpf,
}

impl Minimal {
    pub(super) fn load() -> Result<Self> {
        let path = object().with_file_name("fault.bpf.o");
        let mut ebpf = EbpfLoader::new()
            .load_file(&path)
            .with_context(|| format!("load {}; made by `cargo xtask build`", path.display()))?;
        let program: &mut SchedClassifier =
            ebpf.program_mut(PROGRAM).context(PROGRAM)?.try_into()?;
        program.load().context("load the minimal program")?;
        Ok(Self { ebpf })
    }

    /// Has the packets of this frame's connection balanced.
    pub(super) fn know(&mut self, frame: &[u8]) -> Result<()> {
        let word = |at: usize| -> Result<u32> {
            let bytes = frame.get(at..).and_then(<[u8]>::first_chunk);
            Ok(u32::from_ne_bytes(*bytes.context("a longer frame")?))
        };
        let is_v4 = frame.get(12..14) == Some(&[0x08, 0x00]);
        let (ends, backend): (Connection, _) = if is_v4 {
            let (source, destination) = (word(26)?, word(30)?);
            let source = Address::from_v4_word(source).words;
            let destination = Address::from_v4_word(destination).words;
            (
                connection(source, destination, word(34)?),
                Address::from_v4_word(BACKEND_V4),
            )
        } else {
            let address = |at| -> Result<[u32; 4]> {
                Ok([word(at)?, word(at + 4)?, word(at + 8)?, word(at + 12)?])
            };
            (
                connection(address(22)?, address(38)?, word(54)?),
                Address::from_v6_octets(BACKEND),
            )
        };
        let [a, b, c, d] = backend.words;
        let target: Target = [a, b, c, d, u32::from(PORT.to_be()), 1];
        let map = self.ebpf.map_mut("TARGETS").context("TARGETS")?;
        let mut targets: HashMap<_, Connection, Target> = HashMap::try_from(map)?;
        targets.insert(ends, target, 0)?;
        let result = self.run(frame)?;
        ensure!(
            result.0 == action::REDIRECT,
            "the minimal program returned {}",
            result.0
        );
        Ok(())
    }

    /// How long it takes for a frame.
    pub(super) fn time(&self, frame: &[u8]) -> Result<Duration> {
        Ok(self.run(frame)?.1)
    }

    fn run(&self, frame: &[u8]) -> Result<(i32, Duration)> {
        let program: &SchedClassifier = self.ebpf.program(PROGRAM).context(PROGRAM)?.try_into()?;
        let options = TestRunOptions {
            data_in: Some(frame),
            ..TestRunOptions::new()
        };
        let result = program
            .test_run(options)
            .context("run the minimal program")?;
        Ok((result.return_value.cast_signed(), result.duration))
    }
}

fn connection(source: [u32; 4], destination: [u32; 4], ports: u32) -> Connection {
    let ([a, b, c, d], [e, f, g, h]) = (source, destination);
    [a, b, c, d, e, f, g, h, ports]
}
