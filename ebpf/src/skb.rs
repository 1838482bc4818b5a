//! Checked access to the packet buffer.
//!
//! Every access copies, so that no reference into the packet outlives a helper that moves it. Code
//! on top of this module is safe.

mod head;

use abi::{Bytes, DropReason, Family, Head};
use aya_ebpf::{
    EbpfContext,
    bindings::{
        __sk_buff, BPF_F_INGRESS, BPF_F_PSEUDO_HDR, BPF_F_RECOMPUTE_CSUM,
        bpf_adj_room_mode::BPF_ADJ_ROOM_MAC, bpf_sock,
    },
    btf_maps::SkStorage,
    helpers::generated::{
        bpf_clone_redirect, bpf_csum_update, bpf_l4_csum_replace, bpf_sk_fullsock,
        bpf_sk_storage_get, bpf_skb_adjust_room, bpf_skb_change_proto, bpf_skb_change_tail,
        bpf_skb_load_bytes, bpf_skb_pull_data, bpf_skb_store_bytes,
    },
    programs::TcContext,
};

use self::head::{Halves, Words, is_word_aligned};
use crate::{global::global, maps::REFUSES_IPV6};

/// Ethernet, IPv4 and TCP.
const HEAD_V4: u32 = 14 + 20 + 20;
/// Ethernet, IPv6 and TCP.
const HEAD_V6: u32 = 14 + 40 + 20;
/// Ethernet and IPv4; `bpf_skb_adjust_room` keeps at least that.
const LEAST_V4: u32 = 14 + 20;
/// Ethernet and IPv6.
const LEAST_V6: u32 = 14 + 40;
/// Maximum that `bpf_skb_adjust_room` removes at once.
const MOST_CUT: u32 = 0xfff;
/// Number of cuts needed for a jumbo frame, the longest packet without GSO.
const CUTS: usize = 3;
/// `BPF_F_IPV6` of `bpf_l4_csum_replace`, which the bindings do not have yet.
const BPF_F_IPV6: u64 = 1 << 7;
/// `-EINVAL`: the helper's result for an unknown flag, with the packet unchanged.
const REFUSED: i64 = -22;
/// EtherType of IPv6 in network byte order.
const IPV6: u32 = abi::ethertype::IPV6.to_be() as u32;

/// The packet of the current program run.
#[derive(Clone, Copy)]
pub(crate) struct Skb {
    raw: *mut __sk_buff,
}

macro_rules! field {
    ($(#[$doc:meta])+ $name:ident) => {
        $(#[$doc])+
        #[inline(always)]
        pub(crate) fn $name(self) -> u32 {
            // SAFETY: `raw` is the context the kernel called the program with, valid for the run.
            unsafe { (*self.raw).$name }
        }
    };
}

impl Skb {
    #[inline(always)]
    pub(crate) fn new(context: &TcContext) -> Self {
        Self {
            raw: context.as_ptr().cast(),
        }
    }

    /// The packet of the kernel's context.
    #[inline(always)]
    pub(crate) fn from_raw(raw: *mut __sk_buff) -> Self {
        Self { raw }
    }

    /// The kernel's context, for direct helper calls.
    #[inline(always)]
    pub(crate) fn raw(self) -> *mut __sk_buff {
        self.raw
    }

    /// The socket that has sent the packet, or null. A packet keeps it through a veth pair.
    #[inline(always)]
    pub(crate) fn socket(self) -> *mut bpf_sock {
        // SAFETY: the context is that of this run.
        let field = unsafe { &raw const (*self.raw()).__bindgen_anon_2 };
        // SAFETY: as above; the union has one member of use.
        unsafe { field.cast::<*mut bpf_sock>().read_volatile() }
    }

    /// The value that the packet's socket has in this map.
    #[inline(always)]
    pub(crate) fn socket_storage<T>(self, map: &SkStorage<T>) -> Option<&'static T> {
        let socket = self.socket();
        if socket.is_null() {
            return None;
        }
        // SAFETY: the packet holds the socket during this run.
        let socket = unsafe { bpf_sk_fullsock(socket) };
        if socket.is_null() {
            return None;
        }
        let map = core::ptr::from_ref(map).cast_mut().cast();
        // SAFETY: as above; without the flag that creates, no value is read.
        let value = unsafe { bpf_sk_storage_get(map, socket.cast(), core::ptr::null_mut(), 0) };
        // SAFETY: the map has values of this type, which consist of integers.
        unsafe { value.cast::<T>().as_ref() }
    }

    field!(
        /// The interface of the hook.
        ifindex
    );
    field!(
        /// The interface on which the packet has arrived; 0 if the node has sent it.
        ingress_ifindex
    );
    field!(
        /// Length of the frame in bytes.
        len
    );
    field!(
        /// Segment size of a GSO packet, else 0.
        gso_size
    );
    field!(
        /// The packet mark.
        mark
    );
    field!(
        /// The EtherType, in network byte order.
        protocol
    );
    field!(
        /// The index for traffic control, which a copy keeps.
        tc_index
    );

    #[inline(always)]
    pub(crate) fn set_tc_index(self, index: u32) {
        // SAFETY: as in the field accessors.
        let field = unsafe { &raw mut (*self.raw).tc_index };
        // SAFETY: as above.
        unsafe { field.write_volatile(index) };
    }

    /// Reads two bytes as they are in the packet.
    #[inline(always)]
    pub(crate) fn load_half(self, offset: u32) -> Option<u16> {
        self.read_anywhere(offset as usize).map(u16::from_ne_bytes)
    }

    /// Overwrites two bytes, and corrects the sum that the network card has computed.
    #[inline(always)]
    pub(crate) fn store_half(self, offset: u32, value: u16) -> Result<(), DropReason> {
        let (from, flags) = ((&raw const value).cast(), BPF_F_RECOMPUTE_CSUM.into());
        // SAFETY: `from` points to two initialised bytes; the helper checks the offset.
        done(unsafe { bpf_skb_store_bytes(self.raw, offset, from, 2, flags) })
    }

    /// A word of the control block, which test runs can set.
    #[inline(always)]
    pub(crate) fn control(self, index: usize) -> u32 {
        // SAFETY: as in the field accessors.
        let words = unsafe { (*self.raw).cb };
        words[index & 3]
    }

    /// Overwrites bytes of the packet, without checksum updates. Common offsets use direct access,
    /// as in [`Bytes::load`].
    #[inline(always)]
    pub(crate) fn store<T: Copy>(self, offset: u32, value: &T) -> Result<(), DropReason> {
        // For a single byte the verifier cannot derive the bound from the comparison that LLVM
        // generates.
        let is_word = size_of::<T>() > 1;
        let is_done = is_word
            && match offset {
                0 => self.write_head(0, value),
                22 => self.write_head(22, value),
                24 => self.write_head(24, value),
                26 => self.write_head(26, value),
                30 => self.write_head(30, value),
                34 => self.write_head(34, value),
                36 => self.write_head(36, value),
                38 => self.write_head(38, value),
                54 => self.write_head(54, value),
                56 => self.write_head(56, value),
                _ => false,
            };
        if is_done {
            Ok(())
        } else {
            self.store_anywhere(offset, value)
        }
    }

    /// Writes to the linear part of the packet; false if the range is outside.
    #[inline(always)]
    fn write_head<T: Copy>(self, offset: usize, value: &T) -> bool {
        // SAFETY: as in the field accessors.
        let data = unsafe { (*self.raw).data } as usize;
        // SAFETY: as above.
        let end = unsafe { (*self.raw).data_end } as usize;
        let start = data + offset;
        if start + size_of::<T>() > end {
            return false;
        }
        // SAFETY: the kernel gives data and end of one buffer that is this program's to write, and
        // the value's bytes from `start` lie inside.
        unsafe { (*(start as *mut Halves<T>)).0.0 = *value };
        true
    }

    /// As [`Self::store`], for variable offsets.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "values are a few words")]
    pub(crate) fn store_anywhere<T: Copy>(self, offset: u32, value: &T) -> Result<(), DropReason> {
        let from = core::ptr::from_ref(value).cast_mut().cast();
        // SAFETY: `from` points to `size_of::<T>()` initialised bytes; the helper checks the offset.
        let result =
            unsafe { bpf_skb_store_bytes(self.raw, offset, from, size_of::<T>() as u32, 0) };
        done(result)
    }

    /// Replaces `from` by `to` in the transport checksum at `offset`; `flags` as for
    /// `bpf_l4_csum_replace`, with the size in the low bits (0: `to` is a difference).
    #[inline(always)]
    pub(crate) fn replace_in_checksum(
        self,
        offset: u32,
        from: u32,
        to: u32,
        flags: u64,
    ) -> Result<(), DropReason> {
        // SAFETY: the helper checks the offset and the flags.
        done(unsafe {
            bpf_l4_csum_replace(self.raw, offset, u64::from(from), u64::from(to), flags)
        })
    }

    /// Updates the transport checksum at `offset` for a change of the pseudo header; `flags` as for
    /// the helper.
    ///
    /// With `CHECKSUM_COMPLETE` the helper also corrects the sum over the packet. That is right for
    /// IPv4, whose header checksum compensates for its addresses. In IPv6 the transport checksum
    /// does, which the helper must know (`BPF_F_IPV6`, since Linux 6.16 and some stable releases).
    /// The first packet tests whether the kernel supports the flag.
    #[inline(always)]
    pub(crate) fn replace_in_pseudo_header(
        self,
        offset: u32,
        family: Family,
        difference: u32,
        flags: u64,
    ) -> Result<(), DropReason> {
        let flags = flags | u64::from(BPF_F_PSEUDO_HDR);
        if family == Family::V6
            && let Some(refuses) = REFUSES_IPV6.get_ptr_mut(0)
        {
            // SAFETY: the pointer came from the map during this run; one aligned word.
            if unsafe { *refuses } == 0 {
                let flags = flags | BPF_F_IPV6;
                // SAFETY: the helper checks the offset and the flags.
                let result = unsafe {
                    bpf_l4_csum_replace(self.raw, offset, 0, u64::from(difference), flags)
                };
                if result != REFUSED {
                    return done(result);
                }
                // SAFETY: as above; every CPU writes the same.
                unsafe { *refuses = 1 };
            }
        }
        self.replace_in_checksum(offset, 0, difference, flags)
    }

    /// Adds to the sum over the packet, with `CHECKSUM_COMPLETE`.
    #[inline(always)]
    pub(crate) fn add_to_sum(self, difference: u32) {
        // SAFETY: the helper takes a number, and fails without `CHECKSUM_COMPLETE`.
        unsafe { bpf_csum_update(self.raw, difference) };
    }

    /// Changes the frame's length to `length` bytes, which removes any GSO state.
    ///
    /// The kernel refuses that for packets marked as encapsulated (`__bpf_skb_change_tail` of
    /// net/core/filter.c): those decapsulated here after a virtual link, or encapsulated by their
    /// sender.
    #[inline(always)]
    pub(crate) fn resize(self, length: u32) -> Result<(), DropReason> {
        // SAFETY: the helper checks the length.
        done(unsafe { bpf_skb_change_tail(self.raw, length, 0) })
    }

    /// Resizes the frame to `length` bytes, for new contents after the Ethernet header.
    ///
    /// For packets marked as encapsulated, it removes as much as possible after the Ethernet header
    /// and then adds new room. That also drops a pending partial checksum.
    #[inline(always)]
    pub(crate) fn reallocate(self, length: u32) -> Result<(), DropReason> {
        reallocate(self, length)
    }

    #[inline(always)]
    fn reallocate_here(self, length: u32) -> Result<(), DropReason> {
        if self.resize(length).is_ok() {
            return Ok(());
        }
        // The packet would remain a GSO packet.
        if self.gso_size() != 0 {
            return Err(DropReason::Rewrite);
        }
        let least = if self.protocol() == IPV6 {
            LEAST_V6
        } else {
            LEAST_V4
        };
        for _ in 0..CUTS {
            let more = self.len().wrapping_sub(least).min(MOST_CUT);
            if more == 0 {
                break;
            }
            if !self.adjust_room(-more.cast_signed(), 0) {
                return Err(DropReason::Rewrite);
            }
        }
        let growth = length.wrapping_sub(least).cast_signed();
        if self.adjust_room(growth, 0) {
            Ok(())
        } else {
            Err(DropReason::Rewrite)
        }
    }

    /// Sends a copy of the packet out of an interface. The interface counts a copy that it cannot take.
    #[inline(always)]
    pub(crate) fn send_copy(self, ifindex: u32) {
        // SAFETY: the helper checks its arguments; nothing points into the packet.
        unsafe { bpf_clone_redirect(self.raw, ifindex, 0) };
    }

    /// Has the interface receive a copy with this `tc_index`, after the stack has handled the packet.
    #[inline(always)]
    pub(crate) fn queue_copy(self, tc_index: u32) {
        let own = self.tc_index();
        self.set_tc_index(tc_index);
        // SAFETY: the helper checks its arguments; nothing points into the packet.
        unsafe { bpf_clone_redirect(self.raw, self.ifindex(), BPF_F_INGRESS.into()) };
        self.set_tc_index(own);
    }

    /// Makes an IPv4 packet one of IPv6, with 20 more bytes after the Ethernet header; false if the kernel refuses.
    #[inline(always)]
    pub(crate) fn change_to_v6(self) -> bool {
        // SAFETY: the helper checks its arguments; nothing points into the packet.
        unsafe { bpf_skb_change_proto(self.raw, abi::ethertype::IPV6.to_be(), 0) == 0 }
    }

    /// Adds or removes room after the Ethernet header; false, with the packet unchanged, if the
    /// kernel refuses.
    #[inline(always)]
    pub(crate) fn adjust_room(self, difference: i32, flags: u64) -> bool {
        // SAFETY: the helper checks its arguments; nothing points into the packet.
        unsafe { bpf_skb_adjust_room(self.raw, difference, BPF_ADJ_ROOM_MAC, flags) == 0 }
    }
}

global! {
    fn reallocate(skb: Skb, length: u32) -> Result<(), DropReason> = Skb::reallocate_here as reallocate_packet;
}

impl Skb {
    /// Makes the headers of common packets linear, for direct access.
    #[inline(always)]
    pub(crate) fn pull_head(self) {
        // SAFETY: as in the field accessors.
        let data = unsafe { (*self.raw).data };
        // SAFETY: as above.
        let end = unsafe { (*self.raw).data_end };
        // Pulling more than the headers would copy every data packet, since the stack keeps only
        // headers linear.
        let head = if self.protocol() == IPV6 {
            HEAD_V6
        } else {
            HEAD_V4
        };
        if end - data < head && self.len() > end - data {
            // SAFETY: the helper checks the length; nothing points into the packet yet. When it fails
            // the headers are found to be truncated.
            unsafe { bpf_skb_pull_data(self.raw, head.min(self.len())) };
        }
    }

    /// Reads from the linear part of the packet.
    #[inline(always)]
    fn read_head<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        // SAFETY: as in the field accessors.
        let data = unsafe { (*self.raw).data } as usize;
        // SAFETY: as above.
        let end = unsafe { (*self.raw).data_end } as usize;
        let start = data + offset;
        if start + N > end {
            return None;
        }
        Some(if is_word_aligned(offset) {
            // SAFETY: the kernel gives data and end of one buffer, and N bytes from `start` lie inside.
            unsafe { (*(start as *const Words<[u8; N]>)).0 }
        } else {
            // SAFETY: as above.
            unsafe { (*(start as *const Halves<[u8; N]>)).0.0 }
        })
    }

    /// Copies words from any offset.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "a few words")]
    pub(crate) fn copy<const N: usize>(
        self,
        offset: u32,
        words: &mut [u32; N],
    ) -> Result<(), DropReason> {
        let to = words.as_mut_ptr().cast();
        // SAFETY: `to` has room for N words; the helper checks the offset against the packet.
        let result =
            unsafe { bpf_skb_load_bytes(self.raw.cast_const().cast(), offset, to, (N * 4) as u32) };
        done(result).map_err(|_| DropReason::Truncated)
    }

    /// Reads from any offset.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "offsets are below 2^17")]
    fn read_anywhere<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        let to = bytes.as_mut_ptr().cast();
        // SAFETY: `to` has room for N bytes; the helper checks the offset against the packet.
        let result = unsafe {
            bpf_skb_load_bytes(self.raw.cast_const().cast(), offset as u32, to, N as u32)
        };
        (result == 0).then_some(bytes)
    }
}

impl Bytes for Skb {
    /// Common offsets use direct access, for which the verifier needs constants; others cost a
    /// helper call.
    #[inline(always)]
    fn load<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        match offset {
            0 => self.read_head(0),
            12 => self.read_head(12),
            14 => self.read_head(14),
            22 => self.read_head(22),
            24 => self.read_head(24),
            34 => self.read_head(34),
            38 => self.read_head(38),
            54 => self.read_head(54),
            62 => self.read_head(62),
            _ => self.read_anywhere(offset),
        }
    }

    #[inline(always)]
    fn length(&self) -> usize {
        self.len() as usize
    }

    #[inline(always)]
    fn head<const N: usize>(&self) -> Option<impl Head> {
        self.start::<N>()
    }
}

/// A packet read by helper calls only: for variable offsets after the headers.
#[derive(Clone, Copy)]
pub(crate) struct HelperRead(pub(crate) Skb);

impl Bytes for HelperRead {
    #[inline(always)]
    fn load<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        self.0.read_anywhere(offset)
    }

    #[inline(always)]
    fn length(&self) -> usize {
        self.0.length()
    }

    #[inline(always)]
    fn head<const N: usize>(&self) -> Option<impl Head> {
        self.0.start::<N>()
    }
}

#[inline(always)]
fn done(result: i64) -> Result<(), DropReason> {
    if result == 0 {
        Ok(())
    } else {
        Err(DropReason::Rewrite)
    }
}
