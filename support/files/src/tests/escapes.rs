//! Attempts to read files outside of a root.

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::mkfifo;

use super::*;

#[test]
fn links_beneath_the_root_are_followed() {
    let fixture = fixture();
    fixture.link("f", "to_f");
    fixture.link("d", "to_d");
    fixture.link("to_d/e", "to_e");
    fixture.link("../../f", "d/e/up");
    fixture.link(fixture.root().join("d/e/g"), "absolute");
    fixture.link(fixture.root(), "to_root");
    fixture.link(fixture.root().join("d/../d/e"), "d/around");
    for (path, text) in [
        ("/r/to_f", "f's text"),
        ("/r/to_d/e/g", "g's text"),
        ("/r/to_e/g", "g's text"),
        ("/r/to_e/up", "f's text"),
        ("/r/absolute", "g's text"),
        ("/r/to_root/to_root/to_e/up", "f's text"),
        ("/r/d/around/g", "g's text"),
    ] {
        fixture.reads(path, text);
    }
    for way in BOTH {
        assert_eq!(fixture.names("/r/to_e", way).unwrap(), ["/r/to_e/g", "/r/to_e/up"]);
    }
}

#[test]
fn dots_do_not_escape() {
    let fixture = fixture();
    for path in ["/r/../o/secret", "/r/..", "/r/d/../../o", "/r/d/e/../../../o/secret", "/..", "/r/d/../f"] {
        fixture.rejected(path);
    }
    // These names have no special meaning.
    fixture.not_found("/r/..\\o");
    fixture.not_found("/r/...");
    fixture.not_found("/r/%2e%2e/o/secret");
}

#[test]
fn absolute_paths_do_not_escape() {
    let fixture = fixture();
    let secret = fixture.outside("o/secret");
    fixture.not_found(secret.to_str().unwrap());
    fixture.not_found("/etc/passwd");
    fixture.not_found(&format!("/r/{}", secret.to_str().unwrap()));
    fixture.not_found("/r//etc/passwd");
}

#[test]
fn link_to_an_outside_file_does_not_escape() {
    let fixture = fixture();
    fixture.link("/etc/passwd", "passwd");
    fixture.link(fixture.outside("o/secret"), "absolute");
    fixture.link("../o/secret", "relative");
    fixture.link("absolute", "again");
    fixture.link("../../../../../../../../../etc/passwd", "far");
    for name in ["passwd", "absolute", "relative", "again", "far"] {
        fixture.rejected(&format!("/r/{name}"));
    }
}

#[test]
fn link_to_an_outside_directory_does_not_escape() {
    let fixture = fixture();
    fixture.link(fixture.outside("o"), "o");
    fixture.link("..", "up");
    fixture.link("../..", "d/up");
    fixture.link("/", "top");
    for path in
        ["/r/o", "/r/o/secret", "/r/up", "/r/up/o/secret", "/r/d/up/o/secret", "/r/top", "/r/top/etc/passwd"]
    {
        fixture.rejected(path);
    }
    // A path that leaves the root is rejected even if it returns.
    fixture.link("../root/f", "in_again");
    fixture.rejected("/r/in_again");
}

#[test]
fn link_to_a_sibling_with_a_similar_name_does_not_escape() {
    let fixture = fixture();
    fs::write(fixture.outside("root-secret"), SECRET).unwrap();
    fixture.link(fixture.outside("root-secret"), "similar");
    fixture.rejected("/r/similar");
    fixture.link(format!("{}/../o/secret", fixture.root().display()), "dotted");
    fixture.rejected("/r/dotted");
}

#[test]
fn circular_links_are_errors() {
    let fixture = fixture();
    fixture.link("b", "a");
    fixture.link("a", "b");
    fixture.rejected("/r/a");
    fixture.link(fixture.root().join("self/self"), "self");
    fixture.rejected("/r/self");
}

#[test]
fn magic_links_are_not_followed() {
    let fixture = fixture();
    let secret = fs::File::open(fixture.outside("o/secret")).unwrap();
    let number = secret.as_raw_fd();
    fixture.link(format!("/proc/self/fd/{number}"), "magic");
    fixture.rejected("/r/magic");
    fixture.files.attach("/proc", "/proc/self").unwrap();
    for path in ["exe", "root/etc/passwd", "cwd", "cwd/Cargo.toml", &format!("fd/{number}")] {
        fixture.rejected(&format!("/proc/{path}"));
    }
    // A pipe has no path.
    let (reader, _writer) = std::io::pipe().unwrap();
    let number = reader.as_raw_fd();
    for way in BOTH {
        assert!(fixture.read(&format!("/proc/fd/{number}"), way).is_err());
    }
}

#[test]
fn fifo_is_rejected_without_blocking() {
    let fixture = fixture();
    mkfifo(&fixture.root().join("fifo"), Mode::S_IRWXU).unwrap();
    fixture.link("fifo", "to_fifo");
    fixture.no_file("/r/fifo");
    fixture.no_file("/r/to_fifo");
    fixture.not_found("/r/fifo/x");
}

#[test]
fn sockets_and_devices_are_rejected() {
    let fixture = fixture();
    let _socket = UnixListener::bind(fixture.root().join("socket")).unwrap();
    fixture.no_file("/r/socket");
    fixture.files.attach("/zero", "/dev/zero").unwrap();
    fixture.no_file("/zero");
    fixture.link("/dev/zero", "zero");
    fixture.rejected("/r/zero");
}

#[test]
#[ignore = "system test: needs root"]
fn device_files_in_a_directory_are_rejected() {
    let fixture = fixture();
    mknod(&fixture.root().join("device"), SFlag::S_IFCHR, Mode::S_IRWXU, makedev(1, 5)).unwrap();
    fixture.no_file("/r/device");
}

#[test]
fn root_replaced_by_a_link_is_rejected() {
    let fixture = fixture();
    fs::rename(fixture.root(), fixture.outside("moved")).unwrap();
    fixture.not_found("/r/secret");
    symlink(fixture.outside("o"), fixture.root()).unwrap();
    fixture.rejected("/r/secret");
    fixture.rejected("/r");
}

struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn concurrent_replacement_does_not_escape() {
    let fixture = fixture();
    let root = fixture.root();
    let ended = AtomicBool::new(false);
    fs::write(root.join("d/secret"), "no secret").unwrap();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            // Replaces a file and a directory by links to the outside, and back.
            while !ended.load(Ordering::Relaxed) {
                symlink("../o/secret", root.join("next")).unwrap();
                fs::rename(root.join("next"), root.join("f")).unwrap();
                fs::rename(root.join("d"), root.join("away")).unwrap();
                symlink("../o", root.join("d")).unwrap();
                fs::write(root.join("next"), "f's text").unwrap();
                fs::rename(root.join("next"), root.join("f")).unwrap();
                fs::remove_file(root.join("d")).unwrap();
                fs::rename(root.join("away"), root.join("d")).unwrap();
            }
        });
        // Stops the thread also when this test panics.
        let _end = End(&ended);
        let mut served = 0;
        for round in 0..1000 {
            let way = BOTH[round % 2];
            for (path, text) in [("/r/f", "f's text"), ("/r/d/secret", "no secret")] {
                match fixture.read(path, way) {
                    Ok(read) => {
                        assert_eq!(read, text);
                        served += 1;
                    }
                    Err(error) => {
                        assert!(matches!(error, FilesError::NotFound | FilesError::Rejected(_)), "{error}");
                    }
                }
            }
            let names = fixture.names("/r/d", way).unwrap_or_default();
            assert!(names.is_empty() || names == ["/r/d/e", "/r/d/secret"], "{names:?}");
        }
        assert!(served > 0);
    });
}
