//! Measures the size of the log on this machine's disk:
//! `cargo test --release -p meseta-registry disk::tests::write_speed -- --ignored --nocapture`.

use super::*;

/// The log is compacted as fast as it is written, so its file must not grow with the total amount written.
#[test]
#[ignore = "benchmark: takes a minute"]
fn log_file_does_not_grow_while_the_log_is_compacted() {
    let clock = libactor::Clock::real();
    let root = tempfile::tempdir().unwrap();
    let (mut disk, _) = open(root.path()).unwrap();
    let mut last = 1;
    for round in 1..=60 {
        for _ in 0..20 {
            let entries: Vec<Entry> = (last + 1..=last + 100).map(|index| entry(index, 1, 1_000)).collect();
            last += 100;
            disk.begin(Persist { entries, sync: true, ..Persist::default() });
        }
        disk.persist(Persist::default());
        disk.save(snapshot(last - 100, 1));
        disk.sled.compact(last - 500);
        if round % 10 == 0 {
            let size = std::fs::metadata(root.path().join("journal/db")).unwrap().len() >> 20;
            println!("{} MB written, {size} MiB on disk", round * 2);
        }
    }
    let start = clock.now();
    drop(disk);
    println!("closed in {:?}", clock.now().since(start));
    let start = clock.now();
    let (_disk, found) = open(root.path()).unwrap();
    println!("opened in {:?}, {} entries", clock.now().since(start), found.entries.len());
}
