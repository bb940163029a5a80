use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use api::sandboxes::{FileEntry, HashRequest, PartHashes};
use api::{ApiError, ErrorCode};
use client::ClientError;
use protocol::messages::HashedPart;
use protocol::notation::ByteSize;
use protocol::upload::ChunkHash;
use tempfile::TempDir;

use super::changes::{SandboxChanges, find_changes};
use super::destination::{Destination, Placement};
use super::stamps::{FileStamp, UploadStamps};
use super::{FileTree, ResultPatterns, TreeKind};

/// Creates files from words such as `path=content`.
fn directory(files: &str) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for word in files.split_whitespace() {
        let (path, content) = word.split_once('=').unwrap_or((word, ""));
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    root
}

fn archived(root: &Path, kind: TreeKind) -> String {
    let mut bytes = Vec::new();
    FileTree::scan(root, kind, ByteSize(1000)).unwrap().write_archive(Path::new("."), &mut bytes).unwrap();
    let mut archive = tar::Archive::new(bytes.as_slice());
    let names = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
    names.filter(|name| !name.starts_with('.')).collect::<Vec<_>>().join(" ")
}

#[test]
fn ignore_files_apply_as_in_git() {
    for (files, kind, expected) in [
        ("a/p/.gitignore=*.pt a/p/x.pt a/p/y", TreeKind::Project, "y"),
        ("a/p/.gitignore=*.pt a/p/.mesetaignore=!x.pt a/p/x.pt a/p/y.pt", TreeKind::Project, "x.pt"),
        (".gitignore=* a/.git/HEAD a/.gitignore=x a/p/x a/p/y", TreeKind::Project, "y"),
        ("a/.git/HEAD a/.gitignore=x a/p/x a/p/stdout", TreeKind::Attachment, "stdout x"),
        ("a/p/env/pyvenv.cfg a/p/s/.git/HEAD a/p/stdout a/p/meseta-results/x", TreeKind::Project, "s"),
    ] {
        assert_eq!(archived(&directory(files).path().join("a/p"), kind), expected, "{files}");
    }
}

#[test]
fn large_directory_is_rejected_with_its_largest_entries() {
    let root = directory("code=1 data/a=1234 data/b=5678");
    let error = FileTree::scan(root.path(), TreeKind::Project, ByteSize(8)).unwrap_err().to_string();
    assert!(error.contains("are data (8B, 2 files), code (1B, 1 file);"), "{error}");
}

fn search(pattern: &str, list: fn(&str) -> &'static str) -> anyhow::Result<String> {
    let entry =
        |word: &str| FileEntry { mode: word[..1].into(), name: word[1..].into(), ..FileEntry::default() };
    let patterns = ResultPatterns::parse(&[pattern.to_owned()])?;
    let found = patterns.search(&UploadStamps::default(), |paths| {
        Ok(vec![list(&paths[0]).split(' ').map(entry).collect()])
    })?;
    Ok(found.files.into_keys().collect::<Vec<_>>().join(" "))
}

#[test]
fn patterns_select_files_and_whole_directories() {
    let list = |path: &str| match path {
        "" => "-a.csv -stdout dout d.cache",
        "out" => "-.done d.GIT dsub",
        _ => "-b.csv",
    };
    for (pattern, expected) in [
        ("./out/", "out/.done out/sub/b.csv"),
        ("*.csv", "a.csv"),
        ("**/*.csv", "a.csv out/sub/b.csv"),
        ("out/**/b.*", "out/sub/b.csv"),
        (".", "a.csv out/.done out/sub/b.csv"),
        (".cache", ".cache/b.csv"),
    ] {
        assert_eq!(search(pattern, list).unwrap(), expected, "{pattern}");
    }
}

#[test]
fn hostile_listing_ends_the_search() {
    assert!(search(".", |_| "-x/../../y").unwrap_err().to_string().contains("invalid name"));
    assert!(search(".", |_| "da db").unwrap_err().to_string().contains("cycle"));
}

#[test]
fn stamps_survive_any_name_and_links_resolve_only_inside_the_project() {
    let mut stamps = UploadStamps::default();
    let file = FileStamp { modified: 7, bytes: 1, hashes: vec![ChunkHash::of(b"x")] };
    stamps.files.extend([("= a\n> b\r".to_owned(), file), ("empty".to_owned(), FileStamp::default())]);
    let links = [("a/up", ".."), ("b", "./a/up/c"), ("out", "../x"), ("root", "/"), ("loop", "loop")];
    stamps.links.extend(links.map(|(path, target)| (path.to_owned(), target.to_owned())));
    assert_eq!(UploadStamps::parse(&stamps.to_string()), stamps);
    assert_eq!(stamps.resolve("b/d").as_deref(), Some("c/d"));
    assert_eq!(["out", "root/x", "loop"].map(|path| stamps.resolve(path)), [None, None, None]);
}

#[test]
fn hostile_stamps_are_ignored() {
    let hash = ChunkHash::of(b"x");
    let long = "x".repeat(4097);
    let deep = "x/".repeat(100);
    let text =
        format!("0 1 many\n= {hash} {hash}\n0 9999999 few\n= {hash}\n0 0 a\n> {long}\n0 0 b\n> {deep}\n");
    assert_eq!(UploadStamps::parse(&text), UploadStamps::default());
    let growing = UploadStamps::parse(&format!("0 0 a\n> {}\n", &long[1..]));
    assert_eq!(growing.resolve("a/b"), None);
}

#[test]
fn many_directories_are_searched_with_few_requests() {
    let entry = |name: String, mode: &str| FileEntry { name, mode: mode.into(), ..FileEntry::default() };
    let list = |path: &String| match path.as_str() {
        "" => (0..12_000).map(|number| entry(number.to_string(), "d")).collect(),
        name => vec![entry(format!("in-{name}"), "-")],
    };
    let mut requests = 0;
    let found = ResultPatterns::parse(&[".".to_owned()]).unwrap().search(&UploadStamps::default(), |paths| {
        requests += 1;
        Ok(paths.iter().map(list).collect())
    });
    let found = found.unwrap().files;
    assert!(found.contains_key("7/in-7"));
    assert_eq!((found.len(), requests), (12_000, 13));
}

/// Compares a sandbox in which all files but `new` have their uploaded size and time.
fn compare(
    agent: impl FnMut(&HashRequest) -> Result<PartHashes, ClientError>,
) -> Result<SandboxChanges, ClientError> {
    let hash = ChunkHash::of(b"same");
    let text = format!("0 4 closed\n= {hash}\n0 4 edit\n= {hash}\n0 4 same\n= {hash}\n0 4 without hash\n");
    let entry = FileEntry { size: 4, ..FileEntry::default() };
    let files =
        ["closed", "edit", "new", "same", "without hash"].map(|path| (path.to_owned(), entry.clone()));
    find_changes(&files.into(), &UploadStamps::parse(&text), agent)
}

#[test]
fn unreadable_file_does_not_end_the_comparison() {
    let changes = compare(|request| {
        let readable = request.parts.iter().take_while(|part| part.path != "closed");
        Ok(PartHashes {
            hashes: readable.map(|part| ChunkHash::of(part.path.as_bytes()).to_string()).collect(),
        })
    });
    let changes = changes.unwrap();
    assert_eq!(Vec::from_iter(changes.files.keys()), ["edit", "new"]);
    assert_eq!(changes.unread, ["closed"]);
}

#[test]
fn size_and_time_decide_if_a_reachable_cluster_computes_no_hashes() {
    let rejected = |code: ErrorCode| compare(|_| Err(ApiError::new(code, "no").into()));
    let changes = rejected(ErrorCode::Forbidden).unwrap();
    assert_eq!(Vec::from_iter(changes.files.keys()), ["new"]);
    assert!(changes.failure.is_some());
    assert!(rejected(ErrorCode::BadGateway).is_err());
}

#[test]
fn comparison_of_a_huge_file_ends_at_its_first_difference() {
    let hashes = vec![ChunkHash::of(b"x"); 900_000];
    let entry = FileEntry { size: hashes.len() as u64 * HashedPart::BYTES as u64, ..FileEntry::default() };
    let mut stamps = UploadStamps::default();
    stamps.files.insert("huge".to_owned(), FileStamp { modified: 0, bytes: entry.size, hashes });
    stamps.links.extend((0..1000).map(|number| (number.to_string(), "huge".to_owned())));
    let files = stamps.links.keys().map(|path| (path.clone(), entry.clone())).collect();
    let mut requests = 0;
    let changes = find_changes(&files, &stamps, |_| {
        requests += 1;
        Ok(PartHashes { hashes: vec![ChunkHash::of(b"y").to_string()] })
    });
    assert_eq!((changes.unwrap().files.len(), requests), (1000, 1000));
}

fn place(root: &Path, submitted_at: f64, path: &str, content: &str) -> Placement {
    let mut destination = Destination::new(root, 7, submitted_at);
    let file = destination.receive(content.as_bytes(), content.len() as u64, 0o644).unwrap();
    destination.place(file, Path::new(path), "0").unwrap()
}

#[test]
fn results_destroy_no_local_content() {
    let root = directory("x=old");
    let root = root.path();
    assert_eq!(place(root, 0.0, "x", "old"), Placement::Own);
    assert_eq!(place(root, f64::MAX, "x", "one"), Placement::Replacing("meseta-results/7/replaced/x".into()));
    assert_eq!(place(root, 0.0, "x", "two"), Placement::Aside("meseta-results/7/0/x".into()));
    assert_eq!(place(root, 0.0, "x", "six"), Placement::Aside("meseta-results/7/0/x.1".into()));
    let paths = ["meseta-results/7/replaced/x", "x", "meseta-results/7/0/x"];
    assert_eq!(paths.map(|path| fs::read_to_string(root.join(path)).unwrap()), ["old", "one", "two"]);
    assert_eq!(fs::read_dir(root).unwrap().count(), 2);
}

#[test]
fn results_are_not_written_through_local_links() {
    let outside = directory("key=secret");
    let root = directory("");
    symlink(outside.path(), root.path().join("out")).unwrap();
    symlink(outside.path().join("key"), root.path().join("key")).unwrap();
    for path in ["out/key", "out/new", "key"] {
        assert!(matches!(place(root.path(), f64::MAX, path, "evil"), Placement::Aside(_)), "{path}");
    }
    assert_eq!(fs::read_to_string(outside.path().join("key")).unwrap(), "secret");
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
}

#[test]
fn stamps_lack_the_hashes_of_private_files() {
    let root = directory("code=1 key=2 keys/other=3");
    for (path, mode) in [("code", 0o644), ("key", 0o600), ("keys", 0o700)] {
        fs::set_permissions(root.path().join(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    let tree = FileTree::scan(root.path(), TreeKind::Project, ByteSize(1000)).unwrap();
    assert!(tree.has_private_entries());
    let mut bytes = Vec::new();
    tree.write_archive(Path::new(""), &mut bytes).unwrap();
    let archive = String::from_utf8_lossy(&bytes);
    let is_listed = |content: &str| archive.contains(&ChunkHash::of(content.as_bytes()).to_string());
    assert_eq!(["1", "2", "3"].map(is_listed), [true, false, false]);
}
