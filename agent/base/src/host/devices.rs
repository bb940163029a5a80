//! The device files of the host that a container requests, or needs for its GPUs and its network.
#![expect(clippy::disallowed_methods, reason = "only root writes to the searched parts of /dev")]

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use linux::if_present;
use nix::sys::stat::{major, minor};
use protocol::container_options::ContainerOptions;

use super::context::{During, StepError};
use crate::plan::DeviceFile;

/// Paths that users control, or of which each container has its own.
const PRIVATE_PATHS: [&str; 6] =
    ["/dev/console", "/dev/fd", "/dev/hugepages", "/dev/mqueue", "/dev/pts", "/dev/shm"];

/// Returns the devices with their paths in the container.
pub fn requested(options: &ContainerOptions) -> Result<Vec<DeviceFile>, StepError> {
    let mut all = Vec::new();
    for (inside, on_host) in &options.devices {
        let step = format!("cannot use the device '{on_host}' of this agent");
        let found = find(Path::new(on_host), Path::new(inside)).during(&step)?;
        if found.is_empty() {
            return Err(io::Error::other("it is no device that containers can share")).during(step);
        }
        all.extend(found);
    }
    if options.privileged {
        all.extend(find(Path::new("/dev"), Path::new("/dev")).during("cannot list the devices")?);
    }
    Ok(all)
}

fn find(on_host: &Path, inside: &Path) -> io::Result<Vec<DeviceFile>> {
    let mut found = Vec::new();
    if PRIVATE_PATHS.iter().any(|path| on_host.starts_with(path)) {
        return Ok(found);
    }
    let about = fs::metadata(on_host)?;
    let block = about.file_type().is_block_device();
    if block || about.file_type().is_char_device() {
        found.push(DeviceFile {
            path: inside.to_owned(),
            block,
            major: major(about.rdev()) as u32,
            minor: minor(about.rdev()) as u32,
        });
    } else if about.is_dir() {
        for entry in fs::read_dir(on_host)? {
            let entry = entry?;
            if !entry.file_type()?.is_symlink() {
                found.extend(find(&entry.path(), &inside.join(entry.file_name()))?);
            }
        }
    }
    Ok(found)
}

/// Describes the device file of the host at `source` as one at `path`. Returns `None` if there is no device file.
pub fn inspect(source: &Path, path: PathBuf) -> io::Result<Option<HostDevice>> {
    const OPEN_TO_ALL: u32 = 0o006;
    let Some(status) = if_present(fs::metadata(source))? else { return Ok(None) };
    let block = status.file_type().is_block_device();
    if !block && !status.file_type().is_char_device() {
        return Ok(None);
    }
    let number = status.rdev();
    let file = DeviceFile { path, block, major: major(number) as u32, minor: minor(number) as u32 };
    Ok(Some(HostDevice { file, is_open_to_all: status.mode() & OPEN_TO_ALL == OPEN_TO_ALL }))
}

/// A device file that the host has.
pub struct HostDevice {
    pub file: DeviceFile,
    /// Whether every user of the host can read and write it.
    pub is_open_to_all: bool,
}
