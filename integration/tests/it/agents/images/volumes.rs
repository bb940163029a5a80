//! Volumes in images, and volumes of plugins.

use std::io::Write;
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex};

use super::*;

fn volume(path: &str, field: &str, source: impl Into<Value>) -> Value {
    json!({"mode": "RW", "container_path": path}).with(field, source)
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn volumes_of_all_kinds_appear_in_an_image() {
    let test = ImageCluster::start("", &[]);
    let shared = test.cluster.shared_dir().display().to_string();
    shell(&format!(
        "cd {shared}; chmod 755 ..; echo host >file; echo fetched >uri; mkdir own; chown nobody: own; touch own/secret; chmod 600 own/secret"
    ));
    test.registry.push("model", &json!({}), &[TarLayer::new().file("weights", "image ").finish()]);
    let model =
        volume("model", "image", json!({"type": "DOCKER", "docker": {"name": "model"}})).with("mode", "RO");
    let memory = |path| volume(path, "source", json!({"type": "TMPFS", "tmpfs": {"size_mb": 1}}));
    let volumes = [
        memory("/host/memory"),
        volume("/host", "host_path", shared.as_str()),
        volume("/etc/new/file", "host_path", format!("{shared}/file")).with("mode", "RO"),
        volume("/scratch", "host_path", "scratch"),
        volume(
            "/run/secret",
            "source",
            json!({"type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "c2VjcmV0"}}}),
        ),
        model.clone(),
    ];
    let script = "touch /host/new /scratch/a /host/memory/a uri; test -e scratch/a; not touch /etc/new/file; not touch model/a
        not cp /bin/busybox /host/memory; cat /etc/new/file uri model/weights /run/secret";
    let task = in_image("busybox", script).with("command.uris", json!([{"value": format!("{shared}/uri")}]));
    assert_eq!(test.run("all", task.with("container.volumes", volumes)), "host fetched image secret");
    let ordinary = |path: String| {
        let task =
            in_image("busybox", "touch /data/new; not cat /data/secret").with("command.user", "nobody");
        task.with("container.volumes", [volume("/data", "host_path", path)])
    };
    test.run("ordinary", ordinary(format!("{shared}/own")));
    test.fails("denied", ordinary(shared.clone()), "cannot write to it");
    assert_eq!(shell(&format!("cd {shared}; stat -c %U new own/new")), "root\nnobody");
    let on_host = in_image("", "touch memory/a; cat model/weights").with("container.mesos", json!({}));
    assert_eq!(test.run("host", on_host.with("container.volumes", [model, memory("memory")])), "image");
    test.wait_until_clean();
}

/// Like NFS, ramfs cannot map the owners of files.
#[test]
#[ignore = "system test: needs root and tools for images"]
fn image_uses_a_private_home_that_cannot_map_owners_as_its_account() {
    let test = ImageCluster::start("", &[]);
    shell(
        "mkdir /run/homes; mount -t ramfs homes /run/homes; cd /run/homes; mkdir -p own/project; chown -R nobody: own
        chmod 755 .; chmod 700 own own/project",
    );
    let script =
        "touch new; not touch /new; grep -c 'NoNewPrivs:.1' /proc/self/status; id -un; id -gn; id -u app";
    let task = in_image("busybox", script)
        .with("command.user", "nobody")
        .with("container.mesos.working_dir", "/project")
        .with("container.volumes", [volume("/project", "host_path", "/run/homes/own/project")]);
    assert_eq!(test.run("home", task), "1 nobody nobody 1000");
    assert_eq!(shell("stat -c %U /run/homes/own/project/new"), "nobody");
    test.wait_until_clean();
}

/// Returns a cluster with a persistent volume at `/data`, and the resources of a task that uses it.
pub(super) fn cluster_with_volume() -> (ImageCluster, Resources) {
    cluster_with_changed_volume(|volume| volume)
}

fn cluster_with_changed_volume(change: fn(Value) -> Value) -> (ImageCluster, Resources) {
    let mut test = ImageCluster::start("", &["--resources=cpus:4;mem:1024;disk(db):100"]);
    let resources = add_volume(&mut test, change);
    (test, resources)
}

/// Creates a volume of 10 MB for the role `db`, and replaces the framework by one in that role.
pub(super) fn add_volume(test: &mut ImageCluster, change: fn(Value) -> Value) -> Resources {
    let disk = json!({"persistence": {"id": "v"}, "volume": {"mode": "RW", "container_path": "/data"}});
    let scalar = |name: &str, value: u32| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let volume = change(scalar("disk", 10).with("role", "db").with("disk", disk));
    let agent_id = test.framework.history("probe0").statuses[0].agent_id.clone();
    let call = json!({"type": "CREATE_VOLUMES", "create_volumes": {"agent_id": {"value": agent_id}, "volumes": [volume]}});
    shell(&format!(
        "busybox wget -O- --header 'Content-Type: application/json' --post-data '{call}' {}/api/v1",
        test.cluster.address
    ));
    let resources = json!([scalar("cpus", 1), scalar("mem", 32), volume]);
    let resources = Resources::from_json(&resources.to_string()).unwrap();
    test.framework = TestFramework::start_in_role(&test.cluster, "db", true, "db".into());
    resources
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn users_of_a_shared_volume_can_change_the_files_of_each_other() {
    let (test, resources) = cluster_with_changed_volume(|volume| {
        volume.with("shared", json!({})).with("disk.volume.container_path", "data")
    });
    shell(&format!("chmod 755 {}/..", test.cluster.work_dir().display()));
    let run = |id: &str, task: Value| {
        test.launch_using(id, resources.clone(), task);
        test.finished(id)
    };
    let image = |user: &str, script: &str| in_image("busybox", script).with("command.user", user);
    let host = |user: &str, script: &str| image(user, script).with("container.mesos", json!({}));
    run("first", host("daemon", "umask 077; cd data; mkdir d; echo 1 >d/a; touch key; chmod 600 key"));
    run("second", host("bin", "cd data; echo 2 >>d/a; echo 2 >d/b; not cat key"));
    run("third", image("nobody", "cd data; echo 3 >>d/a; mkdir e; mv d/b e; echo 3 >e/c; not cat key"));
    run("fourth", image("root", "cd data; echo 4 >>d/a; echo 4 >e/d"));
    assert_eq!(
        run("again", host("daemon", "cd data; echo 5 | tee -a e/*; rm -r e; cat key d/a")),
        "5 1 2 3 4"
    );
    let stranger = format!(
        "cd {}/volumes/roles/db/v; setpriv --reuid=4242 --regid=4242 --clear-groups cat d/a",
        test.cluster.work_dir().display()
    );
    assert!(try_shell(&stranger).unwrap_err().contains("Permission denied"));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn volume_stays_usable_for_a_teammate_and_with_the_ids_of_a_team() {
    let (test, resources) = cluster_with_volume();
    let run = |id, team, account: &str, script| {
        let task = of_team(team, in_image("busybox", script)).with("command.user", account);
        let variable = json!({"name": "MESETA_IMAGE_USER", "value": "root"});
        test.launch_using(id, resources.clone(), task.with("command.environment.variables", [variable]));
        test.finished(id)
    };
    run(
        "older",
        "default",
        "daemon",
        "umask 077; cd /data; mkdir db; touch db/a db/b; chown 999:999 db db/b",
    );
    let list = "chown 999 /data; stat -c %u:%g /data/db/*";
    assert_eq!(run("first", "a", "daemon", list), "0:0 999:999");
    assert_eq!(run("teammate", "a", "nobody", list), "0:0 999:999");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn persistent_volumes_keep_the_owners_that_an_image_has_set() {
    let (test, resources) = cluster_with_volume();
    let run_as = |user: &str, script: &str| {
        let id = format!("task{}", test.framework.histories().len());
        test.launch_using(&id, resources.clone(), in_image("busybox", script).with("command.user", user));
        test.finished(&id)
    };
    let run = |script| run_as("root", script);
    run("touch /data/a /data/b && chown 999 /data/b");
    assert_eq!(run("stat -c %u /data/*"), "0 999");
    run("chown 999 /data");
    assert_eq!(run_as("nobody", "stat -c %u /data"), "999");
    assert_eq!(shell(&format!("stat -c %a {}/volumes/roles/db", test.cluster.work_dir().display())), "700");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn relative_source_names_the_volume_at_that_path() {
    let test = ImageCluster::start("", &[]);
    shell(
        "mkdir -p /run/outer /run/victim; chown nobody /run/outer /run/victim; ln -s /run/victim /run/outer/link",
    );
    let task = |source: &str, outer: Value| {
        let task = in_image("busybox", "touch /var/lib/db/row").with("command.user", "nobody");
        task.with("container.volumes", [volume("/var/lib/db", "host_path", source), outer])
    };
    let outer = || volume("data", "host_path", "/run/outer");
    test.run("whole", task("data", outer()));
    test.run("part", task("data/new", outer()));
    test.fails("link", task("data/link", outer()), "cannot open the mount source");
    test.fails("read-only", task("data/new", outer().with("mode", "RO")), "exited with status 1");
    let memory = volume("data", "source", json!({"type": "TMPFS", "tmpfs": {"size_mb": 1}}));
    test.fails("memory", task("data", memory), "cannot be the source of another volume");
    assert_eq!(shell("cd /run; find outer victim -name row | sort"), "outer/new/row\nouter/row");
}

/// Names of the calls that a plugin has received.
type PluginCalls = Arc<Mutex<Vec<String>>>;

/// Runs two tasks with one volume through a crash of the agent. Returns the calls of the plugin.
fn share_volume(mut test: ImageCluster, source: &Value, calls: &PluginCalls) -> String {
    let task = |script| {
        in_image("busybox", script).with("container.volumes", [volume("/data", "source", source.clone())])
    };
    test.launch("writer", task("echo shared >/data/file; sleep 600"));
    test.running("writer", false);
    test.crash_agent();
    assert_eq!(
        test.run("reader", task("until [ -s /data/file ]; do sleep 0.1; done; cat /data/file")),
        "shared"
    );
    poll("the reader is released", || (test.entries("provisioner").len() == 1).then_some(()));
    test.kill("writer");
    test.wait_until_clean();
    assert!(test.cluster.shared_dir().join("file").exists() && test.entries("csi").is_empty());
    calls.lock().unwrap().join(" ")
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn docker_volume_plugins_mount_and_unmount_for_each_container() {
    let test = ImageCluster::start("", &[]);
    fs::create_dir_all("/run/docker/plugins").unwrap();
    let listener = UnixListener::bind("/run/docker/plugins/fake.sock").unwrap();
    let calls = PluginCalls::default();
    let seen = calls.clone();
    let data = test.cluster.shared_dir();
    std::thread::spawn(move || {
        let mut exists = false;
        for mut stream in listener.incoming().flatten() {
            let (head, body) = registry::read_request(&stream).unwrap();
            let name = head.split(['.', ' ']).nth(2).unwrap();
            exists |= name == "create" && body.contains(r#""size":"1""#);
            seen.lock().unwrap().push(name.into());
            let reply = if exists || name == "activate" {
                json!({"Mountpoint": data})
            } else {
                json!({"Err": "no such volume"})
            };
            write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{reply}").unwrap();
        }
    });
    let options = json!({"parameter": [{"key": "size", "value": "1"}]});
    let source = json!({"type": "DOCKER_VOLUME", "docker_volume": {"driver": "fake", "name": "v", "driver_options": options}});
    assert_eq!(
        share_volume(test, &source, &calls),
        "activate get create mount activate get mount unmount unmount"
    );
}

/// Returns a field of a protobuf message that starts with short strings.
fn string_field(mut message: &[u8], number: u8) -> &str {
    loop {
        let (value, rest) = message[2..].split_at(message[1].into());
        if message[0] >> 3 == number {
            return str::from_utf8(value).unwrap();
        }
        message = rest;
    }
}

async fn serve_csi(listener: UnixListener, data: PathBuf, calls: PluginCalls) {
    for stream in listener.incoming().flatten() {
        stream.set_nonblocking(true).unwrap();
        let mut connection =
            h2::server::handshake(tokio::net::UnixStream::from_std(stream).unwrap()).await.unwrap();
        let (mut request, mut respond) = connection.accept().await.unwrap().unwrap();
        let closed = tokio::spawn(async move { connection.accept().await.map(drop) });
        let body = request.body_mut().data().await.unwrap().unwrap();
        let field = |number| string_field(&body[5..], number);
        let name = request.uri().path().trim_start_matches("/csi.v1.Node/Node").trim_end_matches("Volume");
        shell(&match name {
            "Stage" => format!("mountpoint {0} || mount --bind {1} {0}", field(3), data.display()),
            "Publish" => format!("mkdir {0}; mount --bind {1} {0}", field(4), field(3)),
            "Unpublish" | "Unstage" => format!("umount {}", field(2)),
            _ => String::new(),
        });
        calls.lock().unwrap().push(name.into());
        let mut reply = respond.send_response(http::Response::new(()), false).unwrap();
        // The capability STAGE_UNSTAGE_VOLUME, which is an unknown field in all other replies.
        reply.send_data(b"\0\0\0\0\x06\x0a\x04\x0a\x02\x08\x01"[..].into(), false).unwrap();
        reply
            .send_trailers(http::HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]))
            .unwrap();
        closed.await.unwrap();
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn csi_volumes_are_unstaged_after_their_last_container() {
    let test = ImageCluster::start("", &["--csi_plugin_config_dir=/run/csi"]);
    write(
        "/run/csi/fake",
        json!({"type": "fake", "endpoints": [{"csi_service": "NODE_SERVICE", "endpoint": "unix:///run/csi.sock"}]}),
    );
    let calls = PluginCalls::default();
    let plugin =
        serve_csi(UnixListener::bind("/run/csi.sock").unwrap(), test.cluster.shared_dir(), calls.clone());
    std::thread::spawn(|| {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(plugin)
    });
    let details = json!({"volume_id": "v", "volume_capability": {"mount": {}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}}});
    let source =
        json!({"type": "CSI_VOLUME", "csi_volume": {"plugin_name": "fake", "static_provisioning": details}});
    assert_eq!(
        share_volume(test, &source, &calls),
        "GetCapabilities Stage Publish ".repeat(2) + "Unpublish Unpublish Unstage"
    );
}
