//! Pulls and downloads on a small disk.

use super::*;

/// Starts an agent whose images and fetcher cache are on a file system with these options.
fn with_small_disk(options: &str) -> ImageCluster {
    let mut test = ImageCluster::without_agent("");
    shell(&format!("mkdir /run/disk; mount -t tmpfs -o {options} disk /run/disk"));
    test.start_agent(&["--docker_store_dir=/run/disk/images", "--fetcher_cache_dir=/run/disk/fetch"]);
    test
}

fn push_large(test: &ImageCluster, name: &str, megabytes: usize) {
    let layer = TarLayer::new().file(name, &" ".repeat(megabytes << 20)).finish();
    test.registry.push(name, &json!({}), &[TarLayer::busybox(), layer]);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pulls_take_the_space_of_unused_images_and_failed_ones_leave_nothing() {
    let test = with_small_disk("size=20m");
    push_large(&test, "running", 1);
    test.launch("running", in_image("running", "until [ -e go ]; do sleep 0.1; done; cat /running"));
    test.running("running", false);
    for name in ["a", "b", "c", "d", "e"] {
        push_large(&test, name, 4);
        test.run(name, in_image(name, "true"));
    }
    push_large(&test, "huge", 21);
    test.fails("huge", in_image("huge", "true"), "the disk of the agent is too small");
    assert!(test.meseta("host image", "").contains("e:latest"), "a hopeless pull removes nothing");
    push_large(&test, "large", 17);
    test.fails("large", in_image("large", "true"), "it lacks free space");
    assert_eq!(shell("find /run/disk/images/downloads /run/disk/images/staging -mindepth 1"), "");
    test.run("again", in_image("a", "true"));
    fs::write(test.sandbox("running").join("go"), "").unwrap();
    test.finished("running");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pulls_take_the_inodes_of_unused_images() {
    let test = with_small_disk("nr_inodes=2500");
    for name in ["a", "b", "c", "d", "e"] {
        let files =
            (0..600).fold(TarLayer::new(), |layer, number| layer.file(&format!("{name}{number}"), ""));
        test.registry.push(name, &json!({}), &[TarLayer::busybox(), files.finish()]);
        test.run(name, in_image(name, &format!("cat /{name}599")));
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pulls_take_the_space_of_the_fetcher_cache() {
    let test = with_small_disk("size=20m");
    test.registry.contents().blobs.insert("data".into(), vec![0; 14 << 20]);
    let uris = json!([{"value": format!("http://{}/data", test.registry.address), "cache": true}]);
    test.run("fetch", json!({"command": {"value": "true", "uris": uris}}));
    assert_ne!(shell("ls /run/disk/fetch"), "");
    push_large(&test, "app", 3);
    test.run("app", in_image("app", "true"));
    assert_eq!(shell("ls /run/disk/fetch"), "");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn downloads_take_the_space_of_the_fetcher_cache_and_of_unused_images() {
    let mut test = ImageCluster::without_agent("");
    let work_dir = test.cluster.work_dir();
    shell(&format!("mkdir -p {0}; mount -t tmpfs -o size=64m,mode=755 disk {0}", work_dir.display()));
    test.start_agent(&[]);
    push_large(&test, "app", 20);
    test.run("app", in_image("app", "true"));
    poll("the container is released", || test.entries("provisioner").is_empty().then_some(()));
    for (name, megabytes, cache) in [("cached", 12, true), ("plain", 44, false)] {
        let url = format!("http://{}/{name}", test.registry.address);
        test.registry.contents().blobs.insert(name.into(), vec![0; megabytes << 20]);
        test.run(
            name,
            json!({"command": {"value": format!("rm {name}"), "uris": [{"value": url, "cache": cache}]}}),
        );
    }
    assert_eq!(test.entries("fetch"), [""; 0]);
    assert_eq!(test.entries("images/layers"), [""; 0]);
    shell(&format!("umount --lazy {}", work_dir.display()));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pulls_take_the_space_of_the_oldest_sandboxes() {
    let mut test = ImageCluster::without_agent("");
    let work_dir = test.cluster.work_dir();
    shell(&format!("mkdir -p {0}; mount -t tmpfs -o size=64m,mode=755 disk {0}", work_dir.display()));
    test.start_agent(&[]);
    for (name, megabytes) in [("older", 45), ("newer", 1)] {
        test.run(name, json!({"command": {"value": format!("head -c {megabytes}M /dev/zero >data")}}));
        poll("the container has ended", || test.cluster.processes().is_empty().then_some(()));
    }
    push_large(&test, "app", 15);
    test.run("app", in_image("app", "true"));
    assert!(!test.sandbox("older").exists() && test.sandbox("newer").join("data").exists());
    shell(&format!("umount --lazy {}", work_dir.display()));
}
