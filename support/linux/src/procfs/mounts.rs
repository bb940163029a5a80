//! The mounts that this process sees.

use std::path::PathBuf;
use std::{fs, io};

/// Returns the text of `/proc/self/mountinfo`, with replacements for bytes that are not UTF-8.
///
/// # Errors
/// The file cannot be read.
pub fn mountinfo() -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read("/proc/self/mountinfo")?).into_owned())
}

fn unescape(path: &str) -> PathBuf {
    // The backslash comes last, because it could start another escape.
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\").into()
}

/// A line of [`mountinfo`].
#[derive(Clone, Copy, Debug)]
pub struct MountEntry<'a> {
    pub id: u64,
    /// The file system, as `MAJOR:MINOR`.
    pub device: &'a str,
    /// The directory of the file system that appears at the mount point, with escapes.
    root: &'a str,
    /// The mount point, with the kernel's octal escapes.
    pub point: &'a str,
    /// Whether mounts below it propagate to its peers.
    pub is_shared: bool,
    /// The type, such as `cgroup2`.
    pub file_system: &'a str,
    options: &'a str,
}

impl<'a> MountEntry<'a> {
    /// Parses a line, unless it is malformed.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (mount, source) = line.split_once(" - ")?;
        let mut mount = mount.split(' ');
        let mut source = source.split(' ');
        Some(Self {
            id: mount.next()?.parse().ok()?,
            device: mount.nth(1)?,
            root: mount.next()?,
            point: mount.next()?,
            is_shared: mount.any(|field| field.starts_with("shared:")),
            file_system: source.next()?,
            options: source.nth(1).unwrap_or_default(),
        })
    }

    /// Returns the mount point without its escapes.
    pub fn path(&self) -> PathBuf {
        unescape(self.point)
    }

    /// Returns the directory of the file system that appears at the mount point. It is `/` except for bind mounts.
    pub fn root(&self) -> PathBuf {
        unescape(self.root)
    }

    /// Reports whether this is the hierarchy of cgroup v1 with a controller.
    pub fn has_v1_controller(&self, name: &str) -> bool {
        self.file_system == "cgroup" && self.options.split(',').any(|option| option == name)
    }
}
