//! Users other than root gain no privileges by what their framework requests.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use agent::core::ContainerSpec;
use protocol::wire::v1::capability_info::Capability;
use protocol::wire::v1::volume::Mode;
use protocol::wire::v1::{ContainerInfo, LinuxInfo};

use crate::containers::{TestContainerizer, unique};
use crate::isolation::{
    capabilities, containers_with, host, linux, own, secret, spec_with_info, volume, volumes,
};

const NOBODY: u32 = 65534;

fn as_nobody(script: &str, info: &ContainerInfo) -> ContainerSpec {
    ContainerSpec { user: Some("nobody".to_owned()), ..spec_with_info(&unique("nobody"), script, info) }
}

/// Creates a directory that other users can reach.
fn directory(containers: &TestContainerizer, name: &str, mode: u32) -> PathBuf {
    let path = containers.directory.path().join(name);
    fs::create_dir(&path).unwrap();
    set_mode(&path, mode);
    path
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn volumes_over_system_files_do_not_make_a_user_root() {
    let mut containers = containers_with("filesystem/linux");
    // A set-user-ID program that belongs to root, as `su` does.
    let program = containers.directory.path().join("id");
    fs::copy("/usr/bin/id", &program).unwrap();
    set_mode(&program, 0o4755);
    let groups = containers.directory.path().join("group");
    fs::write(&groups, "root:x:0:nobody\nnogroup:x:65534:\nshadow:x:42:nobody\n").unwrap();
    chown(&groups, Some(NOBODY), Some(NOBODY)).unwrap();
    let requested =
        volumes(vec![volume("/mnt", Mode::Rw, own("mine")), volume("/etc/group", Mode::Ro, host(&groups))]);
    let script = format!("{} -u; id -G", program.display());
    let (status, output) = containers.run(as_nobody(&script, &requested)).await;
    assert_eq!((status, output.as_str()), (0, "65534\n65534\n"));
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn users_get_no_volumes_that_they_cannot_access() {
    let mut containers = containers_with("filesystem/linux");
    let private = directory(&containers, "private", 0o700);
    let readable = directory(&containers, "readable", 0o755);
    let writable = directory(&containers, "writable", 0o1777);
    fs::create_dir(private.join("open")).unwrap();
    set_mode(&private.join("open"), 0o777);
    for (path, mode, reason) in [
        (&private, Mode::Ro, "cannot read it"),
        (&private.join("open"), Mode::Rw, "Permission denied"),
        (&readable, Mode::Rw, "mount it read-only"),
    ] {
        let requested = volumes(vec![volume("data", mode, host(path))]);
        let error = containers.rejection(as_nobody("true", &requested)).await;
        assert!(error.contains(reason), "{}: {error}", path.display());
    }
    let requested =
        volumes(vec![volume("in", Mode::Ro, host(&readable)), volume("out", Mode::Rw, host(&writable))]);
    let (status, output) = containers.run(as_nobody("ls in && touch out/file", &requested)).await;
    assert_eq!(status, 0, "{output}");
    assert!(writable.join("file").exists());
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn secret_files_are_private_and_only_in_memory() {
    let mut containers = containers_with("filesystem/linux");
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let requested = volumes(vec![
        volume("keys/db", Mode::Rw, secret(b"hunter2\n")),
        volume("other", Mode::Ro, secret(b"\0\xff")),
        volume("/etc/hostname", Mode::Ro, secret(b"hidden\n")),
    ]);
    let script = "cat keys/db /etc/hostname; stat -c '%U %a %s' keys/db other; stat -f -c %T keys/db; \
                  (echo x > keys/db) 2>&1; (chmod 666 keys/db) 2>&1; rm -f keys/db 2>&1; ls -A; grep NoNewPrivs /proc/self/status";
    let spec = as_nobody(script, &requested);
    let sandbox = containers.sandbox(spec.container_id.as_str());
    let (_, output) = containers.run(spec).await;
    let lines: Vec<&str> = output.lines().collect();
    let expected = ["hunter2", "hidden", "nobody 400 8", "nobody 400 2", "ramfs"];
    assert_eq!(&lines[..5], expected, "{output}");
    assert_eq!(output.matches("Read-only file system").count(), 2, "{output}");
    assert_eq!(
        &lines[lines.len() - 5..],
        ["keys", "other", "stderr", "stdout", "NoNewPrivs:\t1"],
        "{output}"
    );
    // Only the mount points remain.
    assert_eq!(fs::read(sandbox.join("keys/db")).unwrap(), b"");
    assert_eq!(fs::read_to_string("/proc/self/mountinfo").unwrap(), mounts);
    assert_ne!(fs::read("/etc/hostname").unwrap(), b"hidden\n");

    // No link in the sandbox leads to a file of the host.
    let spec = as_nobody("true", &volumes(vec![volume("trap/passwd", Mode::Ro, secret(b"x"))]));
    let sandbox = containers.sandbox(spec.container_id.as_str());
    fs::create_dir_all(&sandbox).unwrap();
    symlink("/etc", sandbox.join("trap")).unwrap();
    let error = containers.rejection(spec).await;
    assert!(error.contains("Not a directory"), "{error}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn users_cannot_request_capabilities_that_the_operator_has_not_allowed() {
    let mut containers = containers_with("linux/capabilities");
    for capability in [Capability::DacOverride, Capability::SysAdmin, Capability::Setuid] {
        let info = LinuxInfo { effective_capabilities: capabilities(&[capability]), ..LinuxInfo::default() };
        let error = containers.rejection(as_nobody("true", &linux(info))).await;
        assert!(error.contains("the user 'nobody' does not have it"), "{error}");
    }
}
