//! Round trips, snapshots, hostile archives, and launches during a transfer.

use std::cell::Cell;
use std::fs::{self, Permissions};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown, symlink};

use protocol::Resources;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use tar::EntryType::{self, Char, Directory, GNULongName, Link, Regular, Symlink};
use tar::Header;

use super::*;
use crate::host::acl::{self, FileAcl};
use crate::host::volumes::{self, STAGING};

const FIRST_ID: u32 = 1 << 20;
const MEMBER: ExportTerms = ExportTerms { is_live: false, reads_as_root: false };
pub(super) const LIVE: ExportTerms = ExportTerms { is_live: true, ..MEMBER };
const BY_MEMBER: ImportTerms<'_> = ImportTerms {
    max_bytes: 1 << 20,
    first_id: FIRST_ID,
    acts_as_root: false,
    is_administrator: false,
    may_run_as: &|_| false,
};
const BY_ADMINISTRATOR: ImportTerms<'_> =
    ImportTerms { acts_as_root: true, is_administrator: true, ..BY_MEMBER };

/// A work directory with the file `secret`, and a volume with the file `old`.
pub(super) struct VolumeScene {
    work_dir: tempfile::TempDir,
    resources: Resources,
}

impl VolumeScene {
    pub(super) fn new() -> Self {
        let scene =
            Self { work_dir: tempfile::tempdir().unwrap(), resources: "disk(db)[a:p]:1".parse().unwrap() };
        volumes::create(scene.work_dir.path(), &scene.resources).unwrap();
        fs::write(scene.work_dir.path().join("secret"), "classified").unwrap();
        fs::write(scene.path("old"), "old").unwrap();
        scene
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.work_dir.path().join("volumes/roles/db/a").join(name)
    }

    pub(super) fn open(&self) -> VolumeTransfer {
        VolumeTransfer::open(self.work_dir.path(), self.resources.iter().next().unwrap(), FIRST_ID).unwrap()
    }

    fn export(&self) -> Vec<u8> {
        let mut archive = Vec::new();
        self.open().export(&mut archive, MEMBER).unwrap();
        archive
    }

    /// Returns a scene whose volume no task has used.
    fn unused() -> Self {
        let scene = Self::new();
        fs::remove_file(scene.path("old")).unwrap();
        scene
    }

    fn attribute(&self, path: &str, name: &str) -> Vec<u8> {
        let mut value = [0; 100];
        let length = getxattr(self.path(path), name, &mut value[..]).unwrap();
        value[..length].to_vec()
    }

    fn set_attribute(&self, path: &str, name: &str, value: &[u8]) {
        setxattr(self.path(path), name, value, XattrFlags::empty()).unwrap();
    }

    #[track_caller]
    fn assert_rejects(&self, archive: &[u8], reason: &str) {
        let error = self.open().import(archive, BY_MEMBER).unwrap_err().to_string();
        assert!(error.contains(reason), "expected '{reason}': {error}");
        let count = |path: PathBuf| path.read_dir().unwrap().count();
        assert_eq!(fs::read(self.path("old")).unwrap(), b"old");
        assert_eq!(fs::read(self.work_dir.path().join("secret")).unwrap(), b"classified");
        assert_eq!(
            [self.path(""), self.work_dir.path().join(STAGING), self.work_dir.path().into()].map(count),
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
    assert_eq!(copy.open().import(compressed, BY_ADMINISTRATOR).unwrap().inodes, 7);
    let status = |name| copy.path(name).metadata().unwrap();
    assert_eq!(["", "closed", "same"].map(|name| status(name).mode() & 0o7777), [0o700, 0o1710, 0o4550]);
    assert!(status("fifo").file_type().is_fifo());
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
    assert!(matches!(transfer.import(&archive(&[])[..], BY_MEMBER), Err(TransferError::Disturbed(_))));
    scene.assert_rejects(&partial, "incomplete");
    let live = || transfer.export(&mut io::sink(), LIVE);
    live().unwrap();
    scene.open().import(&archive(&[])[..], BY_MEMBER).unwrap();
    assert!(matches!(live(), Err(TransferError::Disturbed(VolumeEvent::Replaced))));
}

#[test]
fn only_abandoned_imports_are_deleted() {
    let scene = VolumeScene::new();
    let transfer = scene.open();
    let staged = ["crashed", &transfer.watch.name].map(|name| scene.work_dir.path().join(STAGING).join(name));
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
    let owners_for = |account, terms| {
        let copy = VolumeScene::new();
        chown(copy.path(""), Some(account), Some(account)).unwrap();
        volumes::record_id(&copy.open().directory, volumes::RANGE_ATTRIBUTE, 2 * FIRST_ID).unwrap();
        assert_eq!(copy.open().belongs_to_root(), account == 0);
        copy.open().import(&exported[..], terms).unwrap();
        assert_eq!(copy.open().owners.first_id, 2 * FIRST_ID);
        ["", "old", "of-image"]
            .map(|name| copy.path(name).metadata().unwrap())
            .map(|one| [one.uid(), one.gid()])
    };
    let of_image = [2 * FIRST_ID + 999, 2 * FIRST_ID + 998];
    assert_eq!(owners_for(1002, BY_ADMINISTRATOR), [[1002; 2], [0; 2], of_image]);
    assert_eq!(owners_for(0, BY_ADMINISTRATOR), [[1001; 2], [0; 2], of_image]);
    let of_member = VolumeScene::new();
    chown(of_member.path(""), Some(1002), Some(1002)).unwrap();
    of_member.assert_rejects(&exported, "foreign user or group");

    fs::set_permissions(source.path("old"), Permissions::from_mode(0o600)).unwrap();
    let error = source.open().export(&mut io::sink(), MEMBER).unwrap_err();
    assert!(error.to_string().contains("private file of another user"), "{error}");
}

#[test]
fn sparse_file_with_too_many_holes_is_not_imported() {
    let scene = VolumeScene::new();
    scene.assert_rejects(&crate::sparse_example::archive_with_holes(200), "too many holes");
    scene.open().import(&crate::sparse_example::archive_with_holes(100)[..], BY_MEMBER).unwrap();
}

#[test]
fn archive_may_list_a_file_twice() {
    let scene = VolumeScene::new();
    let entries = [entry(Regular, "a", "", 0), entry(Symlink, "a", "b", 0), entry(Link, "a", "./a", 0)];
    scene.open().import(archive(&entries).as_slice(), BY_MEMBER).unwrap();
    assert_eq!(fs::read_link(scene.path("a")).unwrap(), PathBuf::from("b"));
}

#[test]
#[ignore = "system test: needs root"]
fn files_that_are_imported_into_an_unused_volume_go_to_its_first_user_only() {
    let scene = VolumeScene::unused();
    assert!(!scene.open().belongs_to_root());
    scene.open().import(archive(&[entry(Regular, "a/b", "", 0)]).as_slice(), BY_MEMBER).unwrap();
    for uid in [1234, 4321] {
        let account = crate::plan::UserIds { uid, gid: uid, groups: Vec::new() };
        volumes::assign_import(&scene.open().directory, Some(&account)).unwrap();
        assert_eq!(["", "a", "a/b"].map(|path| scene.path(path).metadata().unwrap().uid()), [1234; 3]);
    }
}

#[test]
fn files_keep_their_extended_attributes_and_acls() {
    let source = VolumeScene::new();
    let acl = FileAcl::from_mode(0o750).with_user(nix::unistd::geteuid().as_raw(), acl::SEARCH).encode();
    let attributes: [(_, _, &[u8]); 5] = [
        ("old", "user.color", b"blue"),
        ("old", "user.a=%b\n", b"two\nlines\0"),
        ("old", "system.posix_acl_access", &acl),
        ("", "user.empty", b""),
        ("", "system.posix_acl_default", &acl),
    ];
    for (path, name, value) in attributes {
        source.set_attribute(path, name, value);
    }
    let copy = VolumeScene::new();
    copy.open().import(&source.export()[..], BY_MEMBER).unwrap();
    for (path, name, value) in attributes {
        assert_eq!(copy.attribute(path, name), value, "{name}");
    }
}

#[test]
fn records_of_uploaded_files_follow_their_volume() {
    let records = |scene: &VolumeScene| scene.open().place.open_upload_records().unwrap();
    let source = VolumeScene::new();
    let record = "entries".repeat(200_000);
    io::Write::write_all(&mut records(&source).create_file("upload", 0o600).unwrap(), record.as_bytes())
        .unwrap();
    let copy = VolumeScene::new();
    records(&copy).create_file("outdated", 0o600).unwrap();
    copy.open().import(&source.export()[..], BY_MEMBER).unwrap();
    assert!(io::read_to_string(records(&copy).read_file("upload").unwrap()).unwrap() == record);
    assert!(records(&copy).status_of("outdated").is_err());
}

#[test]
fn set_id_program_is_refused_in_an_export_and_disarmed_in_another_archive() {
    let source = VolumeScene::new();
    fs::set_permissions(source.path("old"), Permissions::from_mode(0o4755)).unwrap();
    let copy = VolumeScene::new();
    copy.assert_rejects(&source.export(), "set-ID bit");
    copy.open().import(&archive(&[entry(Regular, "program", "", 0)])[..], BY_ADMINISTRATOR).unwrap();
    assert_eq!(copy.path("program").metadata().unwrap().mode() & 0o7777, 0o755);
}

#[test]
#[ignore = "system test: needs root"]
fn programs_of_the_client_and_of_its_images_keep_their_owners_and_privileges() {
    let nobody = nix::unistd::User::from_name("nobody").unwrap().unwrap();
    let account = crate::plan::UserIds { uid: nobody.uid.into(), gid: nobody.gid.into(), groups: Vec::new() };
    let source = VolumeScene::new();
    volumes::record_account(&source.open().directory, Some(&account)).unwrap();
    fs::write(source.path("of-image"), "").unwrap();
    let owners = |first_id| {
        [("", account.uid, account.gid), ("old", account.uid, account.gid), ("of-image", first_id, first_id)]
    };
    for (path, uid, gid) in owners(FIRST_ID) {
        chown(source.path(path), Some(uid), Some(gid)).unwrap();
        fs::set_permissions(source.path(path), Permissions::from_mode(0o6750)).unwrap();
    }
    let acl = |first_id| FileAcl::from_mode(0o750).with_user(first_id + 7, acl::SEARCH).encode();
    let capability = |root: u32| [0x0300_0001, 1 << 10, 0, 0, 0, root].map(u32::to_le_bytes).concat();
    source.set_attribute("of-image", "system.posix_acl_access", &acl(FIRST_ID));
    source.set_attribute("of-image", "security.capability", &capability(FIRST_ID));
    let exported = source.export();

    let copy = VolumeScene::unused();
    let error = copy.open().import(&exported[..], BY_MEMBER).unwrap_err();
    assert!(error.to_string().contains("set-ID bit"), "{error}");
    let terms = ImportTerms { first_id: 2 * FIRST_ID, may_run_as: &|user| user == "nobody", ..BY_MEMBER };
    copy.open().import(&exported[..], terms).unwrap();
    // These are the steps of a launch.
    let transfer = copy.open();
    volumes::assign_import(&transfer.directory, Some(&account)).unwrap();
    transfer.place.move_to_range(FIRST_ID, 2 * FIRST_ID).unwrap();
    for (path, uid, gid) in owners(2 * FIRST_ID) {
        let status = copy.path(path).metadata().unwrap();
        assert_eq!((status.uid(), status.gid(), status.mode() & 0o7777), (uid, gid, 0o6750), "{path}");
    }
    assert_eq!(copy.attribute("of-image", "system.posix_acl_access"), acl(2 * FIRST_ID));
    assert_eq!(copy.attribute("of-image", "security.capability"), capability(2 * FIRST_ID));
}

#[test]
#[ignore = "system test: needs root"]
fn volume_with_a_device_is_not_exported() {
    use nix::sys::stat::{Mode, SFlag, mknod};
    let scene = VolumeScene::new();
    mknod(&scene.path("whiteout"), SFlag::S_IFCHR, Mode::empty(), 0).unwrap();
    let error = scene.open().export(&mut io::sink(), MEMBER).unwrap_err();
    assert!(error.to_string().contains("'whiteout': it is a device"), "{error}");
}

/// Returns an export of the account 1001 with the given name, which has one file.
fn export_of(account_name: &str, uid: u32, mode: u32) -> Vec<u8> {
    let origin = format!(
        r#"{{"account":{{"uid":1001,"gid":1001}},"account_name":"{account_name}","first_id":{FIRST_ID}}}"#
    );
    let mut builder = tar::Builder::new(Vec::new());
    notes::ArchiveNote::Origin(serde_json::from_str(&origin).unwrap()).append_to(&mut builder).unwrap();
    let mut header = Header::new_gnu();
    header.set_size(0);
    header.set_mode(mode);
    header.set_uid(uid.into());
    header.set_gid(1001);
    builder.append_data(&mut header, "program", io::empty()).unwrap();
    builder.into_inner().unwrap()
}

#[test]
#[ignore = "system test: needs root"]
fn account_of_an_archive_is_only_a_user_name_and_never_root() {
    let terms = ImportTerms { may_run_as: &|_| true, ..BY_MEMBER };
    for name in ["::4294967295", "::70000", "root"] {
        let scene = VolumeScene::unused();
        let error = scene.open().import(&export_of(name, 1001, 0o4755)[..], terms).unwrap_err();
        assert!(error.to_string().contains("set-ID bit"), "{name}: {error}");
    }
    assert!(crate::host::account::Account::find("::4294967295").is_err());
    assert!(owners::FileOwner { uid: 1001, gid: u32::MAX }.checked().is_err());
}

#[test]
#[ignore = "system test: needs root"]
fn administrator_without_root_keeps_foreign_owners_but_creates_no_program_with_their_rights() {
    let terms = ImportTerms { is_administrator: true, may_run_as: &|user| user != "root", ..BY_MEMBER };
    let import = |uid, mode| {
        let scene = VolumeScene::unused();
        scene.open().import(&export_of("nobody", uid, mode)[..], terms)?;
        let status = scene.path("program").metadata().unwrap();
        Ok::<_, TransferError>((status.uid(), status.mode() & 0o7777))
    };
    assert_eq!(import(1002, 0o755).unwrap(), (1002, 0o755));
    assert!(import(1002, 0o4755).unwrap_err().to_string().contains("set-ID bit"));
    assert_eq!(import(0, 0o644).unwrap(), (0, 0o644));
    assert!(import(0, 0o4755).unwrap_err().to_string().contains("set-ID bit"));
}

#[test]
fn archive_of_another_program_may_have_pax_records_with_line_breaks() {
    let mut builder = tar::Builder::new(Vec::new());
    let records =
        [("SCHILY.xattr.user.color", &b"blue"[..]), ("SCHILY.acl.access", b"user::rw-\nother::---\n")];
    builder.append_pax_extensions(records).unwrap();
    builder.get_mut().extend(entry(Regular, "a", "", 0));
    let scene = VolumeScene::new();
    scene.open().import(&builder.into_inner().unwrap()[..], BY_MEMBER).unwrap();
    assert_eq!(scene.attribute("a", "user.color"), b"blue");
}

/// A task that writes the same number to two files whenever a snapshot visits a file, unless it is paused.
struct BusyTask<'a> {
    scene: &'a VolumeScene,
    number: Cell<u32>,
    is_paused: Cell<bool>,
}

/// Lets the task continue when it is dropped.
struct TaskPause<'a>(&'a Cell<bool>);

impl Drop for TaskPause<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}

impl<'a> BusyTask<'a> {
    fn start(scene: &'a VolumeScene) -> Self {
        let task = Self { scene, number: Cell::new(0), is_paused: Cell::new(false) };
        task.step();
        task
    }

    fn step(&self) -> bool {
        if !self.is_paused.get() {
            self.number.set(self.number.get() + 1);
            for name in ["debit", "credit"] {
                fs::write(self.scene.path(name), self.number.get().to_string()).unwrap();
            }
        }
        true
    }

    fn pause(&self) -> io::Result<TaskPause<'_>> {
        self.is_paused.set(true);
        Ok(TaskPause(&self.is_paused))
    }
}

#[test]
fn snapshot_of_a_busy_volume_shows_the_moment_of_its_pause() {
    let source = VolumeScene::new();
    let task = BusyTask::start(&source);
    let transfer = source.open();
    let snapshot = transfer.snapshot(LIVE, || task.pause(), &mut || task.step()).unwrap();
    assert!(!task.is_paused.get());
    let number = task.number.get().to_string();
    task.step();
    fs::rename(source.path("old"), source.path("later")).unwrap();
    let mut archive = Vec::new();
    snapshot.export(&transfer, &mut archive).unwrap();
    assert_eq!(source.work_dir.path().join(STAGING).read_dir().unwrap().count(), 0);

    let copy = VolumeScene::new();
    copy.open().import(&archive[..], BY_MEMBER).unwrap();
    let contents = ["debit", "credit", "old"].map(|name| fs::read_to_string(copy.path(name)).unwrap());
    assert_eq!(contents, [number.as_str(), number.as_str(), "old"]);
    assert!(!copy.path("later").exists());
}

#[test]
fn snapshot_fails_if_a_writer_is_not_paused() {
    let scene = VolumeScene::new();
    let task = BusyTask::start(&scene);
    let no_freezer = || io::Result::<()>::Err(io::ErrorKind::Unsupported.into());
    let without_pause = scene.open().snapshot(LIVE, no_freezer, &mut || task.step());
    let with_foreign_writer = scene.open().snapshot(LIVE, || Ok(()), &mut || task.step());
    for result in [without_pause, with_foreign_writer] {
        assert!(matches!(result, Err(TransferError::Busy(SnapshotObstacle::Changed(_)))));
    }
}

#[test]
fn snapshot_of_a_quiet_volume_pauses_nothing() {
    let scene = VolumeScene::new();
    let pause = || -> io::Result<()> { panic!("the volume is quiet") };
    scene.open().snapshot(LIVE, pause, &mut || true).unwrap();
}

#[test]
fn snapshot_fails_if_a_file_without_a_copy_changes_later() {
    let scene = VolumeScene::new();
    // The disk has no room for a copy of this file.
    let file = fs::File::create(scene.path("huge")).unwrap();
    file.set_len(os::DiskSpace::of(&file).unwrap().bytes.total).unwrap();
    let transfer = scene.open();
    let snapshot = transfer.snapshot(LIVE, || Ok(()), &mut || true).unwrap();
    file.set_len(1).unwrap();
    let error = snapshot.export(&transfer, &mut io::sink()).unwrap_err();
    assert!(error.to_string().contains("'huge': it has changed"), "{error}");
}
