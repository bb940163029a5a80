//! State of a build before the first release, or of a newer release, is refused, and stays as it is.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::support::Meseta;

fn directory_with(file: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "earlier state").unwrap();
    directory
}

/// Returns all entries below a directory, with the content of the files.
fn snapshot(directory: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut entries = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            entries.extend(snapshot(&path));
        }
        let content = path.is_file().then(|| fs::read(&path).unwrap());
        entries.insert(path, content);
    }
    entries
}

#[test]
fn state_of_an_earlier_build_is_refused_and_not_changed() {
    let empty = tempfile::tempdir().unwrap();
    let new_agent = format!("agent --master=127.0.0.1:1 --port=0 --work_dir={}", empty.path().display());
    for (command, flag, file) in [
        ("master --port=0", "--work_dir", "replica/journal/db"),
        ("master --port=0", "--work_dir", "accounting.db"),
        ("cluster master log", "--work_dir", "replica/journal/db"),
        ("cluster master recover", "--work_dir", "replica/journal/db"),
        ("cluster master repair --from_peer=127.0.0.1:1", "--work_dir", "replica/journal/db"),
        ("agent --master=127.0.0.1:1 --port=0 --no-strict", "--work_dir", "checkpoint/journal/db"),
        (new_agent.as_str(), "--runtime_dir", "containers"),
        ("local --port=0", "--work_dir", "local-master/replica/journal/db"),
        ("local start --port=0", "--work_dir", "local-master/replica/journal/db"),
    ] {
        let directory = directory_with(file);
        let line = format!("{command} {flag}={}", directory.path().display());
        let refusal = || {
            let before = snapshot(directory.path());
            let (status, _, stderr) = Meseta::start(&Vec::from_iter(line.split(' '))).wait();
            assert_eq!(status.code(), Some(1), "{line}: {stderr:?}");
            assert_eq!(snapshot(directory.path()), before, "{line}");
            stderr.concat()
        };
        let error = refusal();
        assert!(error.contains("state of an earlier build") && error.contains(flag), "{line}: {error}");
        for kind in ["master", "agent", "runtime", "local"] {
            fs::write(directory.path().join(format!("{kind}.format")), "999\n").unwrap();
        }
        let error = refusal();
        assert!(error.contains("format 999, which a newer release of Meseta has written"), "{line}: {error}");
    }
}

#[test]
fn local_cluster_of_an_earlier_build_can_be_deleted() {
    let directory = directory_with("local-master/replica/journal/db");
    fs::write(directory.path().join("local.lock"), "").unwrap();
    let work_dir = format!("--work_dir={}", directory.path().display());
    let (status, _, stderr) = Meseta::start(&["local", "stop", "--delete", &work_dir]).wait();
    assert!(status.success(), "{stderr:?}");
    assert_eq!(snapshot(directory.path()), BTreeMap::new());
}
