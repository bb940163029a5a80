//! Access to files beneath a root, and its limits.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::sync::mpsc;
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::stat::Mode;
use nix::unistd::{User, getuid, mkfifo};
use protocol::upload::ChunkHash;

use super::limits::{CHUNK_BYTES, MIN_CACHED_BYTES, READ_BYTES};
use super::*;

#[test]
fn files_below_a_root_are_served() {
    let fixture = fixture();
    fixture.reads("/r/f", "f's text");
    fixture.reads("//r/./d//e/g", "g's text");
    for path in ["/r/x", "/r/f/x", "/r/d/x/g", "/x", "/", "/r/f\0"] {
        fixture.not_found(path);
    }
    for way in BOTH {
        let error = FilesError::Invalid("Cannot read a directory.".into());
        assert_eq!(fixture.read("/r/d", way), Err(error.clone()));
        assert_eq!(fixture.read("/r", way), Err(error));
        assert_eq!(fixture.names("/r/", way).unwrap(), ["/r/d", "/r/f"]);
        assert_eq!(fixture.names("/r/d/e", way).unwrap(), ["/r/d/e/g"]);
        assert_eq!(fixture.names("/r/f", way).unwrap(), [""; 0]);
    }
}

#[test]
fn single_file_can_be_attached() {
    let fixture = fixture();
    fixture.files.attach("/log", fixture.root().join("f")).unwrap();
    fixture.reads("/log", "f's text");
    fixture.not_found("/log/f");
    // A link is resolved when it is attached.
    fixture.link("f", "latest");
    fixture.files.attach("/latest", fixture.root().join("latest")).unwrap();
    fs::remove_file(fixture.root().join("latest")).unwrap();
    fixture.link("../o/secret", "latest");
    fixture.reads("/latest", "f's text");
    let missing = fixture.files.attach("/missing", fixture.outside("missing")).unwrap_err().to_string();
    assert!(
        missing.starts_with("Failed to get realpath of '/") && missing.contains("No such file"),
        "{missing}"
    );
}

#[test]
fn depth_of_open_directories_is_limited() {
    let fixture = fixture();
    let deep = vec!["n"; linux::task_dir::MAX_RESOLVED_DEPTH + 1].join("/");
    fs::create_dir_all(fixture.root().join(&deep)).unwrap();
    let path = format!("/r/{deep}");
    assert_eq!(fixture.names(&path, Resolver::Kernel), Ok(vec![]));
    assert!(matches!(fixture.names(&path, Resolver::Names), Err(FilesError::Invalid(_))));
    let long = format!("/r/{}", "n".repeat(300));
    assert!(matches!(fixture.read(&long, Resolver::Kernel), Err(FilesError::Invalid(_))));
}

#[test]
fn lists_contain_the_fields_of_stat() {
    let fixture = fixture();
    let f = fixture.root().join("f");
    fs::set_permissions(&f, PermissionsExt::from_mode(0o640)).unwrap();
    let time = UNIX_EPOCH + Duration::new(1_409_332_828, 5);
    fs::File::open(&f).unwrap().set_modified(time).unwrap();
    fs::hard_link(&f, fixture.root().join("f2")).unwrap();
    fixture.link("d/e/g", "in");
    fixture.link("../o/secret", "out");
    fixture.link("nowhere", "dangling");
    fs::write(fixture.root().join(OsStr::from_bytes(b"no\xfftext")), "").unwrap();
    mkfifo(&fixture.root().join("fifo"), Mode::S_IRUSR).unwrap();
    for way in BOTH {
        let infos = list::list(&fixture.files.find("/r").unwrap(), way).unwrap();
        let modes: Vec<_> = infos.iter().map(|info| (&info.path[3..], info.mode_text())).collect();
        let expected = [
            "d drwx",
            "dangling lrwx",
            "f -rw-r-----",
            "f2 -rw-r-----",
            "fifo pr--",
            "in -rw-",
            "no%FFtext -rw-",
            "out lrwx",
        ];
        assert_eq!(modes.len(), expected.len());
        for ((name, mode), expected) in modes.iter().zip(expected) {
            assert!(format!("{name} {mode}").starts_with(expected), "{name} {mode}");
        }
        let info = &infos[2];
        assert_eq!((info.nlink, info.size, info.mtime), (2, 8, 1_409_332_828_000_000_005));
        assert_eq!(info.mode, 0o100_640);
        let owner = User::from_uid(getuid()).unwrap();
        assert_eq!(info.uid, owner.map_or_else(|| getuid().to_string(), |user| user.name));
        // The size of the link itself: even the size of the target is not disclosed.
        assert_eq!(infos.last().unwrap().size, "../o/secret".len() as u64);
    }
}

#[test]
fn lists_are_limited() {
    let fixture = fixture();
    for number in 0..10 {
        fixture.link("../f", &format!("d/{number}"));
    }
    let list = |entries, bytes, links| {
        let bounds = list::ListLimits { entries, bytes, links };
        list::list_within(&fixture.files.find("/r/d").unwrap(), Resolver::Kernel, bounds)
    };
    // Ten links and the directory `e`.
    let bytes = "/r/d/0".len() * 11 + "../f".len() * 10;
    let followed =
        |infos: Vec<FileInfo>| infos.iter().filter(|info| info.mode_text().starts_with('-')).count();
    assert_eq!(list(11, bytes, 10).map(followed), Ok(10));
    assert_eq!(list(11, bytes, 3).map(followed), Ok(3));
    let text = "'/r/d' has too many entries: at most 10 are listed, with paths of 106 bytes in total. Request a subdirectory or a file instead.";
    assert_eq!(list(10, bytes, 10), Err(FilesError::Rejected(text.into())));
    assert!(matches!(list(11, bytes - 1, 10), Err(FilesError::Rejected(_))));
}

#[test]
fn reads_are_limited_and_stop_at_the_end_of_the_file() {
    let fixture = fixture();
    let big = fs::File::create(fixture.root().join("big")).unwrap();
    let size: u64 = 5 << 30;
    big.set_len(size).unwrap();
    big.write_all_at(b"end", size - 3).unwrap();
    let read = |offset, length| {
        content::read(&fixture.files.find("/r/big").unwrap(), Resolver::Kernel, offset, length).unwrap()
    };
    for (offset, length, bytes) in [
        (None, None, 0),
        (None, Some(7), 0),
        (Some(0), None, READ_BYTES),
        (Some(0), Some(u64::MAX), READ_BYTES),
        (Some(0), Some(7), 7),
        (Some(size - 10), Some(7), 7),
        (Some(size - 3), None, 3),
        (Some(size), None, 0),
        (Some(size + 1), None, 0),
        (Some(u64::MAX), Some(u64::MAX), 0),
    ] {
        let piece = read(offset, length);
        assert_eq!((piece.size, piece.data.len()), (size, bytes), "{offset:?} {length:?}");
    }
    assert_eq!(read(Some(size - 3), None).data, "end");
}

#[test]
fn files_with_any_name_are_listed_and_read() {
    let fixture = fixture();
    for (name, text) in [(&b"caf\xe9"[..], "latin"), ("caf\u{e9}".as_bytes(), "utf-8"), (b"100%", "plain")] {
        fs::write(fixture.root().join("d").join(OsStr::from_bytes(name)), text).unwrap();
    }
    for way in BOTH {
        let names = fixture.names("/r/d", way).unwrap();
        assert_eq!(names, ["/r/d/100%", "/r/d/caf%E9", "/r/d/caf\u{e9}", "/r/d/e"]);
        for (name, text) in names.iter().zip(["plain", "latin", "utf-8"]) {
            assert_eq!(fixture.read(name, way).as_deref(), Ok(text), "{name}");
        }
    }
}

#[tokio::test]
async fn attachments_are_listed_and_detached() {
    let fixture = fixture();
    fixture.files.attach("/log/", fixture.root().join("f")).unwrap();
    let all = fixture.files.debug();
    assert_eq!(all.keys().map(String::as_str).collect::<Vec<_>>(), ["/log", "/r"]);
    assert_eq!(all["/log"], fixture.root().join("f").to_str().unwrap());
    let piece = fixture.files.read("/log", Some(2), Some(3)).await.unwrap();
    assert_eq!((piece.size, &piece.data[..]), (8, &b"s t"[..]));
    assert!(fixture.files.clone().detach("/log"));
    assert_eq!(fixture.files.read("/log", None, None).await, Err(FilesError::NotFound));
    assert_eq!(fixture.files.browse("/log").await, Err(FilesError::NotFound));
    assert_eq!(fixture.files.browse("/r").await.unwrap().len(), 2);
}

async fn all(download: Download) -> Vec<u8> {
    let mut chunks = download.chunks();
    let mut all = Vec::new();
    while let Some(chunk) = chunks.recv().await {
        assert!(chunk.len() <= CHUNK_BYTES);
        all.extend_from_slice(&chunk);
    }
    all
}

#[tokio::test]
async fn download_has_the_size_at_its_start() {
    let fixture = fixture();
    let path = fixture.root().join("big");
    let data: Vec<u8> = (0..CHUNK_BYTES * 3 + 7).map(|n| (n % 251) as u8).collect();
    fs::write(&path, &data).unwrap();
    let download = fixture.files.download("/r/big").await.unwrap();
    assert_eq!((download.name.as_str(), download.size), ("big", data.len() as u64));
    // The file grows: the announced size is sent.
    fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(b"more").unwrap();
    assert!(all(download).await == data);
    // The file is removed: the download is complete nevertheless.
    let download = fixture.files.download("/r/big").await.unwrap();
    fs::remove_file(&path).unwrap();
    assert_eq!(all(download).await.len(), data.len() + 4);
    assert!(matches!(fixture.files.download("/r/big").await, Err(FilesError::NotFound)));
    // The file is truncated: the download ends before the announced size.
    fs::write(&path, &data).unwrap();
    let download = fixture.files.download("/r/big").await.unwrap();
    fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(10).unwrap();
    assert!(all(download).await == data[..10]);
    let download = fixture.files.download("/r/d").await.unwrap_err();
    assert_eq!(download, FilesError::Invalid("Cannot download a directory.".into()));
}

#[tokio::test]
async fn removed_and_growing_files_are_readable() {
    let fixture = fixture();
    let path = fixture.root().join("log");
    let mut log = fs::File::create(&path).unwrap();
    for round in 0..10_u64 {
        log.write_all(b"line\n").unwrap();
        let piece = fixture.files.read("/r/log", Some(round * 5), None).await.unwrap();
        assert_eq!((piece.size, &piece.data[..]), (round * 5 + 5, &b"line\n"[..]));
    }
    fs::remove_file(&path).unwrap();
    assert_eq!(fixture.files.read("/r/log", Some(0), None).await, Err(FilesError::NotFound));
}

#[tokio::test]
async fn number_of_downloads_is_limited() {
    let fixture = fixture();
    let mut started = Vec::new();
    for _ in 0..DOWNLOADS {
        started.push(fixture.files.download("/r/f").await.unwrap());
    }
    assert!(matches!(fixture.files.download("/r/f").await, Err(FilesError::Busy(_))));
    // A download without a receiver is released at the latest when it sends its next chunk.
    drop(started.pop().unwrap().chunks());
    let mut next = fixture.files.download("/r/f").await;
    while matches!(next, Err(FilesError::Busy(_))) {
        tokio::task::yield_now().await;
        next = fixture.files.download("/r/f").await;
    }
    assert_eq!(all(next.unwrap()).await, b"f's text");
}

#[tokio::test(start_paused = true)]
async fn hanging_file_system_is_reported() {
    let fixture = fixture();
    let mut hanging = Vec::new();
    let mut released = Vec::new();
    for _ in 0..THREADS + 1 {
        let (release, wait) = mpsc::sync_channel::<()>(0);
        let files = fixture.files.clone();
        released.push(release);
        hanging.push(tokio::spawn(async move {
            files.run_blocking(move || wait.recv().map_err(|_| FilesError::NotFound)).await
        }));
    }
    tokio::task::yield_now().await;
    tokio::time::advance(TIMEOUT).await;
    for one in hanging {
        assert!(matches!(one.await.unwrap(), Err(FilesError::Busy(_))));
    }
    drop(released);
    assert_eq!(fixture.files.read("/r/f", Some(0), None).await.unwrap().data, "f's text");
    // Panics are reported as errors.
    let panicked =
        fixture.files.run_blocking(|| -> Result<(), FilesError> { panic!("panicking for a test") }).await;
    assert!(matches!(panicked, Err(FilesError::Failed(_))));
}

#[tokio::test]
async fn slow_files_of_one_party_delay_only_that_party() {
    let fixture = fixture();
    let (started, mut starts) = tokio::sync::mpsc::channel(4 * THREADS);
    let mut released = Vec::new();
    for _ in 0..4 * THREADS {
        let (release, wait) = mpsc::sync_channel::<()>(0);
        released.push(release);
        let files = fixture.files.without_attachments().charged_to("red");
        let started = started.clone();
        let hang = move || {
            started.try_send(()).map_err(|_| FilesError::NotFound)?;
            wait.recv().map_err(|_| FilesError::NotFound)
        };
        tokio::spawn(async move { files.run_blocking(hang).await });
    }
    for _ in 0..THREADS {
        starts.recv().await.unwrap();
    }
    let other = fixture.files.clone().charged_to("blue");
    assert_eq!(other.read("/r/f", Some(0), None).await.unwrap().data, "f's text");
    assert!(starts.is_empty());
}

/// Rights that permit no file.
#[derive(Debug)]
struct NoRights;

impl ReadRights for NoRights {
    fn locate(&self, _: &Path, _: &TaskFile, _: &Path) -> io::Result<TaskFile> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

#[tokio::test]
async fn shared_inode_is_hashed_once_until_it_changes() {
    let fixture = fixture();
    let path = fixture.root().join("large");
    let mut content = vec![0; MIN_CACHED_BYTES as usize];
    fs::write(&path, &content).unwrap();
    fs::hard_link(&path, fixture.outside("o/large")).unwrap();
    let other = fixture.files.without_attachments();
    other.attach("/o", fixture.outside("o")).unwrap();
    let hash = ChunkHash::of(&content);
    assert_eq!(fixture.files.hash_part("/r/large", 0).await, Ok(PartHash { hash, bytes: MIN_CACHED_BYTES }));
    assert_eq!(other.hash_part("/o/large", 0).await, Ok(PartHash { hash, bytes: 0 }));
    assert!(other.clone().with_rights(NoRights).hash_part("/o/large", 0).await.is_err());

    content[0] = 1;
    let file = fs::File::options().write(true).open(&path).unwrap();
    let before = file.metadata().unwrap();
    // The clock of a file system may advance only every few milliseconds.
    let changed_at = |metadata: &fs::Metadata| (metadata.ctime(), metadata.ctime_nsec());
    while changed_at(&file.metadata().unwrap()) == changed_at(&before) {
        file.write_all_at(&content, 0).unwrap();
        file.set_modified(before.modified().unwrap()).unwrap();
    }
    assert_eq!(other.hash_part("/o/large", 0).await.unwrap().hash, ChunkHash::of(&content));
}
