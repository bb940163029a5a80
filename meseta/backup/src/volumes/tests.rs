//! The output of commands, and the directory of a master.

use std::collections::BTreeSet;
use std::io::{self, Read};

use super::directory::{ShelfDirectory, ShelfOperation, ShelfRequest, ShelfResponse};
use super::source::{copy_archive, discard_remarks, limited};
use super::{BackupError, BackupName, BackupRetention, expired_after};

#[test]
fn output_of_a_command_counts_only_if_it_is_a_whole_archive_or_a_short_remark() {
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_metadata(&std::fs::metadata(std::env::current_exe().unwrap()).unwrap());
    header.set_size(4);
    builder.append_data(&mut header, "long/".repeat(40) + "rows", &b"rows"[..]).unwrap();
    let whole = builder.into_inner().unwrap();
    let is_archive = |mut output: &[u8]| copy_archive(&mut output, "owner", &mut Vec::new()).is_ok();
    assert!(is_archive(&whole));
    for output in [&whole[..whole.len() - 1024], &whole.repeat(2), &[0; 1024], b"OK", b""] {
        assert!(!is_archive(output), "{} bytes", output.len());
    }
    assert!(discard_remarks(&mut &b"OK"[..]).is_ok());
    assert!(discard_remarks(&mut &whole[..]).is_err());
}

#[test]
fn archive_of_a_command_keeps_its_extended_attributes() {
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_pax_extensions([("SCHILY.xattr.user.color", &b"blue"[..])]).unwrap();
    builder.append_dir("data", std::env::temp_dir()).unwrap();
    let mut copy = Vec::new();
    copy_archive(&mut &builder.into_inner().unwrap()[..], "owner", &mut copy).unwrap();
    assert!(String::from_utf8_lossy(&copy).contains("SCHILY.xattr.user.color=blue"));
}

#[test]
fn archive_of_a_command_may_have_pax_records_with_line_breaks() {
    let mut builder = tar::Builder::new(Vec::new());
    builder
        .append_pax_extensions([("SCHILY.acl.access", &b"user::rwx\ngroup::r-x\nother::---\n"[..])])
        .unwrap();
    builder.append_dir("data", std::env::temp_dir()).unwrap();
    copy_archive(&mut &builder.into_inner().unwrap()[..], "owner", &mut io::sink()).unwrap();
}

#[test]
fn archive_may_exceed_its_volume_only_a_few_times() {
    let copy = |bytes: u64| {
        let mut header = tar::Header::new_gnu();
        header.set_metadata(&std::fs::metadata(std::env::current_exe().unwrap()).unwrap());
        header.set_path("dump").unwrap();
        header.set_size(bytes);
        header.set_cksum();
        let output = header.as_bytes().chain(io::repeat(0).take(bytes + 1024));
        copy_archive(&mut limited(output, 10 << 20), "owner", &mut io::sink())
    };
    copy(40 << 20).unwrap();
    assert!(copy(1 << 40).unwrap_err().to_string().contains("4 times as large as the volume"));
}

#[test]
fn master_rejects_gaps_foreign_paths_and_the_parts_of_an_earlier_leader() {
    let parent = tempfile::tempdir().unwrap();
    let directory = ShelfDirectory { root: parent.path().join("volumes"), partial: "partial-1".to_owned() };
    let accepts = |path: &str, operation| {
        !matches!(
            directory.serve(ShelfRequest { path: path.to_owned(), operation }),
            ShelfResponse::Failed(_)
        )
    };
    let append = |offset| ShelfOperation::Append { offset, part: "four".into() };
    assert!(!accepts("../security/key", append(0)));
    assert!(accepts("team/db/old.backup", append(0)));
    assert!(accepts("team/db/new.backup", append(0)));
    assert!(!accepts("team/db/old.backup", ShelfOperation::Commit));
    assert!(!accepts("team/db/new.backup", append(8)));
    assert!(accepts("team/db/new.backup", append(0)));
    assert!(accepts("team/db/new.backup", append(4)));
    assert!(accepts("team/db/new.backup", ShelfOperation::Commit));
    assert_eq!(std::fs::read(directory.root.join("team/db/new.backup")).unwrap(), b"fourfour");
}

#[test]
fn new_volume_and_full_disk_displace_neither_the_newest_backup_nor_those_of_a_former_volume() {
    let at = |hour: u32| {
        BackupName::parse(&format!("meseta-00000001-2026-11-21T0{hour}-00-00.000Z.backup")).unwrap()
    };
    let all: BTreeSet<_> = (1..=6).map(at).collect();
    let expired = |outcome, first| {
        expired_after(&outcome, &all, at(first).created_at(), BackupRetention { count: 24, days: 7 })
    };
    let full = || Err(BackupError::Copy(std::io::ErrorKind::StorageFull.into()));
    assert_eq!(expired(Ok(at(6)), 3), [at(3)]);
    assert_eq!(expired(full(), 2), [at(2)]);
    assert_eq!(expired(full(), 4), []);
    assert_eq!(expired(full(), 6), [at(1)]);
    assert_eq!(expired(Err(BackupError::NotLeading), 1), []);
}
