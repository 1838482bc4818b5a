//! Return values packed into one register. Pure code, also compiled and tested in
//! `integration/programs`.

use abi::{Action, DropReason, HeaderError, SegmentSize, TcpOption, Verdict};

/// A return type of global functions.
pub(crate) trait Returned: Sized {
    /// An integer.
    type Register;

    /// The result for a null pointer, which does not occur.
    const MISSING: Self;

    fn pack(self) -> Self::Register;
    fn unpack(register: Self::Register) -> Self;
}

/// 0 for `Ok`, else the reason's number plus one.
impl Returned for Result<(), DropReason> {
    type Register = u32;

    const MISSING: Self = Err(DropReason::NotReady);

    #[inline(always)]
    fn pack(self) -> u32 {
        match self {
            Ok(()) => 0,
            Err(reason) => reason as u32 + 1,
        }
    }

    #[inline(always)]
    fn unpack(register: u32) -> Self {
        match register {
            0 => Ok(()),
            _ => Err(reason(register - 1)),
        }
    }
}

/// 0 for false, 1 for true, else the reason's number plus two.
impl Returned for Result<bool, DropReason> {
    type Register = u32;

    const MISSING: Self = Err(DropReason::NotReady);

    #[inline(always)]
    fn pack(self) -> u32 {
        match self {
            Ok(value) => u32::from(value),
            Err(reason) => reason as u32 + 2,
        }
    }

    #[inline(always)]
    fn unpack(register: u32) -> Self {
        match register {
            0 | 1 => Ok(register == 1),
            _ => Err(reason(register - 2)),
        }
    }
}

/// 0 for `Ok`, 1 for ARP, 2 for other non-IP frames, else the reason's number plus three.
impl Returned for Result<(), HeaderError> {
    type Register = u32;

    const MISSING: Self = Err(HeaderError::Malformed(DropReason::NotReady));

    #[inline(always)]
    fn pack(self) -> u32 {
        match self {
            Ok(()) => 0,
            Err(HeaderError::Arp) => 1,
            Err(HeaderError::NotIp) => 2,
            Err(HeaderError::Malformed(reason)) => reason as u32 + 3,
        }
    }

    #[inline(always)]
    fn unpack(register: u32) -> Self {
        match register {
            0 => Ok(()),
            1 => Err(HeaderError::Arp),
            2 => Err(HeaderError::NotIp),
            _ => Err(HeaderError::Malformed(reason(register - 3))),
        }
    }
}

/// Low half: the action, or the reason with [`DROPPED`] set. High half: the interface.
impl Returned for Result<Verdict, DropReason> {
    type Register = u64;

    const MISSING: Self = Err(DropReason::NotReady);

    #[inline(always)]
    fn pack(self) -> u64 {
        match self {
            Ok(verdict) => u64::from(verdict.ifindex) << 32 | verdict.action as u64,
            Err(reason) => DROPPED | reason as u64,
        }
    }

    #[inline(always)]
    fn unpack(register: u64) -> Self {
        let (low, high) = halves(register);
        if register & DROPPED != 0 {
            return Err(reason(low & 0xff));
        }
        Ok(Verdict {
            action: action(low),
            ifindex: high,
        })
    }
}

/// High half: the kind. Low half: two 16-bit values.
impl Returned for TcpOption {
    type Register = u64;

    const MISSING: Self = Self::End;

    #[inline(always)]
    fn pack(self) -> u64 {
        match self {
            Self::End => 0,
            Self::Other(next) => 1 << 32 | u64::from(next),
            Self::SegmentSize(size) => {
                2 << 32 | u64::from(size.offset) << 16 | u64::from(size.bytes)
            }
        }
    }

    #[inline(always)]
    fn unpack(register: u64) -> Self {
        let (low, kind) = halves(register);
        let [a, b, c, d] = low.to_le_bytes();
        let (bytes, offset) = (u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d]));
        match kind {
            0 => Self::End,
            1 => Self::Other(bytes),
            _ => Self::SegmentSize(SegmentSize { offset, bytes }),
        }
    }
}

impl Returned for bool {
    type Register = u32;

    const MISSING: Self = false;

    #[inline(always)]
    fn pack(self) -> u32 {
        u32::from(self)
    }

    #[inline(always)]
    fn unpack(register: u32) -> Self {
        register != 0
    }
}

impl Returned for u32 {
    type Register = Self;

    const MISSING: Self = 0;

    #[inline(always)]
    fn pack(self) -> Self {
        self
    }

    #[inline(always)]
    fn unpack(register: Self) -> Self {
        register
    }
}

/// A port or a size.
impl Returned for u16 {
    type Register = u32;

    const MISSING: Self = 0;

    #[inline(always)]
    fn pack(self) -> u32 {
        u32::from(self)
    }

    #[inline(always)]
    fn unpack(register: u32) -> Self {
        let [low, high, _, _] = register.to_le_bytes();
        Self::from_le_bytes([low, high])
    }
}

/// Set for drop reasons; no action uses this bit.
const DROPPED: u64 = 1 << 8;
const _: () = assert!(DropReason::COUNT <= 0xff);

/// Converts a number to a reason. A search in `DropReason::ALL` would cost the verifier a state per
/// entry.
#[inline(always)]
fn reason(number: u32) -> DropReason {
    if number as usize >= DropReason::COUNT {
        return DropReason::NotReady;
    }
    // SAFETY: the type is `repr(u32)`, and its numbers are all those from 0 to `COUNT` (a test of `abi`
    // says so, and one below).
    unsafe { core::mem::transmute::<u32, DropReason>(number) }
}

/// Converts a number to an action.
#[inline(always)]
fn action(number: u32) -> Action {
    if number > Action::Ask as u32 {
        return Action::Undecided;
    }
    // SAFETY: the type is `repr(u32)`, and its numbers are all those up to that of `Ask`, as a test
    // below says.
    unsafe { core::mem::transmute::<u32, Action>(number) }
}

#[inline(always)]
const fn halves(register: u64) -> (u32, u32) {
    let [a, b, c, d, e, f, g, h] = register.to_le_bytes();
    (
        u32::from_le_bytes([a, b, c, d]),
        u32::from_le_bytes([e, f, g, h]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survives<T: Returned + Copy + PartialEq + std::fmt::Debug>(value: T) {
        assert_eq!(T::unpack(value.pack()), value);
        assert_eq!(T::unpack(T::MISSING.pack()), T::MISSING);
    }

    #[test]
    fn every_reason_comes_back() {
        survives::<Result<(), DropReason>>(Ok(()));
        survives::<Result<bool, DropReason>>(Ok(false));
        survives::<Result<bool, DropReason>>(Ok(true));
        survives::<Result<(), HeaderError>>(Ok(()));
        survives::<Result<(), HeaderError>>(Err(HeaderError::Arp));
        survives::<Result<(), HeaderError>>(Err(HeaderError::NotIp));
        for reason in DropReason::ALL.iter().copied() {
            survives::<Result<(), DropReason>>(Err(reason));
            survives::<Result<bool, DropReason>>(Err(reason));
            survives::<Result<Verdict, DropReason>>(Err(reason));
            survives::<Result<(), HeaderError>>(Err(HeaderError::Malformed(reason)));
        }
    }

    #[test]
    fn every_verdict_comes_back() {
        for ifindex in [0, 1, 0x100, u32::MAX] {
            for verdict in [
                Verdict::PASS,
                Verdict::REDIRECTED,
                Verdict::UNDECIDED,
                Verdict::peer(ifindex),
                Verdict::device(ifindex),
                Verdict::neighbour(ifindex),
                Verdict::routed(ifindex),
            ] {
                survives::<Result<Verdict, DropReason>>(Ok(verdict));
            }
        }
    }

    #[test]
    fn actions_have_dense_numbers() {
        let all = [
            Action::Pass,
            Action::Peer,
            Action::Device,
            Action::Neighbour,
            Action::Redirected,
            Action::Undecided,
            Action::Routed,
            Action::Consumed,
            Action::Ask,
        ];
        for (number, wanted) in (0..).zip(all) {
            assert_eq!(action(number), wanted);
        }
        assert_eq!(action(9), Action::Undecided);
        assert_eq!(reason(u32::MAX), DropReason::NotReady);
    }

    #[test]
    fn every_option_comes_back() {
        survives(TcpOption::End);
        survives(TcpOption::Other(u16::MAX));
        survives(TcpOption::SegmentSize(SegmentSize {
            offset: 0x1234,
            bytes: 0xfedc,
        }));
    }

    #[test]
    fn a_port_and_a_flag_come_back() {
        survives(false);
        survives(true);
        survives(0x1234_u16);
        survives(u16::MAX);
    }
}
