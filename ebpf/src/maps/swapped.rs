//! Maps that netd replaces or creates while the programs run.
//!
//! The programs reach such a map `NAME` through `NAME_OUTER`, an array of maps with one entry. That costs an array read,
//! so it is for maps that established connections rarely need. While the entry is empty, the map has no keys.

use core::borrow::Borrow;

use aya_ebpf::btf_maps::{Array, ArrayOfMaps, HashMap, LruHashMap};

/// A map of type `M` behind its outer map.
pub(crate) struct Swapped<M: 'static>(pub(crate) &'static ArrayOfMaps<M, 1>);

/// Declares `NAME / NAME_OUTER: Type<key and value; capacity, flags>`. No program refers to the map `NAME` itself, which
/// only tells the loader what to create.
macro_rules! swapped {
    ($(
        $(#[$doc:meta])*
        $visibility:vis $name:ident / $outer:ident: $kind:ident<$($type:ty),+; $capacity:literal, $flags:tt>;
    )+) => {$(
        const _: () = {
            #[aya_ebpf::macros::btf_map]
            static $name: $kind<$($type,)+ $capacity, $flags> = $kind::new();
        };

        #[aya_ebpf::macros::btf_map]
        static $outer: aya_ebpf::btf_maps::ArrayOfMaps<$kind<$($type,)+ 1, $flags>, 1> =
            aya_ebpf::btf_maps::ArrayOfMaps::new();

        $(#[$doc])*
        $visibility const $name: $crate::maps::Swapped<$kind<$($type,)+ 1, $flags>> =
            $crate::maps::Swapped(&$outer);
    )+};
}

pub(crate) use swapped;

impl<M> Swapped<M> {
    /// The present map, if there is one.
    #[inline(always)]
    pub(crate) fn inner(self) -> Option<&'static M> {
        // SAFETY: the kernel keeps the map until this run has ended. Only the reference's address is used.
        super::first_entry(self.0).map(|map| unsafe { map.cast().as_ref() })
    }
}

impl<K, V, const FLAGS: usize> Swapped<HashMap<K, V, 1, FLAGS>> {
    #[inline(always)]
    pub(crate) fn get_ptr(self, key: impl Borrow<K>) -> Option<*const V> {
        self.inner()?.get_ptr(key)
    }

    #[inline(always)]
    pub(crate) fn get_ptr_mut(self, key: impl Borrow<K>) -> Option<*mut V> {
        self.inner()?.get_ptr_mut(key)
    }
}

impl<K, V> Swapped<LruHashMap<K, V, 1, 0>> {
    #[inline(always)]
    pub(crate) fn get_ptr_mut(self, key: impl Borrow<K>) -> Option<*mut V> {
        self.inner()?.get_ptr_mut(key)
    }

    #[inline(always)]
    pub(crate) fn insert(self, key: &K, value: &V, flags: u64) -> Result<(), ()> {
        self.inner()
            .ok_or(())?
            .insert(key, value, flags)
            .map_err(drop)
    }
}

impl<T, const FLAGS: usize> Swapped<Array<T, 1, FLAGS>> {
    #[inline(always)]
    pub(crate) fn get(self, index: u32) -> Option<&'static T> {
        self.inner()?.get(index)
    }
}
