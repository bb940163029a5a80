//! Sources of images, their defaults, and the store.

use containerizer::image::Digest;

use super::registry::RegistryFault;
use super::*;

/// Returns a Docker configuration with the user `a` and the password `b`.
fn login(registry: impl ToString) -> String {
    json!({"auths": {registry.to_string(): {"auth": "YTpi"}}}).to_string()
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn tasks_get_the_defaults_of_their_image_unless_they_have_their_own() {
    let test = ImageCluster::start("", &[]);
    let script = "echo $0 $A $(id -u):$(id -g) $PWD $HOME; touch $MESOS_SANDBOX/file";
    let defaults = json!({"Entrypoint": ["sh", "-ec", script], "Cmd": ["default"], "Env": ["A=image"], "User": "app", "WorkingDir": "/srv/new"});
    test.registry.push("app", &defaults, &[TarLayer::busybox()]);
    let plain = || in_image("app", "").with("command", json!({"shell": false}));
    assert_eq!(test.run("plain", plain()), "default image 1000:1001 /srv/new /home/app");
    let own = plain()
        .with("command.arguments", ["own"])
        .with("command.user", "root")
        .with("container.mesos.working_dir", "/tmp");
    assert_eq!(
        test.run("own", own.with("command.environment.variables", json!([{"name": "A", "value": "task"}]))),
        "own task 0:0 /tmp /root"
    );
    let docker = json!({"type": "DOCKER", "docker": {"image": "app", "parameters": [{"key": "env", "value": "A=docker"}]}});
    assert_eq!(
        test.run("docker", plain().with("container", docker.clone())),
        "default docker 1000:1001 /srv/new /home/app"
    );
    test.fails(
        "privileged",
        plain().with("container", docker.with("docker.privileged", true)),
        "--containerizers",
    );
    test.fails("user", plain().with("command.user", "unknown"), "the image has no user 'unknown'");
    test.fails("empty", in_image("busybox", "").with("command", json!({"shell": false})), "no entrypoint");
    test.fails(
        "custom",
        json!({"executor": plain().with("executor_id.value", "custom")}),
        "exited with status 0",
    );
    assert!(test.output("custom", "stdout").starts_with("default image 1000"));
    assert_eq!(
        test.meseta(
            "run",
            "--image=busybox --user=app --read_only --volume=tmpfs:/a -- sh -c 'touch /a/b && id -u'"
        ),
        "1000"
    );
    assert!(test.meseta("run", "--image=app --host_port=31000:80").starts_with("default image"));
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn many_tasks_share_one_pull_that_reports_progress_and_resumes() {
    let mut test = ImageCluster::start("", &[]);
    let layer = Digest::of(TarLayer::busybox()).to_string();
    test.registry.contents().stalls = true;
    let ids = Vec::from_iter((0..20).map(|index| format!("t{index}")));
    ids.iter().for_each(|id| test.launch(id, in_image("busybox", "true")));
    for id in &ids {
        let first = test
            .framework
            .wait_for(id, "progress", |history| !history.statuses.is_empty())
            .statuses
            .remove(0);
        assert!(
            first.state == TaskState::Staging
                && first.message.unwrap().starts_with("Pulling image 'busybox': ")
        );
    }
    let downloads = test.cluster.work_dir().join("images/downloads");
    poll("a part is stored", || {
        fs::read_dir(&downloads).ok()?.flatten().find(|file| file.metadata().unwrap().len() > 0)
    });
    test.kill(&ids[0]);
    assert_eq!(test.registry.requests(&layer), 1);
    test.crash_agent();
    poll("the download is resumed", || (test.registry.requests("range: bytes=") == 1).then_some(()));
    test.registry.contents().stalls = false;
    ids[1..].iter().for_each(|id| drop(test.finished(id)));
    test.registry.push("more", &json!({}), &[TarLayer::busybox(), TarLayer::new().file("a", "").finish()]);
    test.run("more", in_image("more", "cat /a"));
    assert_eq!(test.registry.requests(&layer), 1 + test.registry.requests("range: bytes="));
    assert_eq!((test.entries("images/layers").len(), test.entries("images/downloads").len()), (2, 0));
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn every_digest_is_checked_and_tags_are_pulled_again_on_request() {
    let test = ImageCluster::start("", &[]);
    let layer = |text| TarLayer::new().file("version", text).finish();
    let push = |name, text| test.registry.push(name, &json!({}), &[TarLayer::busybox(), layer(text)]);
    let first = push("app", "1");
    assert_eq!(test.run("first", in_image("app", "cat /version")), "1");
    push("app", "2");
    assert_eq!(test.run("cached", in_image("app", "cat /version")), "1");
    assert_eq!(
        test.run("forced", in_image("app", "cat /version").with("container.mesos.image.cached", false)),
        "2"
    );
    assert_eq!(test.run("digest", in_image(&format!("app@{first}"), "cat /version")), "1");
    // The store has the first two builds, and would not ask the registry for them.
    let unknown = push("app", "unknown");
    test.registry.contents().blobs.get_mut(&unknown.to_string()).unwrap().push(b' ');
    test.fails("manifest", in_image(&format!("app@{unknown}"), "true"), "has the digest");
    push("forged", "3");
    test.registry.contents().blobs.insert(Digest::of(layer("3")).to_string(), layer("4"));
    test.fails("layer", in_image("forged", "true"), "has the digest");
    test.fails("missing", in_image("missing", "true"), "manifest unknown");
    write("/run/forged/manifest.json", json!([{"Config": "config", "Layers": ["layer"]}]));
    write("/run/forged/config", json!({"rootfs": {"diff_ids": [Digest::of("other")]}}));
    shell("cd /run/forged; tar cf layer config; mkdir ../archives; tar cf ../archives/content.tar *");
    test.fails("content", in_image("content", "true"), "has the digest");
    // The agent is root, which the master would take for its administrator.
    test.fails("local", in_image(&format!("http://{}/flags", test.cluster.address), "true"), "(40");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn private_images_need_a_login_even_if_they_are_stored() {
    let mut test = ImageCluster::without_agent("");
    let proxy = format!("http://{}", test.registry.address);
    test.cluster
        .start_agent(&["--insecure_registries=registry.test"], &[("ALL_PROXY", &proxy), ("NO_PROXY", "")]);
    test.registry.push("private", &json!({}), &[TarLayer::busybox()]);
    let data = shell(&format!("echo '{}' | base64 -w0", login("registry.test")));
    let task = || in_image("registry.test/private", "true");
    test.run(
        "login",
        task().with("container.mesos.image.docker.config", json!({"type": "VALUE", "value": {"data": data}})),
    );
    test.fails("anonymous", task(), "check the name of the image and the login");
    write("/run/.dockercfg", login("registry.test"));
    let docker = json!({"type": "DOCKER", "docker": {"image": "registry.test/private"}});
    test.run(
        "fetched",
        task().with("container", docker).with("command.uris", json!([{"value": "/run/.dockercfg"}])),
    );
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn passing_errors_of_registries_and_token_servers_fail_no_task() {
    let mut test = ImageCluster::without_agent("");
    // The first source has the image, and the second one does not.
    let sources = format!("--docker_registry=http://{},/run/archives", test.registry.address);
    test.start_agent(&[&sources, &format!("--docker_config={}", login(test.registry.address))]);
    test.registry.push("private", &json!({}), &[TarLayer::busybox()]);
    let layer = Digest::of(TarLayer::busybox()).to_string();
    let fault = |path: &str, status| RegistryFault { path: path.to_owned(), status };
    test.registry.contents().faults = vec![
        fault("/manifests/latest", Some(429)),
        fault("/token", Some(503)),
        fault("/manifests/sha256", None),
        fault("/blobs/", Some(502)),
        fault(&layer, None),
        fault(&layer, Some(500)),
        fault(&layer, None),
    ];
    test.run("patient", in_image("private", "true"));
    assert_eq!(test.registry.contents().faults.len(), 0);
    assert_eq!(test.registry.requests("range: bytes="), 3);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn credential_helper_of_the_agent_logs_in() {
    let mut test = ImageCluster::without_agent("");
    shell(
        r#"mkdir /run/bin; cd /run/bin; cat >docker-credential-test <<'END'
#!/bin/sh
test "$(cat)" = registry.test && test -z "$MESETA_PRIVATE" && echo "{\"Username\": \"a\", \"Secret\": \"$PASSWORD\"}"
END
        chmod +x docker-credential-test"#,
    );
    let proxy = format!("http://{}", test.registry.address);
    let config = json!({"credHelpers": {"registry.test": "test", "other.test": "test"}});
    let flags = ["--insecure_registries=registry.test,other.test", &format!("--docker_config={config}")];
    let variables = [
        ("ALL_PROXY", proxy.as_str()),
        ("NO_PROXY", ""),
        ("PATH", "/run/bin:/usr/bin:/bin"),
        ("PASSWORD", "b"),
        ("MESETA_PRIVATE", "hidden"),
    ];
    test.cluster.start_agent(&flags, &variables);
    test.registry.push("private", &json!({}), &[TarLayer::busybox()]);
    test.run("known", in_image("registry.test/private", "true"));
    test.fails("other", in_image("other.test/private", "true"), "/run/bin/docker-credential-test failed");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn images_of_other_tools_run_from_registries_and_archives() {
    let mut test = ImageCluster::without_agent("umoci skopeo buildah docker-registry openssl perl");
    fs::write("/run/base.tar", TarLayer::busybox()).unwrap();
    let tls = json!({"certificate": "/run/cert", "key": "/run/key"});
    write(
        "/run/registry.yml",
        json!({"version": "0.1", "storage": {"inmemory": {}}, "http": {"addr": "127.0.0.1:5000", "tls": tls}, "auth": {"htpasswd": {"realm": "r", "path": "/run/users"}}}),
    );
    shell(
        r#"cd /run; mkdir archives; perl -e 'print "a:", crypt("b", q($2y$04$abcdefghijklmnopqrstuu))' >users
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=r \
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
        umoci init --layout oci; umoci new --image oci:1; umoci raw add-layer --image oci:1 base.tar
        umoci unpack --image oci:1 bundle; rm bundle/rootfs/bin/vi; echo umoci >bundle/rootfs/a; umoci repack --image oci:1 bundle"#,
    );
    let _registry = Service::start("docker-registry serve /run/registry.yml", "ss -ltn | grep :5000");
    shell(
        "cd /run; push='skopeo copy --dest-tls-verify=false --dest-creds=a:b'; build='buildah --root /run/b --storage-driver vfs'
        $push --dest-compress-format=zstd:chunked oci:oci:1 docker://127.0.0.1:5000/zstd
        $push --format=v2s2 oci:oci:1 docker://127.0.0.1:5000/schema2
        skopeo copy oci:oci:1 docker-archive:saved.tar:saved:1; gzip -1 <saved.tar >archives/saved:1.tar
        name=$($build from oci:oci:1); $build copy $name users /b; $build commit $name oci-archive:archives/built.tar",
    );
    test.registry.contents().blobs.insert("saved.tar".into(), fs::read("/run/saved.tar").unwrap());
    let flags = [
        "--docker_registry=/run/archives,https://127.0.0.1:5000",
        &format!("--docker_config={}", login("127.0.0.1:5000")),
    ];
    test.cluster.start_agent(&flags, &[("SSL_CERT_FILE", "/run/cert")]);
    let url = format!("http://{}/saved.tar", test.registry.address);
    for (index, image) in ["127.0.0.1:5000/zstd", "schema2", "saved:1", "built", &url].iter().enumerate() {
        assert_eq!(
            test.run(&format!("t{index}"), in_image(image, "test ! -e /bin/vi; cat /a")),
            "umoci",
            "{image}"
        );
        test.wait_until_clean();
        test.meseta("host image prune", "");
        assert_eq!(test.entries("images/layers"), [""; 0]);
    }
    assert!(!test.cluster.agent().log().concat().contains("YTpi"));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn garbage_collection_spares_running_and_excluded_images() {
    let mut test = ImageCluster::start("", &[]);
    for name in ["running", "excluded", "unused"] {
        test.registry.push(
            name,
            &json!({}),
            &[TarLayer::busybox(), TarLayer::new().file("name", name).finish()],
        );
        test.run(name, in_image(name, "true"));
    }
    test.launch("long", in_image("running", "until [ -e go ]; do sleep 0.1; done; cat /name"));
    test.running("long", false);
    poll("the images are recorded", || {
        (test.entries("images/records").iter().filter(|name| !name.contains('.')).count() == 3).then_some(())
    });
    test.cluster.kill_agent();
    write(&format!("{}/images/records/damaged", test.cluster.work_dir().display()), "");
    write(&format!("{}/changes/orphan/file", test.cluster.work_dir().display()), "");
    let excluded = json!([{"type": "DOCKER", "docker": {"name": "excluded"}}]);
    let config = json!({"image_disk_headroom": 1, "image_disk_watch_interval": {"nanoseconds": 100_000_000}, "excluded_images": excluded});
    test.start_agent(&[&format!("--image_gc_config={config}")]);
    poll("the unused image is removed", || (test.entries("images/layers").len() == 3).then_some(()));
    let listed = test.meseta("host image prune", "");
    assert!(
        listed.contains("running:latest") && listed.contains("excluded:latest") && !listed.contains("unused"),
        "{listed}"
    );
    fs::write(test.sandbox("long").join("go"), "").unwrap();
    assert_eq!(test.finished("long"), "running");
    poll("the image is removed after its task", || (test.entries("images/layers").len() == 2).then_some(()));
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn docker_tasks_get_ulimits_and_new_host_paths_without_a_daemon() {
    let test = ImageCluster::start("", &[]);
    let parameters =
        json!([{"key": "ulimit", "value": "nofile=99"}, {"key": "log-driver", "value": "local"}]);
    let container = json!({
        "type": "DOCKER",
        "docker": {"image": "busybox", "parameters": parameters},
        "volumes": [{"mode": "RW", "container_path": "/data", "host_path": "/run/new/data"}],
    });
    let task = in_image("busybox", "test -d /data; ulimit -n").with("container", container);
    test.fails("ordinary", task.clone().with("command.user", "nobody"), "");
    assert!(!std::path::Path::new("/run/new").exists());
    assert_eq!(test.run("root", task), "99");
}
