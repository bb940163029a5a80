//! Bounds the memory that the C library's allocator keeps after large requests.
//!
//! The whole program uses that allocator. Every container has processes of this program, and each would touch more
//! pages with mimalloc. Turning off mimalloc's huge pages would also change a setting of the kernel that tasks
//! inherit.
#![allow(unsafe_code, reason = "neither std nor nix wraps mallopt")]

/// Size from which on each allocation is a memory mapping of its own, in bytes: the initial value of glibc.
#[cfg(target_env = "gnu")]
const MAPPED_ALLOCATION_BYTES: i32 = 128 << 10;

/// Makes the allocator return large allocations to the system as soon as they are freed. By default, glibc
/// keeps more and more of them: the requests of a few clients could occupy hundreds of megabytes for good.
pub fn return_large_allocations() {
    #[cfg(target_env = "gnu")]
    {
        unsafe extern "C" {
            fn mallopt(parameter: i32, value: i32) -> i32;
        }
        /// Source: glibc, `malloc.h`.
        const M_MMAP_THRESHOLD: i32 = -3;
        // SAFETY: the function only changes a setting of the allocator, under its lock.
        let changed = unsafe { mallopt(M_MMAP_THRESHOLD, MAPPED_ALLOCATION_BYTES) };
        tracing::debug!(changed, "configured the allocator");
    }
}
