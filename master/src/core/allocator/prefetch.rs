//! Hints for the CPU's cache. A cycle over a large cluster would otherwise wait for memory half of the time.
#![allow(unsafe_code, reason = "the prefetch instruction")]

/// Size of a line of the cache, in bytes.
const LINE_BYTES: usize = 64;

/// Starts to load a value into the cache, without waiting for it. The address may be invalid. Does nothing on other
/// CPUs than x86-64.
#[inline]
pub(super) fn prefetch<T>(value: *const T) {
    let start = value.cast::<u8>();
    (0..size_of::<T>()).step_by(LINE_BYTES).for_each(|offset| prefetch_line(start.wrapping_add(offset)));
    if align_of::<T>() < LINE_BYTES {
        prefetch_line(start.wrapping_add(size_of::<T>() - 1));
    }
}

/// Starts to load the counter of references of a text in an `Arc`, which a clone changes. It lies before the text.
#[inline]
pub(super) fn prefetch_counter(text: &str) {
    prefetch_line(text.as_ptr().wrapping_sub(2 * size_of::<usize>()));
}

#[inline]
fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every such CPU has the instruction. It changes nothing, and accepts any address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}
