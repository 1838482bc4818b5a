//! The socket release hook.

use abi::{SocketTranslation, SocketTranslations};
use aya_ebpf::{bindings::bpf_sock, helpers::generated::bpf_sk_storage_get, programs::SockContext};

use super::{ALLOW, translation};
use crate::maps::{CONNECTED, UNCONNECTED};

/// Counts the end of the socket's translations, in any namespace.
#[inline(always)]
pub(crate) fn run(context: &SockContext) -> i32 {
    let connected = (&raw const CONNECTED).cast_mut().cast();
    // SAFETY: the map is one of values of this type.
    if let Some(translation) = unsafe { storage::<SocketTranslation>(connected, context.sock) } {
        translation::end(translation);
    }
    let unconnected = (&raw const UNCONNECTED).cast_mut().cast();
    // SAFETY: as above.
    if let Some(translations) = unsafe { storage::<SocketTranslations>(unconnected, context.sock) }
    {
        let mut index = 0;
        while index < SocketTranslations::MAX {
            translation::end(&mut translations.entries[index]);
            index += 1;
        }
    }
    ALLOW
}

/// The socket's storage in `map`. (aya supports this for other program types only.)
///
/// # Safety
/// `map` stores values of type `T`.
#[inline(always)]
unsafe fn storage<T>(map: *mut core::ffi::c_void, socket: *mut bpf_sock) -> Option<&'static mut T> {
    // SAFETY: the socket is that of this run; without the flag that creates no value is read.
    let value = unsafe { bpf_sk_storage_get(map, socket.cast(), core::ptr::null_mut(), 0) };
    // SAFETY: the caller guarantees the type; the socket is being released and has no other user.
    unsafe { value.cast::<T>().as_mut() }
}
