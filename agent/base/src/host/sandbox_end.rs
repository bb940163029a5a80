//! The time at which a nested container has ended, in an extended attribute of its sandbox.
//!
//! That sandbox lies in the one of a parent that may run for long. From that time on, it no longer counts as disk usage of the
//! parent, and it is removed like the sandbox of an executor. On a file system without attributes, it stays until the parent's is removed.

use std::ffi::CStr;
use std::io;
use std::time::Duration;

use libactor::Time;
use linux::task_dir::TaskDir;

use super::rootless;

/// Tasks of other users cannot set the attribute of root.
fn attribute() -> &'static CStr {
    rootless::attribute_name(c"trusted.meseta.ended", c"user.meseta.ended")
}

/// Records the end of a container, or with `None`, that a new one uses its sandbox.
pub fn record(sandbox: &TaskDir, end: Option<Time>) -> io::Result<()> {
    let text = end.map(|end| end.as_nanos().to_string()).unwrap_or_default();
    match sandbox.set_attribute(attribute(), text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        set => set,
    }
}

/// Returns `None` unless the directory is the sandbox of a nested container that has ended.
pub fn read(directory: &TaskDir) -> Option<Time> {
    let text = String::from_utf8(directory.attribute(attribute())?).ok()?;
    Some(Time::default() + Duration::from_nanos(text.parse().ok()?))
}
