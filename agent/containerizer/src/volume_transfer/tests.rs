//! Round trips, hostile archives, and launches during a transfer.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};

use protocol::Resources;
use tar::EntryType::{self, Char, Directory, Fifo, GNULongName, Link, Regular, Symlink};
use tar::Header;

use super::*;
use crate::host::volumes::{self, IMPORTS};

const FIRST_ID: u32 = 1 << 20;
const SIZE: u64 = 1 << 20;
const MEMBER: ExportTerms = ExportTerms { is_live: false, reads_as_root: false };

/// A work directory with the file `secret`, and a volume with the file `old`.
struct VolumeScene {
    work_dir: tempfile::TempDir,
    resources: Resources,
}

impl VolumeScene {
    fn new() -> Self {
        let scene =
            Self { work_dir: tempfile::tempdir().unwrap(), resources: "disk(db)[a:p]:1".parse().unwrap() };
        volumes::create(scene.work_dir.path(), &scene.resources).unwrap();
        fs::write(scene.work_dir.path().join("secret"), "classified").unwrap();
        fs::write(scene.path("old"), "old").unwrap();
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.work_dir.path().join("volumes/roles/db/a").join(name)
    }

    fn open(&self) -> VolumeTransfer {
        VolumeTransfer::open(self.work_dir.path(), self.resources.iter().next().unwrap(), FIRST_ID).unwrap()
    }

    fn export(&self) -> Vec<u8> {
        let mut archive = Vec::new();
        self.open().export(&mut archive, MEMBER).unwrap();
        archive
    }

    #[track_caller]
    fn assert_rejects(&self, archive: &[u8], reason: &str) {
        let error = self.open().import(archive, SIZE).unwrap_err().to_string();
        assert!(error.contains(reason), "expected '{reason}': {error}");
        let count = |path: PathBuf| path.read_dir().unwrap().count();
        assert_eq!(fs::read(self.path("old")).unwrap(), b"old");
        assert_eq!(fs::read(self.work_dir.path().join("secret")).unwrap(), b"classified");
        assert_eq!(
            [self.path(""), self.work_dir.path().join(IMPORTS), self.work_dir.path().into()].map(count),
            [1, 0, 2]
        );
    }
}

/// Returns a header that no honest program would write.
fn entry(kind: EntryType, path: &str, target: &str, size: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.set_link_name_literal(target).unwrap();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o6755);
    header.set_uid(0);
    header.set_gid(0);
    header.set_cksum();
    header.as_bytes().to_vec()
}

fn archive(entries: &[Vec<u8>]) -> Vec<u8> {
    [entries.concat(), vec![0; 1024]].concat()
}

#[test]
fn files_keep_their_contents_modes_times_and_links() {
    let source = VolumeScene::new();
    let long = format!("closed/{}", "n".repeat(200));
    fs::create_dir(source.path("closed")).unwrap();
    fs::rename(source.path("old"), source.path(&long)).unwrap();
    fs::hard_link(source.path(&long), source.path("same")).unwrap();
    fs::File::open(source.path("same")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    symlink("../../../..//secret", source.path("link")).unwrap();
    symlink(&long, source.path("long-link")).unwrap();
    nix::unistd::mkfifo(&source.path("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    for (name, mode) in [("", 0o700), ("closed", 0o1710), ("same", 0o4550)] {
        fs::set_permissions(source.path(name), Permissions::from_mode(mode)).unwrap();
    }
    let exported = source.export();
    assert!(!String::from_utf8_lossy(&exported).contains("classified"));

    let copy = VolumeScene::new();
    assert!(matches!(copy.open().check_import(false), Err(TransferError::NotEmpty)));
    let compressed = flate2::read::GzEncoder::new(&exported[..], flate2::Compression::fast());
    assert_eq!(copy.open().import(compressed, SIZE).unwrap().inodes, 6);
    let status = |name| copy.path(name).metadata().unwrap();
    assert_eq!(["", "closed", "same"].map(|name| status(name).mode() & 0o7777), [0o700, 0o1710, 0o550]);
    assert_eq!((status("same").nlink(), status("same").mtime()), (2, 0));
    assert_eq!(fs::read(copy.path("long-link")).unwrap(), b"old");
    assert_eq!(copy.path("link").read_link().unwrap().as_os_str(), "../../../..//secret");
    assert!(!copy.path("old").exists());
}

#[test]
fn hostile_archives_change_nothing() {
    let scene = VolumeScene::new();
    let file = |path| entry(Regular, path, "", 0);
    let way_out = || entry(Symlink, "out", "../../..", 0);
    for (entries, reason) in [
        (vec![file("../../../new")], "leads out"),
        (vec![file("/new")], "leads out"),
        (vec![way_out(), file("out/new")], "Not a directory"),
        (vec![way_out(), entry(Directory, "out", "", 0)], "Not a directory"),
        (vec![way_out(), entry(Link, "stolen", "out/secret", 0)], "Not a directory"),
        (vec![entry(Link, "stolen", "../../../secret", 0)], "leads out"),
        (vec![entry(Symlink, "a", "../../../secret", 0), file("a")], "File exists"),
        (vec![entry(Symlink, ".", "/", 0)], "no name"),
        (vec![entry(Char, "disk", "", 0)], "no regular file"),
        (vec![entry(Fifo, "fifo", "", 0)], "no regular file"),
        (vec![entry(Regular, "bomb", "", 1 << 60)], "larger than the volume"),
        (vec![entry(Directory, "again", "", 0); 300], "larger than the volume"),
        (vec![entry(GNULongName, "name", "", 1 << 40), vec![b'a'; 5 << 20]], "too large"),
        (vec![entry(GNULongName, "name", "", 512), b"a/".repeat(256), file("deep")], "too deeply"),
        (vec![archive(&[file("a")]), file("b")], "after its end"),
    ] {
        scene.assert_rejects(&archive(&entries), reason);
    }
}

#[test]
fn archive_that_is_cut_anywhere_is_rejected() {
    let scene = VolumeScene::new();
    let exported = scene.export();
    for length in (0..=exported.len() - 1024).step_by(128) {
        scene.assert_rejects(&exported[..length], "incomplete");
    }
}

#[test]
fn launch_fails_all_transfers_except_a_live_export() {
    let scene = VolumeScene::new();
    let transfer = scene.open();
    transfer.place.prepare_for(false, false, None).unwrap();
    let mut partial = Vec::new();
    assert!(matches!(transfer.export(&mut partial, MEMBER), Err(TransferError::Disturbed(_))));
    assert!(matches!(transfer.import(&archive(&[])[..], SIZE), Err(TransferError::Disturbed(_))));
    scene.assert_rejects(&partial, "incomplete");
    let live = || transfer.export(&mut io::sink(), ExportTerms { is_live: true, ..MEMBER });
    live().unwrap();
    scene.open().import(&archive(&[])[..], SIZE).unwrap();
    assert!(matches!(live(), Err(TransferError::Disturbed(VolumeEvent::Replaced))));
}

#[test]
fn only_abandoned_imports_are_deleted() {
    let scene = VolumeScene::new();
    let transfer = scene.open();
    let staged = ["crashed", &transfer.watch.name].map(|name| scene.work_dir.path().join(IMPORTS).join(name));
    for path in &staged {
        fs::create_dir_all(path).unwrap();
    }
    volumes::delete_erased(scene.work_dir.path(), &scene.resources);
    assert_eq!(staged.map(|path| path.exists()), [false, true]);
}

#[test]
#[ignore = "system test: needs root"]
fn owners_are_limited_to_the_account_and_the_images_of_the_volume() {
    let source = VolumeScene::new();
    fs::write(source.path("of-image"), "").unwrap();
    chown(source.path("of-image"), Some(FIRST_ID + 999), Some(FIRST_ID + 998)).unwrap();
    chown(source.path(""), Some(1001), Some(1001)).unwrap();
    let exported = source.export();
    let owners_for = |account| {
        let copy = VolumeScene::new();
        chown(copy.path(""), Some(account), Some(account)).unwrap();
        volumes::record_id(&copy.open().directory, volumes::RANGE_ATTRIBUTE, 2 * FIRST_ID).unwrap();
        assert_eq!(copy.open().belongs_to_root(), account == 0);
        copy.open().import(&exported[..], SIZE).unwrap();
        assert_eq!(copy.open().owners.first_id, 2 * FIRST_ID);
        ["", "old", "of-image"]
            .map(|name| copy.path(name).metadata().unwrap())
            .map(|one| [one.uid(), one.gid()])
    };
    let of_image = [2 * FIRST_ID + 999, 2 * FIRST_ID + 998];
    assert_eq!(owners_for(1002), [[1002; 2], [1002; 2], of_image]);
    assert_eq!(owners_for(0), [[1001; 2], [0; 2], of_image]);

    fs::set_permissions(source.path("old"), Permissions::from_mode(0o600)).unwrap();
    let error = source.open().export(&mut io::sink(), MEMBER).unwrap_err();
    assert!(error.to_string().contains("private file of another user"), "{error}");
}

#[test]
fn sparse_file_with_too_many_holes_is_not_imported() {
    let scene = VolumeScene::new();
    scene.assert_rejects(&crate::sparse::archive_with_holes(200), "too many holes");
    scene.open().import(&crate::sparse::archive_with_holes(100)[..], SIZE).unwrap();
}

#[test]
fn archive_may_list_a_file_twice() {
    let scene = VolumeScene::new();
    let entries = [entry(Regular, "a", "", 0), entry(Symlink, "a", "b", 0), entry(Link, "a", "./a", 0)];
    scene.open().import(archive(&entries).as_slice(), SIZE).unwrap();
    assert_eq!(fs::read_link(scene.path("a")).unwrap(), PathBuf::from("b"));
}

#[test]
#[ignore = "system test: needs root"]
fn files_that_are_imported_into_an_unused_volume_go_to_its_first_user_only() {
    let scene = VolumeScene::new();
    fs::remove_file(scene.path("old")).unwrap();
    assert!(!scene.open().belongs_to_root());
    scene.open().import(archive(&[entry(Regular, "a/b", "", 0)]).as_slice(), SIZE).unwrap();
    for uid in [1234, 4321] {
        let account = crate::plan::UserIds { uid, gid: uid, groups: Vec::new() };
        volumes::assign_import(&scene.open().directory, Some(&account)).unwrap();
        assert_eq!(["", "a", "a/b"].map(|path| scene.path(path).metadata().unwrap().uid()), [1234; 3]);
    }
}
