//! File systems for the tests. Mounting them needs root.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted file system, unmounted when dropped.
pub(crate) struct Mount(PathBuf);

impl Mount {
    pub(crate) fn new(root: &Path, options: &[&str], source: &Path) -> Self {
        let path = root.join("mounted");
        fs::create_dir_all(&path).unwrap();
        let output = Command::new("mount").args(options).arg(source).arg(&path).output().unwrap();
        assert!(output.status.success(), "cannot mount a file system: {output:?}");
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Changes the size of a tmpfs.
    pub(crate) fn resize(&self, size: &str) {
        let options = format!("remount,size={size}");
        let status = Command::new("mount").args(["-o", &options]).arg(&self.0).status().unwrap();
        assert!(status.success());
    }

    /// Shuts an ext4 file system down without writing its log, as a power failure does.
    pub(crate) fn lose_power(&self) {
        // Source: linux, fs/ext4/ext4.h: EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH.
        const SHUTDOWN: u64 = 0x8004_587d;
        let without_log: u32 = 2;
        let directory = File::open(&self.0).unwrap();
        #[allow(unsafe_code, reason = "no crate provides this ioctl of ext4")]
        // SAFETY: the descriptor is open, and the request reads one u32, which outlives the call.
        let result = unsafe { nix::libc::ioctl(directory.as_raw_fd(), SHUTDOWN, &raw const without_log) };
        assert_eq!(result, 0, "cannot shut down an ext4 file system: {}", std::io::Error::last_os_error());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let result = Command::new("umount").arg(&self.0).status();
        if !result.is_ok_and(|status| status.success()) {
            // A process still uses it after a failed test: detach it.
            let _ = Command::new("umount").arg("-l").arg(&self.0).status();
        }
    }
}
