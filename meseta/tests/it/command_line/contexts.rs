//! Contexts, and clusters that cannot be reached.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::Workplace;

#[test]
fn contexts_keep_addresses_and_logins() {
    let place = Workplace::start();
    let token = place.log_in("alice", "viewer");
    let file = std::fs::metadata(place.path("meseta/contexts.toml")).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    assert!(!place.succeed("auth context -o json").contains(token.split_once('.').unwrap().1));
    assert_eq!(place.succeed("auth context use alice"), "commands use the context alice");
    place.fail("host drain node1", 77, "'alice'");
    place.succeed(&format!("--context=test auth token revoke {token}"));
    place.fail("task list", 77, "the token is not valid");
    place.succeed(&format!("task list --master={}", place.address));
    // A token does not turn a closed port into a rejected login, and nobody waits for a leader there.
    place.fail(&format!("auth context add down 127.0.0.1:1 --token={token}"), 69, "Connection refused");
    place.fail("task list --master=127.0.0.1:1", 69, "start a master");
    place.spawn("run --master=127.0.0.1:1 true", &[]).wait_for("Connection refused");
    place.fail("task list --context=down", 66, "unknown context 'down'");
    assert_eq!(place.succeed("auth context rm alice"), "removed alice; commands use the master of this host");
}

#[test]
fn frozen_master_is_reported_and_awaited() {
    let place = Workplace::start();
    place.log_in("alice", "viewer");
    place.master.signal(Signal::SIGSTOP);
    let mut list = place.spawn("task list --context=alice", &[]);
    // Either the handshake or the whole answer is late first.
    list.wait_for("no response within 1.");
    place.master.signal(Signal::SIGCONT);
    assert!(list.wait().0.success());
}

/// Returns the address of a link to a server, on which each handshake takes longer than a command's first attempt.
#[allow(clippy::disallowed_methods, reason = "the delay is the fault under test")]
fn slow_link(server: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let forward = |mut from: TcpStream, mut to: TcpStream, delay: Duration| {
        thread::spawn(move || {
            thread::sleep(delay);
            // The command closes the connections on which it has given up.
            io::copy(&mut from, &mut to).ok();
            to.shutdown(Shutdown::Write).ok();
        })
    };
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let far = TcpStream::connect(&server).unwrap();
            forward(near.try_clone().unwrap(), far.try_clone().unwrap(), Duration::ZERO);
            forward(far, near, Duration::from_secs(2));
        }
    });
    address
}

#[test]
fn slow_master_is_reached_and_not_called_missing() {
    let place = Workplace::start();
    let token = place.log_in("alice", "admin");
    place.succeed("submit --name=done --wait -- touch made");
    let link = slow_link(place.address.clone());
    place.succeed(&format!("auth context add far {link} --token={token} --no-check"));
    // The listing needs a connection of its own.
    let (status, files, errors) = place.spawn("task files done --context=far", &[]).slow().wait();
    assert!(status.success() && files.concat().contains("made"), "{status} {files:?} {errors:?}");
    place.succeed(&format!("auth context add checked {link} --token={token}"));

    let (status, _, errors) = place.spawn("task list --context=far --master_timeout=1ms", &[]).wait();
    let errors = errors.concat();
    assert_eq!(status.code(), Some(69), "{errors}");
    assert!(
        errors.contains("may be overloaded or far away") && !errors.contains("start a master"),
        "{errors}"
    );
}
