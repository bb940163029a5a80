//! Persistent volumes in real containers.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use agent::core::ContainerSpec;
use containerizer::host::volumes;
use protocol::CommandInfo;

use crate::containers::{TestContainerizer, spec, unique};
use crate::isolation::containers_with;

/// Returns a container with a volume.
fn with_volume(script: &str, resources: &str, user: Option<&str>) -> ContainerSpec {
    let user = user.map(str::to_owned);
    let resources = resources.parse().unwrap();
    ContainerSpec { resources, user, ..spec(&unique("volume"), CommandInfo::shell(script)) }
}

/// Creates the directory of a volume, as the agent does when an operation creates the volume.
fn create(containers: &TestContainerizer, id: &str) -> PathBuf {
    let work_dir = containers.directory.path().join("work");
    let path = work_dir.join("volumes/roles/a b").join(id);
    fs::create_dir_all(&path).unwrap();
    volumes::mark_existing(&work_dir, &format!("disk(a/b)[{id}:data]:1").parse().unwrap());
    path
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn volumes_outlive_their_containers() {
    let mut containers = containers_with("filesystem/linux,disk/du");
    let path = create(&containers, "data");
    let (status, output) =
        containers.run(with_volume("echo first > in/side/file", "disk(a/b)[data:in/side]:1", None)).await;
    assert_eq!(status, 0, "{output}");
    assert_eq!(fs::read_to_string(path.join("file")).unwrap(), "first\n");
    // Another user gets the volume, and its own path in it.
    let script = "cat data/file && echo second > data/other && stat -c '%U %a' data";
    let (status, output) =
        containers.run(with_volume(script, "disk(a/b)[data:data]:1", Some("nobody"))).await;
    assert_eq!((status, output.as_str()), (0, "first\nnobody 755\n"));
    assert_eq!(fs::metadata(&path).unwrap().uid(), 65534);
    let read_only = r#"[{"name": "disk", "type": "SCALAR", "scalar": {"value": 1},
        "reservations": [{"type": "STATIC", "role": "a/b"}],
        "disk": {"persistence": {"id": "data"}, "volume": {"container_path": "data", "mode": "RO"}}}]"#;
    let container = ContainerSpec {
        resources: protocol::Resources::parse(read_only).unwrap(),
        ..with_volume("cat data/other; echo x > data/new", "", None)
    };
    let (_, output) = containers.run(container).await;
    assert!(output.starts_with("second\n") && output.contains("Read-only file system"), "{output}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn missing_volumes_are_not_replaced_by_empty_ones() {
    for isolation in ["filesystem/linux", "filesystem/posix", "posix/cpu"] {
        let mut containers = containers_with(isolation);
        let error = containers.rejection(with_volume("true", "disk(a/b)[lost:data]:1", None)).await;
        assert!(error.contains("persistent volume 'lost'") && error.contains("does not exist"), "{error}");
        assert!(!containers.directory.path().join("work/volumes").exists());
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn agents_that_cannot_mount_link_volumes_into_the_sandbox() {
    let mut containers = containers_with("filesystem/posix");
    let path = create(&containers, "data");
    for number in ["1", "2"] {
        let script = format!("echo {number} >> data/file");
        let (status, output) = containers.run(with_volume(&script, "disk(a/b)[data:data]:1", None)).await;
        assert_eq!(status, 0, "{output}");
    }
    assert_eq!(fs::read_to_string(path.join("file")).unwrap(), "1\n2\n");
    // The umask of a daemon closes its directories.
    for parent in path.ancestors().skip(1).take(3) {
        fs::set_permissions(parent, fs::Permissions::from_mode(0o700)).unwrap();
    }
    fs::set_permissions(containers.directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let (status, output) =
        containers.run(with_volume("touch data/new", "disk(a/b)[data:data]:1", Some("nobody"))).await;
    assert_eq!(status, 0, "{output}");
    for path in ["a/b", "/data", ".."] {
        let error =
            containers.rejection(with_volume("true", &format!("disk(a/b)[data:{path}]:1"), None)).await;
        assert!(error.contains("must be a single name"), "{error}");
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn shared_volume_belongs_to_its_first_user() {
    let mut containers = containers_with("filesystem/linux");
    let path = create(&containers, "data");
    for user in ["nobody", "daemon"] {
        let container = with_volume("true", "disk(a/b)[data:data]<SHARED>:1", Some(user));
        assert_eq!(containers.run(container).await.0, 0);
        assert_eq!(fs::metadata(&path).unwrap().uid(), 65534);
    }
}
