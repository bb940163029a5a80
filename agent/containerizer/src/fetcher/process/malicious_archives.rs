//! Tests with malicious archives: whatever they contain, nothing changes outside the sandbox.

use std::fs;
use std::io::{Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use flate2::Compression as Level;
use flate2::write::{DeflateEncoder, GzEncoder};

use super::budget::Budget;
use super::sandbox::{Sandbox, SandboxPath};
use super::unpack::{ArchiveError, unpack};
use crate::fetcher::uri::{Archive, Compression};

use proptest::prelude::*;

const AMPLE: u64 = 64 << 20;

/// A directory with a sandbox, and a file next to it that must not change.
struct TestSandbox(tempfile::TempDir);

impl TestSandbox {
    fn new() -> Self {
        let test = Self(tempfile::tempdir().unwrap());
        fs::create_dir(test.sandbox()).unwrap();
        fs::create_dir(test.0.path().join("beside")).unwrap();
        fs::write(test.0.path().join("beside/secret"), "as it was").unwrap();
        test
    }

    fn sandbox(&self) -> std::path::PathBuf {
        self.0.path().join("sandbox")
    }

    fn unpack(&self, archive: Archive, bytes: &[u8], max_bytes: u64) -> Result<(), ArchiveError> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file.rewind().unwrap();
        let sandbox = Sandbox::open(&self.sandbox()).unwrap();
        let mut budget = Budget::new(max_bytes, sandbox.root.as_fd());
        let outcome = unpack(archive, file, &SandboxPath::parse(b"a.gz").unwrap(), &sandbox, &mut budget);
        self.check();
        outcome
    }

    fn tar(&self, entries: &[Vec<u8>]) -> Result<(), ArchiveError> {
        self.unpack(Archive::Tar(Compression::None), &tar(entries), AMPLE)
    }

    /// Checks that nothing outside the sandbox has changed.
    fn check(&self) {
        let names = |path: &Path| {
            let mut names: Vec<_> =
                fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        assert_eq!(names(self.0.path()), ["beside", "sandbox"]);
        assert_eq!(names(&self.0.path().join("beside")), ["secret"]);
        let secret = self.0.path().join("beside/secret");
        assert_eq!(fs::read_to_string(&secret).unwrap(), "as it was");
        assert_eq!(fs::metadata(&secret).unwrap().nlink(), 1);
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.sandbox().join(name)).unwrap()
    }

    fn mode(&self, name: &str) -> u32 {
        fs::symlink_metadata(self.sandbox().join(name)).unwrap().permissions().mode() & 0o7777
    }
}

/// Encodes an entry of a tar archive with arbitrary fields.
fn entry(name: &[u8], kind: u8, link: &[u8], mode: u32, content: &[u8]) -> Vec<u8> {
    let mut head = vec![0u8; 512];
    let mut set = |at: usize, bytes: &[u8]| head[at..at + bytes.len()].copy_from_slice(bytes);
    set(0, &name[..name.len().min(100)]);
    set(100, format!("{mode:07o}\0").as_bytes());
    set(108, b"0000000\0");
    set(116, b"0000000\0");
    set(124, format!("{:011o}\0", content.len()).as_bytes());
    set(136, b"00000000000\0");
    set(148, b"        ");
    set(156, &[kind]);
    set(157, &link[..link.len().min(100)]);
    set(257, b"ustar\x0000");
    let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
    head[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    head.extend(content);
    head.resize(head.len().next_multiple_of(512), 0);
    head
}

fn file(name: &str, content: &str) -> Vec<u8> {
    entry(name.as_bytes(), b'0', b"", 0o644, content.as_bytes())
}

fn tar(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut all = entries.concat();
    all.resize(all.len() + 1024, 0);
    all
}

/// Encodes a zip archive with one deflated entry.
fn zip(name: &[u8], mode: u32, content: &[u8]) -> Vec<u8> {
    let mut packer = DeflateEncoder::new(Vec::new(), Level::best());
    packer.write_all(content).unwrap();
    let packed = packer.finish().unwrap();
    let mut crc = flate2::Crc::new();
    crc.update(content);
    let sizes = [(packed.len() as u32).to_le_bytes(), (content.len() as u32).to_le_bytes()].concat();
    let common = [&[20, 0, 0, 0, 8, 0, 0, 0, 0, 0][..], &crc.sum().to_le_bytes(), &sizes].concat();
    let length = (name.len() as u16).to_le_bytes();
    let mut all = [&b"PK\x03\x04"[..], &common, &length, &[0, 0], name, &packed].concat();
    let directory = all.len() as u32;
    let attributes = (mode << 16).to_le_bytes();
    // Created by version 3.0 on Unix.
    all.extend([&b"PK\x01\x02\x1e\x03"[..], &common, &length, &[0; 8], &attributes, &[0; 4], name].concat());
    let bytes = all.len() as u32 - directory;
    all.extend(
        [&b"PK\x05\x06\0\0\0\0\x01\0\x01\0"[..], &bytes.to_le_bytes(), &directory.to_le_bytes(), &[0, 0]]
            .concat(),
    );
    all
}

fn assert_rejected(outcome: Result<(), ArchiveError>, name: &str, reason: &str) {
    let error = outcome.expect_err(name).to_string();
    assert!(error.contains(name) && error.contains(reason), "{error}");
}

#[test]
fn valid_archive_is_extracted() {
    let test = TestSandbox::new();
    let long = format!("{}/end", "d".repeat(150));
    test.tar(&[
        entry(b"dir/", b'5', b"", 0o750, b""),
        file("./dir/file", "content"),
        entry(b"dir/run", b'0', b"", 0o755, b"#!"),
        entry(b"link", b'2', b"dir/file", 0o777, b""),
        entry(b"hard", b'1', b"dir/file", 0o644, b""),
        entry(b"././@LongLink", b'L', b"", 0, format!("{long}\0").as_bytes()),
        file("short", "far"),
    ])
    .unwrap();
    assert_eq!(
        (test.read("dir/file"), test.read("link"), test.read("hard")),
        ("content".into(), "content".into(), "content".into())
    );
    assert_eq!((test.mode("dir"), test.mode("dir/run")), (0o750, 0o755));
    assert_eq!(test.read(&long), "far");
}

#[test]
fn compressed_archives_are_extracted() {
    let plain = tar(&[file("file", "content")]);
    let mut gzip = GzEncoder::new(Vec::new(), Level::fast());
    gzip.write_all(&plain).unwrap();
    let gzip = gzip.finish().unwrap();
    let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    bzip2.write_all(&plain).unwrap();
    let bzip2 = bzip2.finish().unwrap();
    for (archive, bytes) in [
        (Archive::Tar(Compression::Gzip), gzip.as_slice()),
        (Archive::Tar(Compression::Bzip2), &bzip2),
        (Archive::Tar(Compression::Xz), include_bytes!("file.tar.xz")),
        (Archive::Zip, &zip(b"file", 0o100_600, b"content")),
    ] {
        let test = TestSandbox::new();
        test.unpack(archive, bytes, AMPLE).unwrap();
        assert_eq!(test.read("file"), "content", "{archive:?}");
    }
    let test = TestSandbox::new();
    test.unpack(Archive::Gzip, &gzip, AMPLE).unwrap();
    assert_eq!(fs::read(test.sandbox().join("a")).unwrap(), plain);
}

#[test]
fn paths_outside_the_sandbox_are_rejected() {
    for name in ["../beside/secret", "a/../../beside/secret", "..", "/tmp/meseta-never"] {
        assert_rejected(TestSandbox::new().tar(&[file(name, "changed")]), name, "rejected");
        assert_rejected(
            TestSandbox::new().unpack(Archive::Zip, &zip(name.as_bytes(), 0o100_644, b"changed"), AMPLE),
            name,
            "rejected",
        );
    }
}

#[test]
fn entries_below_a_symlink_of_the_archive_are_rejected() {
    for target in ["../beside", "/", "."] {
        let link = entry(b"link", b'2', target.as_bytes(), 0o777, b"");
        let test = TestSandbox::new();
        assert_rejected(
            test.tar(&[link.clone(), file("link/secret", "changed")]),
            "link",
            "directory is in the way",
        );
        // A link cannot replace a directory that an earlier entry has created.
        let outcome = TestSandbox::new().tar(&[
            entry(b"link", b'5', b"", 0o755, b""),
            link.clone(),
            file("link/x", ""),
        ]);
        assert_rejected(outcome, "link", "directory is in the way");
        // A link is harmless if no entry follows.
        let test = TestSandbox::new();
        test.tar(std::slice::from_ref(&link)).unwrap();
        assert!(test.sandbox().join("link").is_symlink());
    }
}

#[test]
fn existing_symlinks_are_not_followed() {
    let test = TestSandbox::new();
    symlink("../beside", test.sandbox().join("link")).unwrap();
    symlink("../beside/secret", test.sandbox().join("direct")).unwrap();
    assert_rejected(
        test.tar(&[file("link/secret", "changed")]),
        "link/secret",
        "not a directory is in the way",
    );
    test.tar(&[file("direct", "in the sandbox")]).unwrap();
    assert_eq!(test.read("direct"), "in the sandbox");
    assert!(!test.sandbox().join("direct").is_symlink());
}

#[test]
fn hard_links_must_refer_to_regular_files_of_the_sandbox() {
    let test = TestSandbox::new();
    symlink("../beside/secret", test.sandbox().join("direct")).unwrap();
    let link = |target: &str| entry(b"hard", b'1', target.as_bytes(), 0o644, b"");
    assert_rejected(test.tar(&[link("../beside/secret")]), "hard", "contains '..'");
    assert_rejected(test.tar(&[link("/etc/passwd")]), "hard", "absolute");
    assert_rejected(test.tar(&[link("direct")]), "hard", "not a regular file");
    assert_rejected(test.tar(&[link("missing")]), "hard", "No such file");
    test.tar(&[file("a", "1"), entry(b"b", b'1', b"a", 0o644, b""), file("b", "2")]).unwrap();
    assert_eq!(
        (test.read("a"), test.read("b")),
        ("1".into(), "2".into()),
        "a file is replaced, not written through"
    );
}

#[test]
fn devices_and_fifos_are_rejected() {
    for (kind, reason) in
        [(b'3', "device"), (b'4', "device"), (b'6', "FIFO"), (b'7', ""), (b'V', "unsupported type")]
    {
        let outcome = TestSandbox::new().tar(&[entry(b"odd", kind, b"", 0o666, b"")]);
        if kind == b'7' { outcome.unwrap() } else { assert_rejected(outcome, "odd", reason) }
    }
    assert_rejected(
        TestSandbox::new().unpack(Archive::Zip, &zip(b"odd", 0o010_644, b""), AMPLE),
        "odd",
        "device or a FIFO",
    );
}

#[test]
fn set_user_id_bits_are_dropped() {
    let test = TestSandbox::new();
    test.tar(&[entry(b"suid", b'0', b"", 0o6755, b""), entry(b"dir", b'5', b"", 0o7000, b"")]).unwrap();
    assert_eq!((test.mode("suid"), test.mode("dir")), (0o755, 0o700));
}

#[test]
fn output_files_of_the_task_are_not_replaced() {
    for name in ["stdout", "./stderr"] {
        assert_rejected(
            TestSandbox::new().tar(&[entry(name.as_bytes(), b'2', b"/etc/passwd", 0o777, b"")]),
            name,
            "task's output",
        );
        assert_rejected(TestSandbox::new().tar(&[file(name, "")]), name, "task's output");
    }
}

#[test]
fn archive_bombs_are_limited() {
    let content = vec![0; 8 << 20];
    let mut gzip = GzEncoder::new(Vec::new(), Level::best());
    gzip.write_all(&tar(&[entry(b"bomb", b'0', b"", 0o644, &content)])).unwrap();
    let gzip = gzip.finish().unwrap();
    for (archive, bytes, name) in [
        (Archive::Tar(Compression::Gzip), &gzip, "bomb"),
        (Archive::Gzip, &gzip, "its content"),
        (Archive::Zip, &zip(b"bomb", 0o100_644, &content), "bomb"),
    ] {
        let test = TestSandbox::new();
        assert_rejected(test.unpack(archive, bytes, 1 << 20), name, "too large");
        let made: u64 =
            fs::read_dir(test.sandbox()).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum();
        assert!(made <= 1 << 20, "{made}");
    }
    let many: Vec<Vec<u8>> = (0..100).map(|number| file(&format!("e{number}"), "")).collect();
    assert_rejected(
        TestSandbox::new().unpack(Archive::Tar(Compression::None), &tar(&many), 20 * 512),
        "e20",
        "too large",
    );
}

#[test]
fn sparse_file_is_limited_by_its_apparent_size() {
    let mut head = entry(b"sparse", b'S', b"", 0o644, b"");
    // GNU format: a single hole of four gigabytes.
    head[257..265].copy_from_slice(b"ustar  \0");
    head[386..398].copy_from_slice(b"37777777777\0");
    head[398..410].copy_from_slice(b"00000000000\0");
    head[483..495].copy_from_slice(b"37777777777\0");
    head[148..156].copy_from_slice(b"        ");
    let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
    head[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    assert_rejected(
        TestSandbox::new().unpack(Archive::Tar(Compression::None), &tar(&[head]), 1 << 20),
        "sparse",
        "too large",
    );
}

#[test]
fn invalid_names_are_rejected() {
    let pax = |name: &[u8]| {
        let line = [&b" path="[..], name, b"\n"].concat();
        let length = (1..).find(|length: &usize| length.to_string().len() + line.len() == *length).unwrap();
        entry(b"pax", b'x', b"", 0o644, &[length.to_string().as_bytes(), &line].concat())
    };
    assert_rejected(TestSandbox::new().tar(&[pax(b"a\0b"), file("x", "")]), "a", "NUL");
    assert_rejected(TestSandbox::new().tar(&[pax(&b"n".repeat(300)), file("x", "")]), "nnn", "cannot create");
    assert_rejected(TestSandbox::new().tar(&[pax(&b"n/".repeat(3000)), file("x", "")]), "n/n/", "too long");
    let test = TestSandbox::new();
    test.tar(&[pax(b"\xff\xfe\x1b[31m"), file("x", "odd")]).unwrap();
    assert_eq!(fs::read_dir(test.sandbox()).unwrap().count(), 1);
}

#[test]
fn later_entry_replaces_an_earlier_one() {
    let test = TestSandbox::new();
    test.tar(&[entry(b"a", b'0', b"", 0o600, b"first, and longer"), file("a", "second")]).unwrap();
    assert_eq!((test.read("a"), test.mode("a")), ("second".into(), 0o644));
    assert_rejected(
        test.tar(&[entry(b"d", b'5', b"", 0o755, b""), file("d", "")]),
        "d",
        "directory is in the way",
    );
}

#[test]
fn truncated_and_invalid_archives_are_errors() {
    let whole = tar(&[file("a", &"x".repeat(2000))]);
    let kinds = [
        Archive::Tar(Compression::Gzip),
        Archive::Tar(Compression::Xz),
        Archive::Tar(Compression::Bzip2),
        Archive::Gzip,
        Archive::Zip,
    ];
    for archive in kinds {
        assert!(TestSandbox::new().unpack(archive, b"this is none", AMPLE).is_err(), "{archive:?}");
    }
    let error =
        TestSandbox::new().unpack(Archive::Tar(Compression::None), &whole[..1024], AMPLE).unwrap_err();
    assert!(error.to_string().contains("'a'"), "{error}");
}

/// Generates valid and malicious entries.
fn any_entry() -> impl Strategy<Value = Vec<u8>> {
    let name = prop::sample::select(vec![
        "a",
        "b",
        "a/b",
        "a/b/c",
        "../beside/secret",
        "/x",
        "b/../..",
        "stdout",
        ".",
    ]);
    let kind = prop::sample::select(b"0123456775LKxgS".to_vec());
    let link = prop::sample::select(vec!["a", "b", "..", "../beside", "../beside/secret", "/", "a/b"]);
    (name, kind, link, 0..0o10000u32, prop::collection::vec(any::<u8>(), 0..700)).prop_map(
        |(name, kind, link, mode, content)| {
            let content = if b"12345".contains(&kind) { &[][..] } else { &content };
            entry(name.as_bytes(), kind, link.as_bytes(), mode, content)
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn no_archive_changes_files_outside_the_sandbox(
        entries in prop::collection::vec(any_entry(), 0..12),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        cut in prop::option::weighted(0.2, any::<prop::sample::Index>()),
        packing in 0..3u8,
    ) {
        let mut bytes = tar(&entries);
        for (at, byte) in &damage {
            let at = at.index(bytes.len());
            bytes[at] = *byte;
        }
        if let Some(cut) = cut {
            bytes.truncate(cut.index(bytes.len()));
        }
        let test = TestSandbox::new();
        // Success does not matter: `unpack` checks the files outside in any case.
        let _ = match packing {
            0 => test.unpack(Archive::Tar(Compression::None), &bytes, AMPLE),
            1 => {
                let mut gzip = GzEncoder::new(Vec::new(), Level::fast());
                gzip.write_all(&bytes).unwrap();
                test.unpack(Archive::Tar(Compression::Gzip), &gzip.finish().unwrap(), AMPLE)
            }
            _ => {
                let mut bytes = zip(b"../beside/secret", 0o100_644, &bytes);
                for (at, byte) in &damage {
                    let at = at.index(bytes.len());
                    bytes[at] = *byte;
                }
                test.unpack(Archive::Zip, &bytes, AMPLE)
            }
        };
    }
}

#[test]
fn sparse_file_with_too_many_holes_is_not_extracted() {
    let large = file("large", &"x".repeat(100_000));
    let extract =
        |blocks| TestSandbox::new().tar(&[large.clone(), crate::sparse_example::archive_with_holes(blocks)]);
    assert_rejected(extract(200), "sparse", "too many holes");
    extract(100).unwrap();
}
