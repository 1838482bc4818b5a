//! Creates maps whose values are declared as structures.
//!
//! An outer map takes only maps like its template, which has the types of the eBPF object. Linux 6.1 also compares the
//! result of its search for a timer in the values, and that is another error for a structure than for anything else
//! (`bpf_map_meta_equal` in kernel/bpf/map_in_map.c).

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use super::sys::{self, MapInfo};

/// Kinds of types, from linux/btf.h.
const INT: u32 = 1 << 24;
const ARRAY: u32 = 3 << 24;
const STRUCT: u32 = 4 << 24;
/// The only name, at offset 1.
const NAMES: &[u8] = b"\0bytes\0\0";

/// Creates a map whose keys are arrays of bytes, and whose values are structures around such an array.
pub(super) fn create(name: &str, definition: &MapInfo) -> io::Result<OwnedFd> {
    // Types count from 1. Each begins with its name, its kind and its size.
    let [byte, key, bytes, value] = [1, 2, 3, 4];
    let types: [&[u32]; 4] = [
        &[1, INT, 1, u8::BITS],
        &[0, ARRAY, 0, byte, byte, definition.key_size],
        &[0, ARRAY, 0, byte, byte, definition.value_size],
        &[0, STRUCT | 1, definition.value_size, 1, bytes, 0],
    ];
    let btf = sys::btf_load(&encode(&types.concat())?)?;
    sys::map_create(name, definition, Some((btf.as_fd(), [key, value])))
}

/// Puts `struct btf_header` before the types, and the names after them.
fn encode(types: &[u32]) -> io::Result<Vec<u8>> {
    const MAGIC: u16 = 0xeb9f;
    const VERSION_AND_FLAGS: [u8; 2] = [1, 0];
    const HEADER_LENGTH: u32 = 24;
    let length = |bytes: usize| u32::try_from(bytes).map_err(io::Error::other);
    let (of_types, of_names) = (length(size_of_val(types))?, length(NAMES.len())?);
    let sections = [HEADER_LENGTH, 0, of_types, of_types, of_names];
    let mut data = [MAGIC.to_ne_bytes(), VERSION_AND_FLAGS].concat();
    data.extend(
        sections
            .iter()
            .chain(types)
            .flat_map(|word| word.to_ne_bytes()),
    );
    data.extend(NAMES);
    Ok(data)
}
