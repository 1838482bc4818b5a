//! The programs' header parser, compiled for user space: tested on frames of every length,
//! including those too short for a test run.

use abi::{Header, HeaderError};
use anyhow::{Result, ensure};

use crate::compare::hex;
use crate::oracle::Oracle;
use crate::oracle::read::{Piece, Reading, Unreadable};
use crate::random_state::RandomState;
use crate::rng::Rng;
use crate::runner;
use crate::traffic::{self, EntryPoint};

const FRAMES_PER_STATE: usize = 1000;

/// Results of both parsers: addresses, protocol, flags or type, ports, offsets, identification.
type Summary = ([abi::Address; 2], [u8; 2], [u16; 3], [u32; 2], Piece);

fn by_program(frame: &[u8]) -> Result<Summary, Unreadable> {
    let header = Header::read(frame).map_err(|error| match error {
        HeaderError::Arp => Unreadable::Arp,
        HeaderError::NotIp => Unreadable::Foreign,
        HeaderError::Malformed(reason) => Unreadable::Broken(reason),
    })?;
    let piece = match header.fragment {
        abi::Fragment::Whole => Piece::Whole,
        abi::Fragment::First => Piece::First,
        abi::Fragment::Later => Piece::Later,
    };
    Ok((
        [header.source, header.destination],
        [header.protocol, header.flags],
        [header.source_port, header.destination_port, header.l4],
        [header.end, header.fragment_id],
        piece,
    ))
}

fn by_oracle(frame: &[u8]) -> Result<Summary, Unreadable> {
    let reading = Reading::of(frame)?;
    Ok((
        [reading.source, reading.destination],
        [reading.protocol, reading.kind],
        [
            reading.sport,
            reading.dport,
            u16::try_from(reading.l4).unwrap(),
        ],
        [u32::try_from(reading.end).unwrap(), reading.id],
        reading.piece,
    ))
}

#[test]
fn both_parsers_agree_on_headers() -> Result<()> {
    let (first, wanted) = runner::extent()?;
    for seed in (first..).take(wanted.div_ceil(FRAMES_PER_STATE)) {
        let mut rng = Rng::new(seed);
        let random_state = RandomState::new(&mut rng);
        let oracle = Oracle::new(random_state.contents.clone());
        for _ in 0..FRAMES_PER_STATE {
            let entry_point = traffic::entry_point(&mut rng, EntryPoint::Network);
            let mut frame = traffic::packet(&mut rng, &random_state, &oracle, entry_point).frame;
            if rng.percent(30) {
                frame.truncate(rng.below(frame.len() + 1));
            }
            let (program, oracle) = (by_program(&frame), by_oracle(&frame));
            ensure!(
                program == oracle,
                "NETD_TEST_SEED={seed}: {}\n{program:?}, should be\n{oracle:?}",
                hex(&frame)
            );
        }
    }
    Ok(())
}
