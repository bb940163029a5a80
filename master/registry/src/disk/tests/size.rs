//! The size of the log on the disk.

use super::*;

/// Each snapshot replaces the whole log, so the file must not grow with the total amount written.
#[test]
fn log_file_does_not_grow_while_the_writer_is_never_idle() {
    let root = tempfile::tempdir().unwrap();
    let (mut disk, _) = open(root.path()).unwrap();
    // The writes are queued without waiting for them.
    for index in 2..=61 {
        let install = Some(snapshot(index, 1));
        disk.begin(Persist { install, entries: vec![entry(index + 1, 1, 1 << 20)], ..Persist::default() });
    }
    disk.persist(Persist::default());
    let bytes = std::fs::metadata(root.path().join("journal/db")).unwrap().len();
    assert!(bytes < 40 << 20, "{bytes} bytes are used after 59 MiB became obsolete");
    drop(disk);
    let (_disk, found) = open(root.path()).unwrap();
    assert!(found.entries == [entry(62, 1, 1 << 20)]);
}
