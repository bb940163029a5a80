//! Real stores, connected without a network.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::JobSpec;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use libactor::Time;
use protocol::TeamName;
use protocol::notation::ByteSize;
use protocol::upload::{ChunkHash, UploadError, write_index};
use tempfile::TempDir;

use super::messages::ChunkRequest;
use super::quorum::ChunkHolder;
use super::store::ChunkStore;
use super::{ChunkResponse, Quorum, TeamUploads, UploadLimits};
use crate::core::{Jobs, Requester, Submission, Tables};
use crate::limits::MIN_CHUNK_CHARGE_BYTES;

/// Room for four uploads of each team, and for ten in total. An upload has two chunks here.
const LIMITS: UploadLimits = UploadLimits {
    team_quota: ByteSize(8 * MIN_CHUNK_CHARGE_BYTES),
    max_size: ByteSize(20 * MIN_CHUNK_CHARGE_BYTES),
    min_free: ByteSize(0),
    grace: Duration::from_secs(100),
};

#[derive(Clone)]
enum TestMaster {
    Up(Arc<ChunkStore>, Time),
    Down,
    Frozen,
}

impl ChunkHolder for TestMaster {
    fn ask(&self, request: ChunkRequest) -> BoxFuture<'_, ChunkResponse> {
        let response = match (self, request) {
            (Self::Up(store, now), ChunkRequest::OfTeam { team, operation }) => {
                store.execute(&team, operation, *now)
            }
            (Self::Frozen, _) => return Box::pin(std::future::pending()),
            _ => ChunkResponse::Unavailable,
        };
        Box::pin(std::future::ready(response))
    }
}

struct TestDisk {
    directory: TempDir,
    store: Arc<ChunkStore>,
}

impl TestDisk {
    fn new(limits: UploadLimits) -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self {
            store: Arc::new(ChunkStore::open(
                directory.path().into(),
                tokio::sync::watch::channel(limits).1,
                at(0),
            )),
            directory,
        }
    }

    fn up(&self) -> TestMaster {
        TestMaster::Up(self.store.clone(), at(0))
    }

    fn alone(&self, seconds: u64) -> Quorum {
        quorum(&[TestMaster::Up(self.store.clone(), at(seconds))])
    }

    fn has(&self, upload: ChunkHash) -> bool {
        done(self.alone(0).secure(&team(), upload)).is_ok()
    }

    fn file(&self, text: &str) -> PathBuf {
        let own = fs::read_dir(self.directory.path()).unwrap().next().unwrap().unwrap();
        own.path().join(ChunkHash::of(text.as_bytes()).to_string())
    }
}

fn at(seconds: u64) -> Time {
    Time::default() + Duration::from_secs(seconds)
}

fn team() -> TeamName {
    TeamName::default()
}

fn quorum(masters: &[TestMaster]) -> Quorum {
    let link = |master: &TestMaster| Box::new(master.clone()) as Box<dyn ChunkHolder>;
    Quorum { own: link(&masters[0]), peers: masters[1..].iter().map(link).collect() }
}

#[track_caller]
fn done<T>(operation: impl Future<Output = T>) -> T {
    operation.now_or_never().expect("the operation must not wait for a frozen master")
}

fn upload_as(masters: &Quorum, team: &TeamName, text: &'static str) -> Result<ChunkHash, UploadError> {
    let index = write_index(&[ChunkHash::of(text.as_bytes())]);
    let hash = ChunkHash::of(&index);
    done(masters.write(team, Bytes::from(text)))?;
    done(masters.write(team, index.into()))?;
    done(masters.secure(team, hash)).map(|()| hash)
}

fn upload(masters: &Quorum, text: &'static str) -> Result<ChunkHash, UploadError> {
    upload_as(masters, &team(), text)
}

fn needed(upload: ChunkHash) -> TeamUploads {
    TeamUploads { needed: [upload].into(), ..TeamUploads::default() }
}

#[test]
fn upload_needs_a_majority_and_no_more() {
    let [a, b] = [LIMITS; 2].map(TestDisk::new);
    let full = TestDisk::new(UploadLimits { min_free: ByteSize(u64::MAX), ..LIMITS });
    upload(&quorum(&[a.up(), TestMaster::Frozen, b.up()]), "1").unwrap();
    upload(&quorum(&[full.up(), a.up(), b.up()]), "2").unwrap();
    assert_eq!(
        upload(&quorum(&[a.up(), TestMaster::Down, TestMaster::Down]), "3"),
        Err(UploadError::Unavailable)
    );
    let error = upload(&quorum(&[a.up(), full.up(), TestMaster::Down]), "4").unwrap_err();
    assert!(error.to_string().contains("too full"), "{error}");
}

#[test]
fn submission_after_a_failover_restores_the_majority() {
    let [a, b, c] = [LIMITS; 3].map(TestDisk::new);
    let hash = upload(&quorum(&[a.up(), b.up(), TestMaster::Down]), "code").unwrap();
    let isolated = quorum(&[c.up(), TestMaster::Down, TestMaster::Down]);
    assert_eq!(done(isolated.read(&team(), hash)), Err(UploadError::Unavailable));
    done(quorum(&[c.up(), b.up(), TestMaster::Down]).secure(&team(), hash)).unwrap();
    assert!(c.has(hash));
}

#[test]
fn damaged_chunk_is_replaced_by_a_copy() {
    let [a, b] = [LIMITS; 2].map(TestDisk::new);
    let masters = quorum(&[a.up(), b.up()]);
    let hash = upload(&masters, "code").unwrap();
    fs::write(a.file("code"), "cade").unwrap();
    assert_eq!(done(masters.read(&team(), ChunkHash::of(b"code"))), Ok("code".into()));
    assert_eq!(done(masters.repair(&[needed(ChunkHash::of(b"lost")), needed(hash)])), Ok(1));
    assert_eq!(fs::read(a.file("code")).unwrap(), b"code");
}

#[test]
fn teams_share_neither_chunks_nor_quotas() {
    let disk = TestDisk::new(LIMITS);
    let masters = disk.alone(0);
    let other = TeamName::personal(&"é".repeat(100));
    let hashes = ["1", "2", "3", "4"].map(|text| upload(&masters, text).unwrap());
    assert!(upload(&masters, "5").unwrap_err().to_string().contains("--upload_quota"));
    upload(&masters, "4").unwrap();
    assert_eq!(done(masters.missing(&other, &hashes)), hashes);
    assert_eq!(done(masters.read(&other, hashes[0])), Err(UploadError::Lost));
    upload_as(&masters, &other, "5").unwrap();
    let error =
        (0..6).find_map(|number| upload_as(&masters, &TeamName::personal(&number.to_string()), "1").err());
    assert!(error.unwrap().to_string().contains("--upload_max_size"));
}

#[test]
fn only_unused_chunks_are_removed_after_their_grace_period() {
    let disk = TestDisk::new(LIMITS);
    let hashes = ["needed", "renewed", "unused"].map(|text| upload(&disk.alone(0), text).unwrap());
    done(disk.alone(50).secure(&team(), hashes[1])).unwrap();
    disk.store.collect(&[needed(hashes[0])], at(101)).unwrap();
    assert_eq!(hashes.map(|hash| disk.has(hash)), [true, true, false]);
    assert!(!disk.file("unused").exists());
}

#[test]
fn oldest_uploads_of_ended_jobs_make_room() {
    let disk = TestDisk::new(LIMITS);
    let hashes =
        [(0, "queued"), (1, "old"), (2, "new")].map(|(time, text)| upload(&disk.alone(time), text).unwrap());
    disk.store.collect(&[TeamUploads { spare: hashes.into(), ..needed(hashes[0]) }], at(1000)).unwrap();
    assert_eq!(hashes.map(|hash| disk.has(hash)), [true, false, true]);
}

#[test]
fn restart_retains_the_charges_and_removes_interrupted_writes() {
    let disk = TestDisk::new(LIMITS);
    upload(&disk.alone(0), "code").unwrap();
    let partial = disk.file("more").with_extension("new");
    fs::write(&partial, "mo").unwrap();
    let reopened =
        ChunkStore::open(disk.directory.path().into(), tokio::sync::watch::channel(LIMITS).1, at(0));
    assert_eq!(reopened.charged_bytes(), 2 * MIN_CHUNK_CHARGE_BYTES);
    assert!(!partial.exists());
}

#[test]
fn service_needs_the_uploads_of_its_last_two_versions() {
    let mut jobs = Jobs::recover(Tables::default(), Duration::from_secs(3600), 1, at(0));
    let hashes = [b"1", b"2", b"3"].map(|content| ChunkHash::of(content));
    for hash in hashes {
        let text = format!("name='web'\ntype='service'\ncommand='x'\nfetch=[{{uri='{}'}}]", hash.to_uri());
        jobs.submit(
            vec![Submission { spec: JobSpec::parse(&text).unwrap(), ..Submission::default() }],
            Requester::SCHEDULER,
        )
        .unwrap();
    }
    let expected =
        TeamUploads { team: team(), needed: [hashes[1], hashes[2]].into(), spare: [hashes[0]].into() };
    assert_eq!(TeamUploads::next(&jobs, None), Some(expected));
    assert_eq!(TeamUploads::next(&jobs, Some(&team())), None);
}
