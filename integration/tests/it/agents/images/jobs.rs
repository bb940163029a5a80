//! Jobs with images: their users, and the builds of their versions.

use containerizer::image::Digest;

use super::*;

/// Runs a batch job, and returns its output.
fn run_job(test: &ImageCluster, name: &str, fields: &str) -> String {
    write("/run/job.toml", format!("name = '{name}'\ntype = 'batch'\n{fields}"));
    test.meseta("submit", "--wait /run/job.toml");
    test.meseta("logs", &format!("--stdout {name}"))
}

/// Moves the tag of the image `app` to a build whose file `/build` has a text.
fn push_build(test: &ImageCluster, text: &str) -> Digest {
    test.registry.push(
        "app",
        &json!({}),
        &[TarLayer::busybox(), TarLayer::new().file("build", text).finish()],
    )
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn jobs_and_pods_run_as_the_user_that_they_name() {
    let test = ImageCluster::start("", &[]);
    test.registry.push("app", &json!({"User": "app"}), &[TarLayer::busybox()]);
    for (name, user, expected) in [
        ("default", "", "1000:1001"),
        ("root", "user = 'root'", "0:0"),
        ("host", "user = 'nobody'", "65534:65534"),
        ("numbers", "user = '7:8'", "7:8"),
    ] {
        let output =
            run_job(&test, name, &format!("image = 'app'\ncommand = 'echo $(id -u):$(id -g)'\n{user}"));
        assert_eq!(output, expected, "{name}");
    }
    let pod = "image = 'app'\nuser = 'nobody'\ncommand = 'test $(id -u) = 65534'\n\
        sidecars = [{ name = 's', init = true, image = 'busybox', command = 'test $(id -u) = 65534' }]";
    run_job(&test, "pod", pod);
    let status = test.meseta("status", "pod");
    assert!(status.contains("image: app@sha256:") && status.contains("image: busybox@sha256:"), "{status}");
    assert_eq!(test.meseta("run", "--image=app --user=7:8 -- id -g"), "8");
    write("/run/pod.toml", pod.replace("user = 'nobody'\n", ""));
    test.meseta("run", "--user=nobody --job_file=/run/pod.toml");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn agent_reports_the_digest_of_a_tag_and_retains_that_build_after_the_tag_has_moved() {
    let test = ImageCluster::start("", &[]);
    let first = push_build(&test, "1");
    test.launch("first", in_image("app", "true"));
    let status = test.ended("first", TaskState::Finished);
    let reported = status.valid_images().next().unwrap();
    assert_eq!(reported.pinned_name(), format!("app@{first}"), "the digest is that of the index");

    let pinned = || in_image(&reported.pinned_name(), "cat /build");
    test.registry.contents().blobs.remove(&first.to_string());
    assert_eq!(test.run("pinned", pinned()), "1");
    push_build(&test, "2");
    assert_eq!(
        test.run("moved", in_image("app", "cat /build").with("container.mesos.image.cached", false)),
        "2"
    );
    assert_eq!(test.run("earlier", pinned()), "1");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn new_job_runs_the_build_that_its_tag_names_now() {
    let test = ImageCluster::start("", &[]);
    let run = |name| run_job(&test, name, "image = 'app'\ncommand = 'cat /build'");
    push_build(&test, "1");
    assert_eq!(run("first"), "1");
    let downloads = test.registry.requests("get /v2/library/app/");
    assert_eq!(run("same"), "1");
    assert!(downloads > 0 && test.registry.requests("get /v2/library/app/") == downloads);
    push_build(&test, "2");
    assert_eq!(run("moved"), "2");
    test.registry.contents().blobs.clear();
    assert_eq!(run("outage"), "2");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn sidecar_of_a_service_needs_a_mount_for_the_volume_of_its_image() {
    let test = ImageCluster::start("", &[]);
    test.registry.push("cache", &json!({"Volumes": {"/data": {}}}), &[TarLayer::busybox()]);
    let describe = |mounts: &str| {
        let sidecar = format!("name = 'side'\nimage = 'cache'\ncommand = 'sleep 999'\nvolumes = [{mounts}]");
        let own =
            "name = 'web'\ntype = 'service'\nimage = 'busybox'\ncommand = 'sleep 999'\nnetwork = 'host'";
        write("/run/job.toml", format!("{own}\n[[sidecars]]\n{sidecar}"));
    };
    describe("");
    test.meseta("submit", "/run/job.toml");
    poll("the update has failed", || {
        test.meseta("status", "web || true").contains("sidecar 'side'").then_some(())
    });
    describe("{ path = '/data', scratch = true }");
    test.meseta("submit", "--wait /run/job.toml");
}
