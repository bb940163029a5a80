//! Job files from the template to the running task, with the mistakes on the way.

use super::*;

#[test]
fn mistakes_are_shown_with_line_marker_and_remedy() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "replicas = 3\nresources.cpus = '500m'\n").unwrap();
    let words = ["submit", file.path().to_str().unwrap()];
    let output = JobsUser(Vec::new()).expect(&words, 64, "1 | replicas = 3\n  | ^^^^^^^^\n");
    assert!(output.contains("instances = 3") && output.contains("cpus = 0.5"), "{output}");
}

#[test]
fn template_runs_under_one_name_and_is_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    for status in [0, 1] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_meseta"));
        command.args(["job", "init", "shop/api", "--type=batch"]).current_dir(&directory);
        assert_eq!(command.output().unwrap().status.code(), Some(status));
    }
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", directory.path().join("shop-api.toml").to_str().unwrap()], 0, "");
    let tasks = user.json(&["task", "list", "--all", "-o", "json"]).to_string();
    assert!(tasks.contains(r#""id":"shop-api.0."#) && tasks.contains(r#""name":"shop/api""#), "{tasks}");
    user.expect(&["logs", "shop-api.0"], 0, "hello from task 0");
    user.expect(&["submit", "--host_port=80", "--", "true"], 0, "choose a host_port from 31000 to 31100");
}

#[test]
fn missing_secret_is_reported_and_printed_file_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    let flags = ["--name=web", "--image=nginx", "--publish=8080:80", "--secret_env=A=db"];
    user.expect(&[&["job", "plan"], &flags[..]].concat(), 1, "secret 'db'");
    user.expect(&[&["submit"], &flags[..]].concat(), 0, "secret 'db'");
    let file = directory.path().join("web.toml");
    std::fs::write(&file, user.expect(&["job", "file", "web"], 0, "name = \"web\"")).unwrap();
    user.expect(&["submit", file.to_str().unwrap()], 0, "the job is unchanged");
}

#[test]
fn batch_job_without_a_file_requests_a_whole_cpu() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--name=a", "--", "true"], 0, "");
    let file = user.expect(&["job", "file", "a"], 0, "cpus");
    assert!(file.replace('"', "").contains("cpus = 1"), "{file}");
}

#[test]
fn feature_that_no_agent_has_is_reported_at_the_submission() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", "--", "true"], 0, "");
    let file = directory.path().join("a.toml");
    std::fs::write(&file, "name = 'a'\ntype = 'batch'\nimage = 'i'\ndocker.privileged = true").unwrap();
    user.expect(&["submit", file.to_str().unwrap()], 0, "would fail on every host");
}

#[test]
fn port_in_the_network_of_the_host_names_the_network_that_would_publish_it() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--name=web", "--publish=8080", "--network=host", "--command=true"], 0, "web");
    user.expect(&["status", "web"], 0, "--network=cluster");
}
