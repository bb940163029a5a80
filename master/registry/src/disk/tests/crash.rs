//! Runs the crash and damage tests that all journals share on a replica's disk.

use super::support::{self, JournalUser, OpenError};
use super::*;

/// A replica's disk. Each run of the process writes in a new term: entries, some of which are synced, snapshots, and
/// compactions.
struct Replica;

fn bytes(index: u64) -> usize {
    usize::try_from(index * 7919 % 600).unwrap() + if index.is_multiple_of(41) { 20_000 } else { 0 }
}

/// Returns index and term of the last entry.
fn end(contents: &Recovered) -> (u64, u64) {
    let position = &contents.snapshot.position;
    contents.entries.last().map_or((position.index, position.term), |entry| (entry.index, entry.term))
}

impl JournalUser for Replica {
    const WRITER_TEST: &str = "disk::tests::crash::writer";
    const DIRECTORY: &str = "replica";
    const FULL_DISK_SIZE: &str = "12m";
    const REMEDY: &str = "meseta cluster master repair --work_dir=";

    type Open = (Open, Recovered);
    type Contents = Recovered;

    fn open(directory: &Path) -> Result<(Open, Recovered), OpenError> {
        open(directory).map_err(|error| OpenError {
            damaged: matches!(error, DiskError::Damaged { .. }),
            message: error.to_string(),
        })
    }

    fn contents((_, found): &(Open, Recovered)) -> &Recovered {
        found
    }

    fn check(contents: &Recovered, _keep_all: bool) -> u64 {
        let (last, term) = end(contents);
        if last > 1 {
            // The term was stored with the first entries of the run.
            assert_eq!(contents.hard_state.term, term);
        }
        for found in &contents.entries {
            assert_eq!(*found, entry(found.index, found.term, bytes(found.index)));
        }
        let position = &contents.snapshot.position;
        if position.index > 1 {
            assert_eq!(contents.snapshot, snapshot(position.index, position.term));
        }
        last
    }

    fn write((mut disk, found): (Open, Recovered), keep_all: bool, mut retained: impl FnMut(u64)) -> String {
        let mut hard_state = HardState { term: found.hard_state.term + 1, vote: 1, ..found.hard_state };
        let mut last = end(&found).0;
        let mut indices = Vec::new();
        loop {
            while indices.len() < usize::try_from(disk.number).unwrap() {
                indices.push(last);
            }
            // A few writes are always in flight, and some are not synced.
            let entries: Vec<Entry> = (last + 1..=last + 1 + last % 5)
                .map(|index| entry(index, hard_state.term, bytes(index)))
                .collect();
            last += entries.len() as u64;
            let first = indices.is_empty();
            disk.begin(Persist {
                entries,
                sync: true,
                hard_state: first.then_some(hard_state),
                ..Persist::default()
            });
            indices.push(last);
            if indices.len() > 8 {
                match disk.event() {
                    DiskEvent::Persisted(number) => {
                        let index = indices[usize::try_from(number).unwrap() - 1];
                        retained(index);
                        hard_state.commit = index;
                        disk.begin(Persist { hard_state: Some(hard_state), ..Persist::default() });
                        if index / 100 > hard_state.vote && !keep_all {
                            hard_state.vote = index / 100;
                            disk.sled.save(snapshot(index, hard_state.term));
                        }
                    }
                    DiskEvent::Saved(index, _) => disk.sled.compact(index - 20),
                    other => return format!("{other:?}"),
                }
            }
        }
    }

    /// Builds a disk with replaced entries, a snapshot and a compacted log, written by two runs of which the second was
    /// killed.
    fn create_sample(root: &Path, killed: &Path) -> Recovered {
        let directory = &root.join("alive");
        let (mut disk, _) = open(directory).unwrap();
        for index in 2..=60 {
            disk.persist(Persist { entries: vec![entry(index, 1, 2_000)], ..Persist::default() });
        }
        disk.persist(Persist { entries: entries(50..=70, 2), ..Persist::default() });
        disk.save(snapshot(60, 2));
        disk.sled.compact(40);
        drop(disk);
        let (mut disk, _) = open(directory).unwrap();
        for index in 71..=90 {
            let hard_state = Some(HardState { term: 2, vote: 1, commit: index - 20 });
            let entries = vec![entry(index, 2, 40_000)];
            disk.persist(Persist { entries, hard_state, ..Persist::default() });
        }
        // The state that a process leaves when it is killed here.
        support::copy(directory, killed);
        drop(disk);
        let (disk, found) = open(directory).unwrap();
        assert_eq!((found.snapshot.position.index, found.entries.len()), (60, 30));
        drop(disk);
        found
    }
}

#[test]
#[ignore = "helper: other tests start it as a process"]
fn writer() {
    support::write::<Replica>();
}

#[test]
fn persisted_records_survive_kill_9() {
    support::killed_process::<Replica>();
}

#[test]
#[ignore = "system test: needs root and loop devices"]
fn persisted_records_survive_power_loss() {
    support::power_loss::<Replica>();
}

#[test]
#[ignore = "system test: needs root"]
fn writer_waits_for_space_on_a_full_disk() {
    support::full_disk::<Replica>();
}

#[test]
fn random_damage_is_harmless_or_reported() {
    support::random_damage::<Replica>();
}
