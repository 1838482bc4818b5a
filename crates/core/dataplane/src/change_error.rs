//! The failure of one change of the kernel state.

use std::io;
use std::path::PathBuf;

use crate::kernel::bpf::{AttachError, CgroupError, ContentsError, LoadError, PinError};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::netns::NetnsError;
use crate::kernel::nft::NftError;
use crate::kernel::sysctl::SysctlError;
use crate::names::LinkName;
use crate::record::RecordError;

/// A change failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    #[error(transparent)]
    Netlink(#[from] NetlinkError),
    #[error(transparent)]
    Netns(#[from] NetnsError),
    #[error(transparent)]
    Sysctl(#[from] SysctlError),
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error(transparent)]
    Contents(#[from] ContentsError),
    #[error(transparent)]
    Pin(#[from] PinError),
    #[error(transparent)]
    Attach(#[from] AttachError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Cgroup(#[from] CgroupError),
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A file cannot be written or removed.
    #[error("change {path}")]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The interface disappeared after planning, or could not be created.
    #[error("interface {0} does not exist")]
    MissingInterface(LinkName),
}
