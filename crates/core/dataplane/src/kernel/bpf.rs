//! The eBPF programs and their maps.

mod attach;
mod cgroup;
mod contents;
mod encapsulation;
mod filesystem;
mod flows;
mod growth;
mod layout;
mod loads;
mod mapping;
mod maps;
mod masqueraded;
mod netfilter;
mod object;
mod pins;
mod presence;
mod program_cache;
#[cfg(any(test, feature = "recycling"))]
pub mod recycling;
mod room;
mod sinks;
mod stale_flows;
mod swapped;
mod sys;
mod table;
mod typed;

pub use attach::AttachMethod;
pub(crate) use attach::{AttachError, PinnedLink, detach_filters};
pub(crate) use cgroup::{CgroupError, top as cgroup_top};
pub(crate) use contents::{ContentsError, LinkNames};
pub(crate) use filesystem::{is_mounted, is_spare, mount_bpffs, unmount_bpffs};
pub(crate) use flows::{clock_ns, clocks, now_ns, source_node};
pub(crate) use growth::{Census, DEFAULT_FLOWS, FLOWS, MOST_PICKS};
pub(crate) use layout::others as other_layouts;
pub(crate) use loads::LoadDrift;
pub(crate) use maps::{FirewallMaps, Maps, RoutingMaps};
pub(crate) use netfilter::NetfilterPrograms;
pub(crate) use object::{LoadError, LoadOptions, Programs, Samples, load};
pub(crate) use pins::{PinError, Pins};
pub(crate) use sinks::Sinks;
pub(crate) use swapped::is_swapped;
pub(crate) use table::{TableError, read as read_plain};
