//! Tests of the merge. They describe files as `PATH=CONTENT`, with spaces between them. A `*` before the path
//! makes a file executable.

use std::io::Write;

use linux::task_dir::Create;
use protocol::UnixTime;

use super::*;

fn write(top: &TaskDir, files: &str) {
    for (path, content) in files.split(' ').filter_map(|file| file.split_once('=')) {
        let (path, mode) = path.strip_prefix('*').map_or((path, 0o600), |path| (path, 0o700));
        top.resolve(Path::new(path).parent().unwrap(), Create::Directories).unwrap();
        top.create_file("new", mode).unwrap().write_all(content.as_bytes()).unwrap();
        top.rename("new", path).unwrap();
    }
}

/// A volume with its record.
struct MergeScene {
    _temporary: tempfile::TempDir,
    root: TaskDir,
    volume: TaskDir,
    prune: bool,
    uploads: u64,
}

impl MergeScene {
    fn new(prune: bool, first: &str) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let root = TaskDir::open(temporary.path()).unwrap();
        let volume = root.create_directory("volume", 0o700).unwrap();
        write(&volume, first);
        let mut scene = Self { _temporary: temporary, root, volume, prune, uploads: 0 };
        assert_eq!(scene.upload(first), "[]");
        scene
    }

    /// Starts a task of an upload from a certain time, and returns the notices.
    fn launch(&mut self, files: &str, at: u64) -> String {
        format!("{:?}", self.try_launch(files, at).unwrap())
    }

    fn try_launch(&mut self, files: &str, at: u64) -> io::Result<Vec<SeedNotice>> {
        self.uploads += 1;
        let top = &self.root.create_directory(self.uploads.to_string(), 0o700).unwrap();
        write(top, files);
        let terms = UploadTerms { prune: self.prune, uploaded_at: UnixTime(at), must_apply: false };
        let upload = SeedUpload { top, file: None, terms, is_first: self.uploads == 1 };
        let record = SeedRecord { directory: &self.root, name: "record" };
        SeedCopier::default().update(&self.volume, upload, &record)
    }

    /// Applies an upload that fails when it stores its record.
    fn interrupt(&mut self, files: &str) {
        self.root.create_directory("record.new", 0o700).unwrap();
        self.try_launch(files, self.uploads + 1).unwrap_err();
        self.root.remove_directory("record.new").unwrap();
    }

    fn upload(&mut self, files: &str) -> String {
        self.launch(files, self.uploads + 1)
    }

    fn files(&self) -> String {
        let listing = SeedListing::scan(&self.volume, None, SeedCopier::default()).unwrap();
        let files = listing.entries.values().filter(|entry| entry.content != SeedContent::Directory);
        let describe = |entry: &SeedEntry| {
            let content = io::read_to_string(self.volume.read_file(&entry.path).unwrap()).unwrap();
            let mark = if entry.is_executable() { "*" } else { "" };
            format!("{mark}{}={content}", entry.path.display())
        };
        Vec::from_iter(files.map(describe)).join(" ")
    }
}

/// Checks a volume after an upload, the writes of a container, and a second upload.
#[track_caller]
fn assert_update(prune: bool, [first, written, second]: [&str; 3], expected: &str, notice: &str) {
    let mut scene = MergeScene::new(prune, first);
    write(&scene.volume, written);
    let notices = scene.upload(second);
    assert_eq!(scene.files(), expected);
    assert!(notices.contains(notice), "{notices}");
}

#[test]
fn edits_arrive_beside_the_changes_of_a_container() {
    for prune in [false, true] {
        let steps = ["a=1 db=\0a", "db=\0b log=x", "a=2 db=\0a d/e/f.png=\0"];
        assert_update(prune, steps, "a=2 d/e/f.png=\0 db=\0b log=x", "[]");
        let steps = ["program=\0a", "__pycache__/a=\0 db.sqlite3=\0 log=x", "program=\0b"];
        assert_update(prune, steps, "db.sqlite3=\0 log=x program=\0b", "[]");
    }
}

#[test]
fn conflict_blocks_no_other_edit() {
    for prune in [false, true] {
        assert_update(prune, ["a=1 b=1", "b=12", "a=2 b=2"], "a=2 b=12", "Conflict");
        assert_update(prune, ["a=1", "b=3", "a=2 b/c=2"], "a=2 b=3", "Conflict");
        assert_update(prune, ["a=1 db=\0a", "db=\0b", "a=2 db=\0c"], "a=2 db=\0b", "Database");
    }
}

#[test]
fn conflict_is_reported_until_it_is_resolved() {
    let mut scene = MergeScene::new(true, "a=1");
    write(&scene.volume, "a=own");
    assert!(scene.upload("a=2").contains("Conflict"));
    assert!(scene.upload("a=2").contains("Conflict"));
    assert_eq!(scene.upload("a=own"), "[]");
    assert_eq!(scene.upload("a=3"), "[]");
    assert_eq!(scene.files(), "a=3");
}

#[test]
fn two_versions_of_a_database_are_never_mixed() {
    assert_update(false, ["db=\0a", "db-wal=\0", "db=\0b"], "db=\0a db-wal=\0", "Database");
    assert_update(true, ["db=\0a", "db-wal=\0", "db=\0b"], "db=\0a db-wal=\0", "Database");
    assert_update(false, ["db=\0a db-wal=\0", "", "db=\0b"], "db=\0a db-wal=\0", "Database");
    assert_update(true, ["a.db=\0a", "a.db.wal=\0", "a.db=\0b"], "a.db=\0a a.db.wal=\0", "Database");
    assert_update(false, ["", "a/1=\0", "b/2=\0 b/index=1 c=1"], "a/1=\0 c=1", "Database");
    assert_update(true, ["pg/a=\0 pg/b=\0", "pg/a=\0a", "pg/a=\0 pg/b=\0b"], "pg/a=\0a pg/b=\0", "Database");
}

#[test]
fn teammate_without_the_data_deletes_nothing() {
    assert_update(false, ["a=1 notes=x", "", "a=2"], "a=2 notes=x", "Kept");
    let mut scene = MergeScene::new(false, "a=1 notes=x");
    scene.prune = true;
    scene.upload("a=2");
    assert_eq!(scene.files(), "a=2 notes=x");
}

#[test]
fn deleted_code_leaves_the_volume() {
    assert_update(true, ["a=1 b= d/c=1", "d/log=x", "e=1"], "d/log=x e=1", "[]");
    assert_update(true, ["a=1 d/e/f=1", "", "a/b=2 d=2"], "a/b=2 d=2", "[]");
}

#[test]
fn deleted_code_leaves_a_directory_in_which_a_container_has_a_database() {
    let steps = ["src/fixture.gz=\0 src/main.py=1 src/plugin.py=1", "src/app.db=\0", "src/main.py=1"];
    assert_update(true, steps, "src/app.db=\0 src/fixture.gz=\0 src/main.py=1", "Kept");
}

#[test]
fn ignored_data_remains_whole() {
    let steps = ["pg/.keep=1 pg/version=1 pg/base/a=\0", "pg/base/b=\0", "pg/.keep=1"];
    assert_update(true, steps, "pg/.keep=1 pg/base/a=\0 pg/base/b=\0 pg/version=1", "Kept");
    assert_update(true, ["a=1 d/a=1 d/b=1", "d/a=2", ""], "d/a=2 d/b=1", "Kept");
    assert_update(true, ["a=1 db=\0", "db-wal=\0", ""], "db=\0 db-wal=\0", "Kept");
    let steps = ["pg/.keep= pg/version=1 pg/a=\0", "pg/a=\0a", "pg/.keep="];
    assert_update(true, steps, "pg/.keep= pg/a=\0a pg/version=1", "Kept");
}

#[test]
fn file_of_a_container_is_not_deleted_after_an_upload_had_a_copy_of_it() {
    let mut scene = MergeScene::new(true, "a=1");
    write(&scene.volume, "report=x");
    for files in ["a=1 report=x", "a=2 report=x", "a=3"] {
        scene.upload(files);
    }
    assert_eq!(scene.files(), "a=3 report=x");
}

#[test]
fn edit_returns_to_a_directory_that_a_container_has_deleted() {
    let mut scene = MergeScene::new(true, "d/a=1 d/b=1");
    scene.volume.remove_tree("d").unwrap();
    assert_eq!(scene.upload("d/a=2 d/b=1"), "[]");
    assert_eq!(scene.files(), "d/a=2");
}

#[test]
fn task_of_an_earlier_upload_reverts_nothing() {
    let mut scene = MergeScene::new(true, "a=1 old=1");
    scene.upload("a=2 added=1");
    for earlier in ["a=1 old=1", "a=2", "a=2 added=1 old=1"] {
        assert_eq!(scene.launch(earlier, 1), "[Outdated]");
    }
    assert_eq!(scene.launch("a=2 added=1", 1), "[]");
    assert_eq!(scene.files(), "a=2 added=1");
}

#[test]
fn task_of_an_earlier_upload_reverts_no_mode_and_empties_no_script() {
    for (earlier, later) in [("run=1", "*run=1"), ("*run=1", "run=1"), ("*run=", "*run=1")] {
        let mut scene = MergeScene::new(true, earlier);
        assert_eq!(scene.upload(later), "[]");
        assert_eq!(scene.launch(earlier, 1), "[Outdated]");
        assert_eq!(scene.files(), later);
    }
}

#[test]
fn task_of_an_earlier_upload_gets_its_mount_points() {
    let mut scene = MergeScene::new(true, "a=1");
    scene.upload("a=1");
    assert_eq!(scene.launch("a=1 *d/secret=", 1), "[]");
    assert_eq!(scene.files(), "a=1 *d/secret=");
    assert_eq!(scene.upload("a=1 d/secret=x"), "[]");
}

#[test]
fn any_upload_can_follow_an_interrupted_one() {
    let [first, second] = ["a=1 old=1 run=1", "a=2 added=2 *run=1"];
    for next in [first, second, "a=3 added=3"] {
        let mut scene = MergeScene::new(true, first);
        scene.interrupt(second);
        assert_eq!(scene.files(), second);
        assert_eq!(scene.upload(next), "[]");
        assert_eq!(scene.files(), next);
        assert_eq!(scene.upload("b=1"), "[]");
        assert_eq!(scene.files(), "b=1");
    }
}

#[test]
fn interrupted_update_claims_no_file_of_a_container() {
    let mut scene = MergeScene::new(true, "a=1 b=1");
    write(&scene.volume, "b=own report=x");
    scene.interrupt("a=2 b=2 report=x");
    assert_eq!(scene.launch("a=1 b=1", 1), "[Outdated]");
    assert_eq!(scene.upload("a=3 b=3"), r#"[Conflict("b"), Kept("report")]"#);
    assert_eq!(scene.files(), "a=3 b=own report=x");
}

#[test]
fn interrupted_update_is_completed() {
    assert_update(false, ["a=\0a b=\0a", "a=\0b", "a=\0b b=\0b"], "a=\0b b=\0b", "[]");
}

#[test]
fn record_of_an_earlier_release_is_read() {
    let mut scene = MergeScene::new(false, "a=1");
    let record = io::read_to_string(scene.root.read_file("record").unwrap()).unwrap();
    assert!(record.contains(r#","origin":"Data""#), "{record}");
    write(&scene.root, &format!("record={}", record.replace(r#","origin":"Data""#, "")));
    scene.root.remove_file("record.time").unwrap();
    assert_eq!(scene.upload("a=2"), "[]");
    assert_eq!(scene.files(), "a=2");
}
