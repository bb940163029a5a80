//! The program's memory allocator: that of the C library, and mimalloc for the small objects of a master.
//!
//! With mimalloc, a master of a large cluster needs a fifth less time. But each thread then occupies more pages, which
//! agents and the processes of containers cannot afford. Large buffers stay with the C library, which returns them at once
//! ([`crate::memory`]).
#![allow(unsafe_code, reason = "a global allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, Ordering};

use libmimalloc_sys::{mi_any_heap_contains, mi_free, mi_malloc_aligned, mi_option_allow_thp, mi_option_set};

/// Size of the largest allocation that mimalloc serves, in bytes.
const MAX_SMALL_BYTES: usize = 8 << 10;

static USES_MIMALLOC: AtomicBool = AtomicBool::new(false);

/// The `#[global_allocator]` of a program that calls [`main`](crate::main). Without it, a master is slower.
#[derive(Clone, Copy, Debug)]
pub struct Heap;

/// Takes small objects from mimalloc for the rest of this process. Call it once.
pub(crate) fn prefer_speed() {
    // Huge pages would add 7 MB to an idle master. Unlike the same option at the start of a process, this does not change the
    // setting of the kernel, which child processes inherit.
    // SAFETY: no other thread uses mimalloc yet.
    unsafe { mi_option_set(mi_option_allow_thp, 0) };
    USES_MIMALLOC.store(true, Ordering::Release);
}

/// Whether mimalloc serves new allocations of this size. A thread that has a pointer from mimalloc has seen the flag, or has
/// synchronized with a thread that has.
#[inline]
fn is_for_mimalloc(size: usize) -> bool {
    size <= MAX_SMALL_BYTES && USES_MIMALLOC.load(Ordering::Acquire)
}

#[inline]
fn is_from_mimalloc(pointer: *mut u8, layout: Layout) -> bool {
    // SAFETY: the function only looks the address up, and accepts any pointer.
    is_for_mimalloc(layout.size()) && unsafe { mi_any_heap_contains(pointer.cast()) }
}

// SAFETY: both allocators meet the contract, and each block returns to the one that it came from.
unsafe impl GlobalAlloc for Heap {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match is_for_mimalloc(layout.size()) {
            // SAFETY: the alignment of a layout is a power of two.
            true => unsafe { mi_malloc_aligned(layout.size(), layout.align()).cast() },
            // SAFETY: the caller meets the same contract.
            false => unsafe { System.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller meets the same contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        match is_from_mimalloc(pointer, layout) {
            // SAFETY: the block is mimalloc's, and the caller gives it up.
            true => unsafe { mi_free(pointer.cast()) },
            // SAFETY: the block is the system's, and the caller gives it up.
            false => unsafe { System.dealloc(pointer, layout) },
        }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !is_from_mimalloc(pointer, layout) {
            // SAFETY: the block is the system's, and the caller meets the same contract.
            return unsafe { System.realloc(pointer, layout, size) };
        }
        // SAFETY: the caller guarantees that the new layout is valid. Both blocks have the copied bytes, and do not overlap.
        unsafe {
            let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(pointer, layout.size().min(size));
                mi_free(pointer.cast());
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_contents_and_alignment_across_both_allocators() {
        let layout = |size| Layout::from_size_align(size, 64).unwrap();
        // SAFETY: each block is used within its size, and returned once with its layout.
        unsafe {
            let early = Heap.alloc(layout(16));
            prefer_speed();
            let late = Heap.alloc(layout(16));
            assert_eq!([early, late].map(|block| is_from_mimalloc(block, layout(16))), [false, true]);
            for mut block in [early, late, Heap.alloc_zeroed(layout(16))] {
                block.write_bytes(7, 16);
                for sizes in [16, 100, MAX_SMALL_BYTES, MAX_SMALL_BYTES + 1, 1 << 20, 16].windows(2) {
                    block = Heap.realloc(block, layout(sizes[0]), sizes[1]);
                    assert_eq!((block.cast::<[u8; 16]>().read(), block.addr() % 64), ([7; 16], 0));
                }
                Heap.dealloc(block, layout(16));
            }
        }
    }
}
