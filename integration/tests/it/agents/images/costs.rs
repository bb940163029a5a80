//! A team pays for the disk, the pulls and the downloads that it uses, and other teams do not.

use std::io::Write;
use std::net::TcpListener;

use containerizer::image::Digest;
use protocol::Reason;

use super::networks::in_network;
use super::registry::read_request;
use super::volumes::add_volume;
use super::*;

/// A disk of 200 MB for the agent. Dropping it lets the directory of the cluster be removed.
struct SmallDisk(PathBuf);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        shell(&format!("umount --lazy {}", self.0.display()));
    }
}

fn on_host(script: &str) -> Value {
    json!({"command": {"value": script}})
}

/// Lets the team `b` fill the disk with a task, and checks that the team `a` keeps its running task and its result.
fn assert_only_the_filler_pays(fill: impl FnOnce(&ImageCluster, Resources)) {
    let mut test = ImageCluster::without_agent("");
    let disk = SmallDisk(test.cluster.work_dir());
    shell(&format!("mkdir {0}; mount -t tmpfs -o size=200m,mode=755 disk {0}", disk.0.display()));
    test.start_agent(&["--resources=cpus:4;mem:4096;disk(db):100", "--gc_disk_headroom=0.1"]);
    let with_volume = add_volume(&mut test, |volume| volume.with("disk.volume.container_path", "data"));
    test.run("done", of_team("a", on_host("echo result")));
    test.launch(
        "train",
        of_team("a", on_host("head -c 5000000 /dev/zero >model; echo ready; exec sleep 600")),
    );
    poll("the model is written", || (test.output("train", "stdout") == "ready").then_some(()));
    fill(&test, with_volume);
    assert_eq!(test.run("next", of_team("a", on_host("echo next"))), "next");
    assert_eq!(test.output("done", "stdout"), "result");
    test.kill("train");
    test.cluster.kill_agent();
}

fn assert_killed_for_the_disk(test: &ImageCluster, resources: Resources, task: Value) {
    test.launch_using("fill", resources, of_team("b", task));
    assert_eq!(test.ended("fill", TaskState::Failed).reason, Some(Reason::ContainerLimitationDisk));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn team_that_fills_a_volume_is_stopped_before_the_disk_is_full() {
    assert_only_the_filler_pays(|test, with_volume| {
        // The files of this disk count as memory.
        let resources = with_volume + "mem:512".parse::<Resources>().unwrap();
        assert_killed_for_the_disk(test, resources, on_host("head -c 186m /dev/zero >data/zeros; sleep 600"));
        test.fails("again", of_team("b", on_host("true")), "the team 'b' has filled the disk");
    });
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn deleted_files_that_fill_the_disk_count_for_their_team() {
    assert_only_the_filler_pays(|test, _| {
        let script = "exec 3>/hidden; rm /hidden; cat /dev/zero >&3 || sleep 600";
        assert_killed_for_the_disk(test, "cpus:1;mem:512".parse().unwrap(), in_image("busybox", script));
    });
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pull_that_fills_the_disk_removes_no_sandbox_of_another_team() {
    assert_only_the_filler_pays(|test, _| {
        shell("mkdir /run/archives; head -c 300m /dev/zero | gzip -1 >/run/archives/bomb.tar");
        test.fails("fill", of_team("b", in_image("bomb", "true")), "the disk of the agent is full");
    });
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn stalled_pulls_of_one_team_delay_no_pull_of_another_one() {
    let test = ImageCluster::start("", &[]);
    test.registry.contents().stalls = true;
    // All of them have the layer of `busybox`, and the last one waits in the queue.
    for number in 0..9 {
        let name = format!("slow{number}");
        let own = TarLayer::new().file(&name, "").finish();
        test.registry.push(&name, &json!({}), &[TarLayer::busybox(), own]);
        test.launch(&name, of_team("b", in_image(&name, "true")));
    }
    poll("eight pulls are running", || (test.registry.requests("/manifests/latest") == 8).then_some(()));
    test.launch("other", of_team("a", in_image("busybox", "true")));
    let layer = Digest::of(TarLayer::busybox()).to_string();
    poll("the other team downloads the layer", || {
        (test.registry.requests(&format!("busybox/blobs/{layer}")) == 1).then_some(())
    });
    test.registry.contents().stalls = false;
    test.finished("other");
    (0..9).for_each(|number| drop(test.finished(&format!("slow{number}"))));
    assert_eq!(test.entries("images/layers").len(), 10);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn digest_of_a_private_layer_does_not_give_its_files_to_another_team() {
    let test = ImageCluster::start("", &[]);
    let layers = [TarLayer::busybox(), TarLayer::new().file("secret", "formula").finish()];
    test.registry.push("private", &json!({}), &layers);
    let login = json!({"auths": {test.registry.address.to_string(): {"username": "a", "password": "b"}}});
    let config = json!({"type": "VALUE", "value": {"data": shell(&format!("echo '{login}' | base64 -w0"))}});
    let task = in_image("private", "cat /secret").with("container.mesos.image.docker.config", config);
    assert_eq!(test.run("owner", of_team("a", task)), "formula");
    // The thief can name the layer, but does not have it.
    test.registry.push("stolen", &json!({}), &layers);
    test.registry.contents().blobs.remove(&Digest::of(&layers[1]).to_string());
    test.fails("thief", of_team("b", in_image("stolen", "cat /secret")), "404");
}

/// Serves a response for each request, and returns the port.
fn serve(address: &str, response: String) -> u16 {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().filter(|stream| read_request(stream).is_ok()) {
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    port
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pull_of_a_team_does_not_reach_the_loopback_interface() {
    let test = ImageCluster::start("", &[]);
    let local = FakeRegistry::start();
    local.push("busybox", &json!({}), &[TarLayer::busybox()]);
    let name = format!("{}/busybox", local.address);
    test.run("administrator", in_image(&name, "true"));
    let requests = local.requests("");
    shell("ip address add 192.0.2.1/32 dev lo");
    let port = serve(
        "192.0.2.1",
        format!("HTTP/1.1 302 -\r\nLocation: http://{}/v2/\r\nContent-Length: 0\r\n\r\n", local.address),
    );
    for (id, image) in [("name", name), ("redirect", format!("http://192.0.2.1:{port}/a.tar"))] {
        test.fails(id, of_team("a", in_image(&image, "true")), "only the agent's host can reach");
    }
    assert_eq!(local.requests(""), requests);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn downloads_of_a_team_reach_only_what_its_container_reaches() {
    let mut test = ImageCluster::without_agent("");
    write("/run/offered/file", "offered");
    write("/run/file", "of the host");
    test.start_agent(&["--frameworks_home=/run/offered"]);
    shell("ip address add 192.0.2.1/32 dev lo");
    let port = serve("0.0.0.0", "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nserved".to_owned());
    let fetching = |task: Value, uri: &str| {
        of_team("a", task).with("command.uris", json!([{"value": uri, "output_file": "file"}]))
    };
    let on_bridge = |uri: &str| fetching(in_network("bridge", "cat file"), uri);
    let local = format!("http://127.0.0.1:{port}/");
    assert_eq!(test.run("remote", on_bridge(&format!("http://192.0.2.1:{port}/"))), "served");
    assert_eq!(test.run("offered", on_bridge("file")), "offered");
    assert_eq!(test.run("host", fetching(on_host("cat file"), &local)), "served");
    test.fails("loopback", on_bridge(&local), "refused");
    test.fails("file", on_bridge("/run/file"), "cannot see the files of the agent's host");
    test.fails("dots", on_bridge("/run/offered/../file"), "cannot see the files of the agent's host");
    test.fails("process", fetching(on_host("true"), "/proc/1/cmdline"), "No such file");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn memory_of_a_download_counts_for_its_task() {
    let mut test = ImageCluster::without_agent("");
    write("/run/greedy", "#!/bin/sh\nhead -c 200m /dev/zero | tail -c 200m | wc -c");
    shell("chmod 755 /run/greedy");
    test.start_agent(&["--fetcher_programs=greedy=/run/greedy"]);
    let task = on_host("true").with("command.uris", json!([{"value": "greedy://host/file"}]));
    test.fails("greedy", of_team("a", task), "while its files were fetched: Memory limit exceeded");
    test.wait_until_clean();
}
