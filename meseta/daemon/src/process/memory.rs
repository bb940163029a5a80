//! Keeps the resident memory of daemons small.
//!
//! Flag parsing, resource detection and the first registration run code that is never run again, and for each page of it
//! the kernel maps sixteen around it. Some 12 MB of program text are resident then, of which an idle daemon uses less than
//! 4 MB.
#![allow(unsafe_code, reason = "madvise and mallopt")]

use std::ffi::c_void;
use std::fs;
use std::io;
use std::ptr::NonNull;
use std::time::Duration;

use libactor::Clock;
use nix::sys::mman::{MmapAdvise, madvise};

/// Time until the startup is considered complete: an agent has registered by then. Not in Mesos.
const STARTUP: Duration = Duration::from_secs(5);

/// Size from which on each allocation is a memory mapping of its own, in bytes: the initial value of glibc.
#[cfg(target_env = "gnu")]
const MAPPED_ALLOCATION_BYTES: i32 = 128 << 10;

/// Makes the allocator return large allocations to the system as soon as they are freed. By default, glibc keeps more and more of
/// them: the requests of a few clients could occupy hundreds of megabytes for good.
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

/// Releases the pages of the program's text once the startup is complete. Code that runs again is mapped again, mostly
/// without disk reads: the page cache, which all processes of this program share, still has it.
pub async fn release_startup_pages(clock: Clock) {
    clock.sleep_until(clock.now() + STARTUP).await;
    match release_text() {
        Ok(bytes) => tracing::debug!(bytes, "released the pages of the startup code"),
        Err(error) => tracing::debug!(%error, "cannot release the pages of the startup code"),
    }
}

fn release_text() -> io::Result<usize> {
    let maps = fs::read_to_string("/proc/self/maps")?;
    let mut total = 0;
    for (start, end) in maps.lines().filter_map(text_mapping) {
        let Some(address) = NonNull::new(start as *mut c_void) else { continue };
        // SAFETY: the range is a private, executable, read-only mapping of a file. No byte of it was ever changed (without
        // text relocations not even by the dynamic linker), so a released page is read again with the same contents.
        // Nothing unmaps the range: it belongs to the program or one of its libraries.
        unsafe { madvise(address, end - start, MmapAdvise::MADV_DONTNEED) }?;
        total += end - start;
    }
    Ok(total)
}

/// Returns the address range of a line of `/proc/self/maps` if it maps the text of a program or library.
fn text_mapping(line: &str) -> Option<(usize, usize)> {
    let mut fields = line.split_ascii_whitespace();
    let (range, permissions) = (fields.next()?, fields.next()?);
    let path = fields.nth(3)?;
    if permissions != "r-xp" || !path.starts_with('/') {
        return None;
    }
    let (start, end) = range.split_once('-')?;
    Some((usize::from_str_radix(start, 16).ok()?, usize::from_str_radix(end, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_files_is_selected() {
        let line =
            |permissions: &str, path: &str| format!("1000-3000 {permissions} 00001000 fe:00 42   {path}");
        assert_eq!(text_mapping(&line("r-xp", "/usr/bin/meseta")), Some((0x1000, 0x3000)));
        for (permissions, path) in
            [("r--p", "/usr/bin/meseta"), ("rwxp", "/usr/bin/meseta"), ("r-xp", "[vdso]")]
        {
            assert_eq!(text_mapping(&line(permissions, path)), None);
        }
        assert_eq!(text_mapping("1000-3000 r-xp 00000000 00:00 0"), None);
    }

    #[test]
    fn the_program_continues_after_its_text_is_released() {
        assert!(release_text().unwrap() > 1 << 20);
        assert_eq!(format!("{}", std::hint::black_box(6) * 7), "42");
    }
}
