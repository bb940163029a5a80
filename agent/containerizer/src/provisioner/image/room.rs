//! Free space and inodes on the disk of the images.

use crate::host::os::DiskSpace;

/// Free space that a pull leaves, in bytes, so that no container is killed because of a full disk. Not in Mesos.
const RESERVED_BYTES: u64 = 64 << 20;
/// Free inodes that a pull leaves. Not in Mesos.
const RESERVED_INODES: u64 = 4096;
/// On small disks, a pull leaves at most one part in this many.
const SMALL_DISK_DIVISOR: u64 = 10;

/// Returns the resource of which a pull must use no more, as a message names it.
pub(crate) fn shortage(disk: DiskSpace) -> Option<&'static str> {
    if disk.bytes.is_below(RESERVED_BYTES.min(disk.bytes.total / SMALL_DISK_DIVISOR)) {
        Some("space")
    } else if disk.inodes.is_below(RESERVED_INODES.min(disk.inodes.total / SMALL_DISK_DIVISOR)) {
        Some("inodes")
    } else {
        None
    }
}
