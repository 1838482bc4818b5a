//! Returns freed memory to the kernel.

/// To be called after work on the whole state. By itself glibc returns only the end of a heap, so a process would stay as
/// large as it has ever been.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "a function of glibc")]
    // SAFETY: malloc_trim(3) takes no pointer, and locks each arena.
    unsafe {
        libc::malloc_trim(0);
    }
}
