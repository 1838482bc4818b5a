//! Direct access to the first bytes of a packet.

use abi::Head;

use super::Skb;

/// The first `N` bytes of a packet, checked to be linear. Must not be used after a helper that
/// moves the packet; the verifier enforces that.
///
/// Access is by aligned words: on architectures that need it, the kernel aligns the IP header
/// (`NET_IP_ALIGN`).
#[derive(Clone, Copy)]
pub(crate) struct Start<const N: usize> {
    data: usize,
}

/// A value at an even offset of the packet. Without a known alignment, the compiler copies byte by byte.
#[repr(C, align(2))]
pub(super) struct Halves<T>(pub(super) Packed<T>);

/// A value without its own alignment.
#[repr(C, packed)]
pub(super) struct Packed<T>(pub(super) T);

/// A value at an offset that [`is_word_aligned`].
#[repr(C, align(4))]
pub(super) struct Words<T>(pub(super) T);

/// Whether an offset is aligned as the IP header is.
#[inline(always)]
pub(super) const fn is_word_aligned(offset: usize) -> bool {
    offset % 4 == 2
}

impl Skb {
    /// The first `N` bytes; `None` if they are not all linear.
    #[inline(always)]
    pub(crate) fn start<const N: usize>(self) -> Option<Start<N>> {
        // SAFETY: `raw` is the context the kernel called the program with, valid for the run.
        let data = unsafe { (*self.raw).data } as usize;
        // SAFETY: as above.
        let end = unsafe { (*self.raw).data_end } as usize;
        (data + N <= end).then_some(Start { data })
    }
}

impl<const N: usize> Start<N> {
    #[inline(always)]
    fn at<const AT: usize, T>(self) -> *mut T {
        const { assert!(AT + size_of::<T>() <= N) };
        (self.data + AT) as *mut T
    }

    /// Overwrites two bytes at offset `AT`.
    #[inline(always)]
    pub(crate) fn set_half<const AT: usize>(self, value: u16) {
        // SAFETY: the kernel gives data and end of one buffer that is this program's to write, and
        // the bytes lie inside.
        unsafe { *self.at::<AT, u16>() = value };
    }

    /// Overwrites four bytes at offset `AT`.
    #[inline(always)]
    pub(crate) fn set_word<const AT: usize>(self, value: u32) {
        // SAFETY: as in `set_half`.
        unsafe { *self.at::<AT, u32>() = value };
    }
}

impl<const N: usize> Head for Start<N> {
    #[inline(always)]
    fn byte<const AT: usize>(&self) -> u8 {
        // SAFETY: as in `set_half`.
        unsafe { *self.at::<AT, u8>() }
    }

    #[inline(always)]
    fn half<const AT: usize>(&self) -> u16 {
        // SAFETY: as in `set_half`.
        unsafe { *self.at::<AT, u16>() }
    }

    #[inline(always)]
    fn word<const AT: usize>(&self) -> u32 {
        // SAFETY: as in `set_half`.
        unsafe { *self.at::<AT, u32>() }
    }
}
