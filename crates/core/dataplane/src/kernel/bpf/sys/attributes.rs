//! The parts of `union bpf_attr` and of the info structures of linux/bpf.h that are used here. The
//! kernel treats missing fields as zero.

/// The part of `union bpf_attr` that the creation of a map reads.
#[repr(C)]
#[derive(Default)]
pub(super) struct MapAttributes {
    pub(super) map_type: u32,
    pub(super) key_size: u32,
    pub(super) value_size: u32,
    pub(super) max_entries: u32,
    pub(super) map_flags: u32,
    pub(super) inner_map_fd: u32,
    pub(super) numa_node: u32,
    pub(super) name: [u8; 16],
    pub(super) ifindex: u32,
    pub(super) btf_fd: u32,
    pub(super) btf_key_type: u32,
    pub(super) btf_value_type: u32,
}

/// The part of `union bpf_attr` that the loading of types reads.
#[repr(C)]
#[derive(Default)]
pub(super) struct BtfAttributes {
    pub(super) data: u64,
    pub(super) log: u64,
    pub(super) size: u32,
    pub(super) log_size: u32,
}

/// The part of `union bpf_attr` that the element commands read.
#[repr(C)]
#[derive(Default)]
pub(super) struct ElementAttributes {
    pub(super) map_fd: u32,
    pub(super) reserved: u32,
    pub(super) key: u64,
    pub(super) value: u64,
    pub(super) flags: u64,
}

#[repr(C)]
#[derive(Default)]
pub(super) struct BatchAttributes {
    pub(super) in_batch: u64,
    pub(super) out_batch: u64,
    pub(super) keys: u64,
    pub(super) values: u64,
    pub(super) count: u32,
    pub(super) map_fd: u32,
    pub(super) element_flags: u64,
    pub(super) flags: u64,
}

/// The part of `union bpf_attr` that the commands about numbers of objects read.
#[repr(C)]
pub(super) struct IdAttributes {
    pub(super) id: u32,
    pub(super) next: u32,
}

/// The part of `union bpf_attr` that a test run reads.
#[repr(C)]
#[derive(Default)]
pub(super) struct TestRunAttributes {
    pub(super) program_fd: u32,
    pub(super) result: u32,
    pub(super) input_length: u32,
    pub(super) output_length: u32,
    pub(super) input: u64,
    pub(super) output: u64,
    pub(super) repeat: u32,
    pub(super) duration: u32,
}

#[repr(C)]
#[derive(Default)]
pub(super) struct ObjectAttributes {
    pub(super) path: u64,
    pub(super) fd: u32,
    pub(super) flags: u32,
}

#[repr(C)]
#[derive(Default)]
pub(super) struct InfoAttributes {
    pub(super) fd: u32,
    pub(super) length: u32,
    pub(super) info: u64,
}

#[repr(C)]
#[derive(Default)]
pub(super) struct LinkCreateAttributes {
    pub(super) program_fd: u32,
    pub(super) target_ifindex: u32,
    pub(super) attach_type: u32,
    pub(super) flags: u32,
    pub(super) relative: u64,
    pub(super) expected_revision: u64,
}

#[repr(C)]
#[derive(Default)]
pub(super) struct LinkUpdateAttributes {
    pub(super) link_fd: u32,
    pub(super) program_fd: u32,
    pub(super) flags: u32,
    pub(super) old_program_fd: u32,
}

/// The beginning of `struct bpf_map_info`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::kernel::bpf) struct MapInfo {
    pub(in crate::kernel::bpf) map_type: u32,
    pub(in crate::kernel::bpf) id: u32,
    pub(in crate::kernel::bpf) key_size: u32,
    pub(in crate::kernel::bpf) value_size: u32,
    pub(in crate::kernel::bpf) max_entries: u32,
    pub(in crate::kernel::bpf) map_flags: u32,
    /// The name, and the device of an offloaded map.
    pub(in crate::kernel::bpf) unused: [u64; 5],
    /// 0 for a map without types.
    pub(in crate::kernel::bpf) btf_id: u32,
}

/// The beginning of `struct bpf_link_info`, for a tcx link.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::kernel::bpf) struct LinkInfo {
    pub(in crate::kernel::bpf) link_type: u32,
    pub(in crate::kernel::bpf) id: u32,
    pub(in crate::kernel::bpf) program_id: u32,
    reserved: u32,
    /// 0 once the interface is gone.
    pub(in crate::kernel::bpf) ifindex: u32,
    pub(in crate::kernel::bpf) attach_type: u32,
}
