//! An allocator that still works after a thread has crashed within `malloc`.
//!
//! A stack often overflows there, and the thread then holds a lock that its backtrace would wait for.
#![allow(unsafe_code, reason = "allocators have no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr::null_mut;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicPtr, AtomicUsize};

use nix::libc;

/// Size of the address range for all allocations after a crash, in bytes. Only used pages occupy memory.
const ARENA_BYTES: usize = 1 << 30;

/// The start of that range. Null until a crash, and never again afterwards.
static ARENA: AtomicPtr<u8> = AtomicPtr::new(null_mut());
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The allocator of the system until a fatal signal arrives. From then on, it takes no lock and frees nothing.
#[derive(Debug)]
pub struct CrashSafeAllocator;

/// Stops the use of `malloc`, for the last seconds of the process.
pub(super) fn leave_system_allocator() {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: the call creates a new mapping, and affects no other.
    let arena =
        unsafe { libc::mmap(null_mut(), ARENA_BYTES, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) };
    if arena != libc::MAP_FAILED {
        ARENA.store(arena.cast(), Relaxed);
    }
}

#[inline]
fn has_crashed() -> bool {
    !ARENA.load(Relaxed).is_null()
}

/// Returns unused and thus zeroed memory, or null.
#[cold]
fn from_arena(layout: Layout) -> *mut u8 {
    let reserve = |used: usize| {
        used.checked_add(layout.size() + (layout.align() - 1)).filter(|end| *end <= ARENA_BYTES)
    };
    let Ok(offset) = USED_BYTES.try_update(Relaxed, Relaxed, reserve) else { return null_mut() };
    ARENA.load(Relaxed).map_addr(|start| (start + offset).next_multiple_of(layout.align()))
}

// SAFETY: blocks of the arena are aligned and never overlap. None reaches the system's allocator, because a
// thread that has received such a block also sees that the arena exists.
unsafe impl GlobalAlloc for CrashSafeAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if has_crashed() { from_arena(layout) } else { unsafe { System.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if has_crashed() { from_arena(layout) } else { unsafe { System.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if !has_crashed() {
            unsafe { System.dealloc(block, layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if !has_crashed() {
            return unsafe { System.realloc(block, layout, size) };
        }
        let moved = Layout::from_size_align(size, layout.align()).map_or(null_mut(), from_arena);
        if !moved.is_null() {
            unsafe { moved.copy_from_nonoverlapping(block, layout.size().min(size)) };
        }
        moved
    }
}
