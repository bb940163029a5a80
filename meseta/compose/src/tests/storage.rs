//! Tests of volumes, secrets and configs.

use api::application::SecretOrigin;

use super::*;

#[test]
fn each_kind_of_mount_gets_its_kind_of_volume() {
    for (written, volume) in [
        ("data:/x", "name = 'data'"),
        ("old:/x:ro", "name = '/old', read_only = true"),
        ("/x", "name = 'anonymous.web', subpath = '_2f_x'"),
        ("./new/db:/x", "name = 'dir.new', subpath = 'db', no_copy = true"),
        ("~/new/db/:/x", "name = 'home.dir.new', subpath = 'db', no_copy = true"),
        ("../new:/x", "name = 'parent.dir.new', no_copy = true"),
        ("./conf:/x", "name = 'dir.conf', local = './conf'"),
        ("./conf:/x:ro", "local = './conf', read_only = true"),
        ("./conf/a:/x", "name = 'mounted-file.conf_2f_a', subpath = 'a', local = './conf/a'"),
        ("./conf/a:/x:ro", "local = './conf/a', read_only = true"),
        (".:/x", "name = 'project-files', local = '.'"),
        ("/etc/localtime:/x", "host_path = '/etc/localtime'"),
    ] {
        let text = with_keys(&format!("volumes: ['{written}']"))
            + "volumes: {data: , old: {external: true}}\n=== conf/a";
        if let Some(name) = &jobs(&text)[0].volumes[0].name {
            assert_eq!(crate::is_directory_volume(name), written.starts_with(['.', '~']), "{name}");
        }
        assert_eq!(
            jobs(&text)[0].volumes,
            expected(&format!("volumes = [{{path = '/x', {volume}}}]")).volumes
        );
    }
}

#[test]
fn each_replica_retains_its_anonymous_volume() {
    assert_eq!(job("volumes: [/x], scale: 2").volumes, job("volumes: [/x]").volumes);
    let database =
        |keys: &str| jobs(&format!("services: {{db: {{image: postgres, {keys}}}}}")).remove(0).volumes;
    assert_eq!(database("scale: 2"), database("scale: 1"));
}

#[test]
fn a_reader_sees_the_directory_that_another_service_writes() {
    let jobs =
        jobs("services: {a: {image: a, volumes: ['./up/a:/x']}, b: {image: a, volumes: ['./up:/x:ro']}}");
    assert!(jobs[0].draft().task.has_named_volumes());
    assert_eq!(jobs[0].draft().named_volumes(), jobs[1].draft().named_volumes());
}

#[test]
fn a_database_in_a_host_path_neither_moves_nor_runs_twice() {
    let anywhere = job("volumes: ['/mnt/db:/x']");
    assert!(anywhere.draft().task.has_named_volumes() && anywhere.draft().is_exclusive());
    let placed = job("volumes: ['/mnt/db:/x'], x-meseta: {constraints: [hostname == a]}");
    assert!(!placed.draft().task.has_named_volumes() && placed.draft().is_exclusive());
}

#[test]
fn secrets_and_configs_become_files() {
    let text = with_keys("secrets: [a, {source: b, target: /key, mode: 0400, uid: '7'}], configs: [c]")
        + "secrets: {a: {environment: SET}, b: {external: true, name: tls}}\nconfigs: {c: {content: '{{ $SET }}'}}";
    let application = load(&text).unwrap().application;
    let files = "files = [{path = '/c', content = 'meseta-private:{{ shell }}'}, {path = '/key', secret = 'tls', mode = '400', uid = 7}, \
                 {path = '/run/secrets/a', secret = 'a'}]";
    assert_eq!(application.jobs[0].files, expected(files).files);
    assert_eq!(
        application.secrets.into_values().collect::<Vec<_>>(),
        [SecretOrigin::Value("shell".to_owned())]
    );
}

#[test]
fn a_plan_names_only_the_mount_that_changes() {
    let changes = job("tmpfs: [/a, /c]").changes_since(&job("tmpfs: [/a, /b]"));
    assert_eq!(changes, ["volumes[/b].tmpfs: true -> none", "volumes[/c].tmpfs: none -> true"]);
}

#[test]
fn the_time_zone_is_always_read_only() {
    assert!(job("volumes: ['/etc/timezone:/etc/timezone']").volumes[0].read_only);
}

#[test]
fn a_host_path_avoids_the_link_var_run() {
    assert_eq!(job("volumes: ['/var/run/dbus:/x']").volumes[0].host_path.as_deref(), Some("/run/dbus"));
}

#[test]
fn a_project_that_is_mounted_as_code_retains_its_data_and_follows_deletions() {
    for keys in ["volumes: ['.:/app']", "volumes: ['.:/x'], working_dir: /x", "volumes: ['.:/x'], scale: 2"] {
        let volume = job(keys).volumes.remove(0);
        assert!(volume.name.as_deref() == Some("project-files") && volume.prune && !volume.scratch, "{keys}");
    }
    assert!(job("volumes: ['.:/app:ro']").volumes[0].name.is_none());
    let jobs = jobs("services: {a: {image: a, volumes: ['.:/app']}, b: {image: a, volumes: ['.:/x:ro']}}");
    assert_eq!(jobs[0].draft().named_volumes(), jobs[1].draft().named_volumes());
}

#[test]
fn a_reader_of_the_project_follows_deletions_only_if_its_writer_does() {
    for (path, prunes) in [("/etc/wireguard", false), ("/app", true)] {
        let writer = format!("{{image: a, volumes: ['.:{path}']}}");
        let reader = "{image: a, scale: 2, volumes: ['.:/backup:ro']}";
        for job in jobs(&format!("services: {{reader: {reader}, writer: {writer}}}")) {
            assert_eq!(job.volumes[0].prune, prunes, "{path}");
        }
    }
}

#[test]
fn a_service_with_a_volume_for_each_instance_can_only_read_a_mounted_file() {
    let text = |mode: &str| {
        let keys =
            format!("volumes: ['./conf:/conf{mode}'], x-meseta: {{volumes: [{{path: /data, size: 1GB}}]}}");
        with_keys(&keys) + "  writer: {image: a, volumes: ['./conf:/conf']}\n=== conf\n"
    };
    assert_refused(&text(""), "excludes a named volume: add ':ro'");
    assert!(jobs(&text(":ro"))[0].draft().named_volumes().is_empty());
}

#[test]
fn a_service_on_several_hosts_must_choose_to_discard_its_changes() {
    for keys in ["deploy: {mode: global}", "scale: 2, x-meseta: {constraints: [hostname UNIQUE]}"] {
        assert_refused(
            &with_keys(&format!("{keys}, volumes: ['.:/app']")),
            "would lose what the service writes",
        );
        assert_refused(&with_keys(&format!("{keys}, volumes: [/data]")), "would lose the files in /data");
        assert!(job(&format!("{keys}, volumes: ['.:/app:ro']")).volumes[0].name.is_none());
    }
    let keys = "deploy: {mode: global}, x-meseta: {volumes: [{path: /app, local: ., scratch: true}]}";
    assert!(job(keys).volumes[0].scratch);
}

#[test]
fn a_database_without_a_volume_retains_its_data() {
    let volumes = |keys: &str| jobs(&format!("services:\n  db: {{{keys}}}\n")).remove(0).volumes;
    for keys in ["image: 'postgres:16'", "image: docker.io/library/mysql, command: --skip-name-resolve"] {
        assert_eq!(volumes(keys)[0].name.as_deref(), Some("anonymous.db"), "{keys}");
    }
    for keys in
        ["command: psql", "entrypoint: backup", "deploy: {mode: global}", "tmpfs: /var/lib/postgresql/data"]
    {
        let found = volumes(&format!("image: postgres, {keys}"));
        assert!(found.iter().all(|volume| volume.name.is_none()), "{keys}");
    }
}

#[test]
fn one_key_of_a_volume_or_of_its_mount_schedules_backups() {
    let key = "x-meseta: {backup: {every: 6h, command: sync}}";
    let wanted =
        expected("volumes = [{path = '/x', name = 'data', backup = {every = '6h', command = 'sync'}}]");
    for text in [
        with_keys("volumes: ['data:/x']") + &format!("volumes: {{data: {{{key}}}}}"),
        with_keys(&format!("volumes: [{{source: data, target: /x, {key}}}]")) + "volumes: {data: }",
    ] {
        assert_eq!(jobs(&text)[0].volumes, wanted.volumes);
    }
}

#[test]
fn only_volumes_that_the_file_shares_get_several_writers() {
    let waiting = "volumes: ['data:/x'], depends_on: {b: {condition: service_completed_successfully}}";
    for (first, second, marks) in [
        ("volumes: ['data:/x']", "volumes: ['data:/y']", [true, true]),
        ("volumes: ['data:/x']", "volumes_from: [a]", [true, true]),
        ("volumes: ['data:/x']", "volumes: ['data:/y:ro']", [false, false]),
        ("volumes: ['data:/x'], scale: 2", "volumes: ['./b:/x']", [true, false]),
        ("volumes: ['./d/a:/x']", "volumes: ['./d/b:/x']", [false, false]),
        ("volumes: ['./d/a:/x']", "volumes: ['./d:/x']", [true, true]),
        ("volumes: ['marked:/x']", "volumes: ['data:/x']", [true, false]),
        (waiting, "volumes: ['data:/x']", [false, true]),
    ] {
        let text = format!(
            "services: {{a: {{image: a, {first}}}, b: {{image: b, {second}}}}}\n\
             volumes: {{data: , marked: {{x-meseta: {{multi_writer: true}}}}}}"
        );
        assert_eq!(
            Vec::from_iter(jobs(&text).iter().map(|job| job.volumes[0].multi_writer)),
            marks,
            "{text}"
        );
    }
}
