//! The durability mark: a small file beside the journal that names the last synced record.
//!
//! sled can't tell a damaged tail from one that was never written, and silently truncates both. The mark tells them apart. It is
//! written after each sync of the journal, but not synced itself: a killed process loses none of it, and after a power failure it
//! may name an older record, which was synced too.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const MAGIC: u32 = u32::from_le_bytes(*b"mark");

/// Size of a slot, in bytes. The file has two, in different disk blocks, which are written alternately: one is always intact.
const SLOT_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct Mark {
    file: File,
    writes: u64,
}

impl Mark {
    /// Opens or creates the file. Returns the last record that it names, or 0 if it names none.
    pub(super) fn open(path: &Path) -> io::Result<(Self, u64)> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        if file.metadata()?.len() < 2 * SLOT_BYTES {
            // Allocate both slots now, so that a full disk can't make a later write fail. Zeros are not a valid slot.
            let missing = 2 * SLOT_BYTES - file.metadata()?.len();
            let zeros = vec![0; usize::try_from(missing).expect("two slots fit into memory")];
            file.write_all_at(&zeros, 2 * SLOT_BYTES - missing)?;
        }
        let slots = [read_slot(&file, 0)?, read_slot(&file, 1)?];
        let sequence = slots.into_iter().flatten().max();
        // Overwrite the older slot next.
        let writes = u64::from(slots[0] > slots[1]);
        Ok((Self { file, writes }, sequence.unwrap_or(0)))
    }

    /// Records that all records up to this one are durable.
    pub(super) fn write(&mut self, sequence: u64) -> io::Result<()> {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[4..12].copy_from_slice(&sequence.to_le_bytes());
        let sum = crc32fast::hash(&bytes[..12]);
        bytes[12..].copy_from_slice(&sum.to_le_bytes());
        self.file.write_all_at(&bytes, (self.writes % 2) * SLOT_BYTES)?;
        self.writes += 1;
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

fn read_slot(file: &File, slot: u64) -> io::Result<Option<u64>> {
    let mut bytes = [0; 16];
    file.read_exact_at(&mut bytes, slot * SLOT_BYTES)?;
    let valid =
        bytes[..4] == MAGIC.to_le_bytes() && bytes[12..] == crc32fast::hash(&bytes[..12]).to_le_bytes();
    Ok(valid.then(|| u64::from_le_bytes(bytes[4..12].try_into().expect("the slice has eight bytes"))))
}
