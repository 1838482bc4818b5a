//! An interpreter of eBPF (RFC 9669), for programs that the kernel has verified.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, bail};
use aya_obj::Object;
use aya_obj::generated::bpf_insn;

use super::Counts;
use super::maps::Map;

/// The places in the memory of a [`Machine`]. The values of maps follow.
pub(super) const CONTEXT: u64 = 0x100;
pub(super) const SOCKET: u64 = 0x200;
pub(super) const FRAME: u64 = 0x1000;
const STACK_END: u64 = 0x4000;
/// The stack of one function.
const STACK: u64 = 512;

/// The programs of an object, with the state of one node.
#[derive(Debug)]
pub(super) struct Machine {
    programs: BTreeMap<String, Vec<bpf_insn>>,
    /// A program refers to a map by its index plus one.
    pub(super) maps: Vec<Map>,
    pub(super) memory: Memory,
    /// The cookie of the socket's namespace.
    pub(super) cookie: u64,
    /// The interface of the hook.
    pub(super) ifindex: u32,
    pub(super) counts: Counts,
}

/// Bytes whose addresses are their offsets.
#[derive(Debug)]
pub(super) struct Memory(Vec<u8>);

impl Machine {
    /// Links the programs, and copies the maps that are pinned in `pins`. The other maps start empty.
    pub(super) fn new(object: &[u8], pins: &Path) -> Result<Self> {
        let mut object = Object::parse(object).context("parse the object")?;
        let definitions = BTreeMap::from_iter(object.maps.drain());
        let text: HashSet<usize> = object.functions.keys().map(|key| key.0).collect();
        let numbered = definitions.iter().zip(1..);
        let numbered = numbered.map(|((name, map), number)| (name.as_str(), number, map));
        object.relocate_maps(numbered, &text)?;
        object.relocate_calls(&text)?;
        let mut memory = Memory(vec![0; usize::try_from(STACK_END)?]);
        let maps = Map::copy_all(&definitions, pins, &mut memory)?;
        let programs = object.programs.iter().map(|(name, program)| {
            let function = &object.functions[&program.function_key()];
            (name.clone(), function.instructions.clone())
        });
        Ok(Self {
            programs: programs.collect(),
            maps,
            memory,
            cookie: 0,
            ifindex: 0,
            counts: Counts::default(),
        })
    }

    /// Runs a program on the context in memory; returns its result and its work.
    pub(super) fn run(&mut self, name: &str) -> Result<(i32, Counts)> {
        let code = self.programs.get(name).context("no such program")?.clone();
        self.counts = Counts::default();
        let result = self.call(&code, 0, [CONTEXT, 0, 0, 0, 0], STACK_END)?;
        Ok((low(result).cast_signed(), self.counts))
    }

    fn call(
        &mut self,
        code: &[bpf_insn],
        mut next: usize,
        arguments: [u64; 5],
        stack: u64,
    ) -> Result<u64> {
        let mut registers = [0; 11];
        registers[1..6].copy_from_slice(&arguments);
        registers[10] = stack;
        loop {
            let instruction = code[next];
            next += 1;
            self.counts.instructions += 1;
            let [target, source] = [instruction.dst_reg(), instruction.src_reg()].map(usize::from);
            let constant = i64::from(instruction.imm).cast_unsigned();
            let operand = [constant, registers[source]][usize::from(instruction.code >> 3 & 1)];
            let address = |base: u64| base.wrapping_add_signed(instruction.off.into());
            let size = [4, 2, 1, 8][usize::from(instruction.code >> 3 & 3)];
            let (old, value): (u64, u64) = (registers[target], registers[source]);
            let [_, first, second, third, fourth, fifth, ..] = registers;
            let arguments = [first, second, third, fourth, fifth];
            match (instruction.code & 7, instruction.code >> 4) {
                (LOAD_WIDE, _) => {
                    registers[target] = self.wide(instruction, code[next])?;
                    next += 1;
                }
                (LOAD, 6 | 7) => registers[target] = self.memory.load(address(value), size),
                (STORE_CONSTANT, _) => self.memory.store(address(old), size, constant),
                (STORE, 6 | 7) => self.memory.store(address(old), size, value),
                (STORE, _) => {
                    let before = self.memory.load(address(old), size);
                    let after = compute(u8::try_from(instruction.imm >> 4)?, before, value, 64)?;
                    self.memory.store(address(old), size, after);
                    if instruction.imm & FETCH != 0 {
                        registers[source] = before;
                    }
                }
                (NARROW | WIDE, SWAP) => registers[target] = swap(instruction, old),
                (NARROW, operation) => {
                    let result = compute(operation, low(old).into(), low(operand).into(), 32)?;
                    registers[target] = low(result).into();
                }
                (WIDE, operation) => registers[target] = compute(operation, old, operand, 64)?,
                (JUMP, EXIT) => return Ok(registers[0]),
                (JUMP, CALL) if source == 0 => {
                    registers[0] = self.helper(instruction.imm, arguments)?;
                }
                (JUMP, CALL) => {
                    let start = next.wrapping_add_signed(instruction.imm.try_into()?);
                    registers[0] = self.call(code, start, arguments, stack - STACK)?;
                }
                (class @ (JUMP | JUMP_NARROW), condition) => {
                    let unused = if class == JUMP { 0 } else { 32 };
                    if holds(condition, old << unused, operand << unused)? {
                        next = next.wrapping_add_signed(instruction.off.into());
                    }
                }
                _ => bail!("unknown instruction {:#x}", instruction.code),
            }
        }
    }

    /// The value of a load that takes two instructions: a number, a map, or an address among the constants.
    fn wide(&mut self, first: bpf_insn, second: bpf_insn) -> Result<u64> {
        let [low, high] = [first, second].map(|half| u64::from(half.imm.cast_unsigned()));
        if first.src_reg() != MAP_VALUE {
            return Ok(high << 32 | low);
        }
        let constants = &mut self.maps[usize::try_from(low)? - 1];
        Ok(constants.find(&[0; 4], &mut self.memory) + high)
    }
}

/// Classes of instructions.
const LOAD_WIDE: u8 = 0;
const LOAD: u8 = 1;
const STORE_CONSTANT: u8 = 2;
const STORE: u8 = 3;
const NARROW: u8 = 4;
const JUMP: u8 = 5;
const JUMP_NARROW: u8 = 6;
const WIDE: u8 = 7;
/// Operations.
const CALL: u8 = 8;
const EXIT: u8 = 9;
const SWAP: u8 = 13;
/// The flag of an atomic operation that returns the former value.
const FETCH: i32 = 1;
/// `BPF_PSEUDO_MAP_VALUE`.
const MAP_VALUE: u8 = 2;

fn compute(operation: u8, left: u64, right: u64, bits: u64) -> Result<u64> {
    let (shift, unused) = (right % bits, 64 - bits);
    Ok(match operation {
        0 => left.wrapping_add(right),
        1 => left.wrapping_sub(right),
        2 => left.wrapping_mul(right),
        3 => left.checked_div(right).unwrap_or(0),
        4 => left | right,
        5 => left & right,
        6 => left << shift,
        7 => left >> shift,
        8 => left.wrapping_neg(),
        9 => left.checked_rem(right).unwrap_or(left),
        10 => left ^ right,
        11 => right,
        12 => ((left << unused).cast_signed() >> unused >> shift).cast_unsigned(),
        _ => bail!("unknown operation {operation}"),
    })
}

/// Converts between little-endian and the order that the instruction names.
fn swap(instruction: bpf_insn, value: u64) -> u64 {
    let unused = 64 - instruction.imm;
    if instruction.code == SWAP << 4 | NARROW {
        value << unused >> unused
    } else {
        value.swap_bytes() >> unused
    }
}

fn holds(condition: u8, left: u64, right: u64) -> Result<bool> {
    let signed = left.cast_signed().cmp(&right.cast_signed());
    Ok(match condition {
        0 => true,
        1 => left == right,
        2 => left > right,
        3 => left >= right,
        4 => left & right != 0,
        5 => left != right,
        6 => signed.is_gt(),
        7 => signed.is_ge(),
        10 => left < right,
        11 => left <= right,
        12 => signed.is_lt(),
        13 => signed.is_le(),
        _ => bail!("unknown condition {condition}"),
    })
}

pub(super) const fn low(value: u64) -> u32 {
    let [first, second, third, fourth, ..] = value.to_le_bytes();
    u32::from_le_bytes([first, second, third, fourth])
}

impl Memory {
    /// Returns the address of a new copy of `bytes`.
    pub(super) fn allocate(&mut self, bytes: &[u8]) -> u64 {
        let address = self.0.len() as u64;
        self.0.extend(bytes);
        address
    }

    pub(super) fn read(&self, address: u64, length: u64) -> Vec<u8> {
        self.0[range(address, length)].to_vec()
    }

    pub(super) fn write(&mut self, address: u64, bytes: &[u8]) {
        self.0[range(address, bytes.len() as u64)].copy_from_slice(bytes);
    }

    pub(super) fn load(&self, address: u64, size: u64) -> u64 {
        let bytes = self.0[range(address, size)].iter().rev();
        bytes.fold(0, |value, byte| value << 8 | u64::from(*byte))
    }

    pub(super) fn store(&mut self, address: u64, size: u64, value: u64) {
        self.write(address, &value.to_le_bytes()[range(0, size)]);
    }
}

const fn range(address: u64, length: u64) -> Range<usize> {
    low(address) as usize..low(address + length) as usize
}
