//! Transfer of snapshots to other masters.

use libactor::Pid;

use super::*;
use crate::codec;
use crate::replication::{Body, Parcel};

/// Returns a snapshot that needs several pieces.
fn large(index: u64) -> Snapshot {
    let mut state = State::default();
    for number in 0..60_000_u64 {
        state.weights.insert(format!("a role with a long name {number}").as_str().into(), index);
    }
    Snapshot { state: Arc::new(state), ..snapshot(index, 1) }
}

struct Fetching<S> {
    storage: S,
    events: mpsc::Receiver<DiskEvent>,
}

impl<S: Storage> Fetching<S> {
    fn ask(&mut self, index: u64, offset: u64) {
        let to: Pid = "masters@127.0.0.1:1".parse().unwrap();
        let parcel =
            Parcel { cluster: None, from: MemberId(1), disk: DISK, to: MemberId(2), body: Body::Hello };
        self.storage.read_piece(to, parcel, index, offset);
    }

    /// Returns the next piece: index of its snapshot, offset, total size, and bytes.
    fn piece(&mut self) -> (u64, u64, u64, Bytes) {
        match self.events.blocking_recv() {
            Some(DiskEvent::Piece(_, Parcel { to: MemberId(2), body, .. })) => match body {
                Body::Piece { index, offset, total, bytes } => (index, offset, total, bytes),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    fn save(&mut self, snapshot: Snapshot) {
        let expected = snapshot.position.index;
        self.storage.save(snapshot);
        match self.events.blocking_recv() {
            Some(DiskEvent::Saved(index, bytes)) if index == expected => assert!(bytes > 1 << 20),
            other => panic!("{other:?}"),
        }
    }

    fn fetch(&mut self, index: u64, between: impl FnOnce(&mut Self)) -> Vec<u8> {
        let mut between = Some(between);
        let mut fetched = Vec::new();
        loop {
            self.ask(index, fetched.len() as u64);
            let (found, offset, total, bytes) = self.piece();
            assert_eq!((found, offset), (index, fetched.len() as u64));
            fetched.extend_from_slice(&bytes);
            if fetched.len() as u64 == total {
                return fetched;
            }
            assert_eq!(bytes.len(), 1 << 20);
            if let Some(between) = between.take() {
                between(self);
            }
        }
    }

    /// Checks the behaviour that all storages share.
    fn check_fetching(&mut self) {
        // The initial snapshot.
        let fetched = self.fetch(1, |_| {});
        assert_eq!(codec::decode_state(&fetched).unwrap(), *founders(DISK).snapshot.state);
        self.save(large(5));
        let fetched = self.fetch(5, |_| {});
        assert_eq!(codec::decode_state(&fetched).unwrap(), *large(5).state);
        // A request for an unknown snapshot gets no reply; the next reply belongs to the next request.
        self.ask(4, 0);
        self.ask(5, 1 << 40);
        self.ask(5, 7);
        assert_eq!(self.piece().1, 7);
    }
}

#[test]
fn transfer_from_disk_survives_a_newer_snapshot() {
    let root = tempfile::tempdir().unwrap();
    let (sender, events) = mpsc::channel(8);
    let (storage, _) = Sled::open(root.path(), founders, DISK, sender).unwrap();
    let mut fetching = Fetching { storage, events };
    fetching.check_fetching();
    let fetched = fetching.fetch(5, |fetching| fetching.save(large(6)));
    assert_eq!(codec::decode_state(&fetched).unwrap(), *large(5).state);
    // Two newer snapshots have replaced it, so its file is closed.
    fetching.save(large(7));
    fetching.ask(5, 0);
    fetching.ask(6, 9);
    assert_eq!(fetching.piece().0, 6);
}

#[test]
fn piece_that_is_damaged_during_a_transfer_is_reported_and_not_sent() {
    let root = tempfile::tempdir().unwrap();
    let (sender, events) = mpsc::channel(8);
    let (storage, _) = Sled::open(root.path(), founders, DISK, sender).unwrap();
    let mut fetching = Fetching { storage, events };
    fetching.save(large(5));
    fetching.ask(5, 0);
    fetching.piece();
    let path = root.path().join("snapshots/5-1.snap");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[2_000_000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    fetching.ask(5, 1 << 20);
    assert!(matches!(fetching.events.blocking_recv(), Some(DiskEvent::SnapshotDamaged(5))));
}

#[test]
fn snapshot_has_its_size_and_its_pieces_after_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let (mut disk, _) = open(root.path()).unwrap();
    disk.persist(Persist { install: Some(large(5)), ..Persist::default() });
    drop(disk);
    let (sender, events) = mpsc::channel(8);
    let (storage, recovered) = Sled::open(root.path(), founders, DISK, sender).unwrap();
    let fetched = Fetching { storage, events }.fetch(5, |_| {});
    assert_eq!(codec::decode_state(&fetched).unwrap(), *large(5).state);
    assert_eq!(recovered.snapshot_bytes, fetched.len() as u64);
}

#[test]
fn memory_serves_snapshots_in_pieces() {
    let (sender, events) = mpsc::channel(8);
    let storage = Memory::new(sender).holding(founders(DISK).snapshot);
    let mut fetching = Fetching { storage, events };
    fetching.check_fetching();
    let install = Some(large(9));
    fetching.storage.persist(Persist { number: 3, install, ..Persist::default() });
    assert!(matches!(fetching.events.blocking_recv(), Some(DiskEvent::Persisted(3))));
    let fetched = fetching.fetch(9, |_| {});
    assert_eq!(codec::decode_state(&fetched).unwrap(), *large(9).state);
}

#[test]
fn memory_reports_in_order_after_a_full_channel() {
    let (sender, mut events) = mpsc::channel(2);
    let mut memory = Memory::new(sender);
    for number in 1..=100 {
        memory.persist(Persist { number, ..Persist::default() });
    }
    for number in 1..=100 {
        match events.blocking_recv() {
            Some(DiskEvent::Persisted(found)) => assert_eq!(found, number),
            other => panic!("{other:?}"),
        }
    }
}
