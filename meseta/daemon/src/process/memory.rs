//! Returns memory that a daemon no longer needs: large allocations, and the code of its start.
//!
//! The whole program uses the C library's allocator. Every container has processes of this program, and each would touch more
//! pages with mimalloc. Turning off mimalloc's huge pages would also change a setting of the kernel that tasks
//! inherit.
#![allow(unsafe_code, reason = "std wraps neither mallopt nor madvise")]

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

/// Unmaps the program's code and constants. The kernel maps again what the daemon still uses, and may reuse the other pages
/// first: those that have only parsed the flags or opened the journal.
pub fn unmap_startup_code() {
    unsafe extern "C" {
        /// The linker's names for the first byte of the program, and for the byte after its code.
        static __executable_start: u8;
        static etext: u8;
    }
    let start = &raw const __executable_start;
    let length = (&raw const etext).addr() - start.addr();
    // SAFETY: the range has only pages of the program's file that are never written, so each access reads the same again.
    let result = unsafe { nix::libc::madvise(start.cast_mut().cast(), length, nix::libc::MADV_DONTNEED) };
    tracing::debug!(result, "unmapped the code of the start");
}
