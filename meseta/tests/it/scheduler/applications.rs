//! Whole applications, and services on every agent.

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::start_master;

const SHOP: &str = r#"
name = "shop"
variables.status = 0
secrets.password.file = "password"

[jobs.db]
command = "echo >> data/starts; echo start $(grep -c '' data/starts); touch ready; exec sleep 600"
readiness = { command = "test -e ready", interval = "100ms" }
volumes = [{ path = "data", size = "1MB" }]
update.min_healthy_time = 0

[jobs.api]
command = "exec sleep 600"
after = ["db"]
secrets.PASSWORD = "password"
before_update.command = "echo migrating with $PASSWORD; exit ${var.status}"
update.min_healthy_time = 0
"#;

#[test]
fn up_says_that_a_service_port_needs_the_load_balancer() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let path = directory.path().join("site.toml");
    let site = "name = 'site'\n[jobs.web]\ncommand = 'exec sleep 600'\nreadiness = { command = 'true' }\n\
                network = 'host'\nports = [{ service_port = 8080 }]\nupdate.min_healthy_time = 0";
    std::fs::write(&path, site).unwrap();

    JobsUser::of(&address).expect(&["up", path.to_str().unwrap()], 0, "port 8080 answers only where");
}

#[test]
fn application_survives_a_failed_migration_and_finds_its_data_again() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let path = directory.path().join("shop.toml");
    std::fs::write(&path, SHOP).unwrap();
    std::fs::write(directory.path().join("password"), "sesame").unwrap();
    let file = path.to_str().unwrap();

    user.expect(&["submit", file, "--cpus=1"], 64, "is an application");
    user.expect(&["up", "-d", "-f", file], 0, "application shop is ready");
    user.expect(&["job", "plan", file], 0, "secret shop/password exists");
    user.expect(&["submit", file], 0, "job shop/api is unchanged");
    user.expect(&["job", "plan", file, "--var=status=3"], 0, "job shop/api would change");
    user.expect(&["up", file, "--var=status=3"], 1, "migrating with sesame");
    user.expect(&["status", file], 0, "its task before the update failed");
    user.expect(&["up", file], 0, "job shop/api is unchanged");
    assert_eq!(user.json(&["status", "shop/api", "--json"])["tasks"].as_array().unwrap().len(), 1);

    user.expect(&["down", file], 0, "job shop/db is stopped, and keeps its volumes");
    user.expect(&["submit", file, "--wait"], 0, "application shop is ready");
    user.expect(&["logs", "shop"], 0, "start 2");
    user.expect(&["down", "shop", "--volumes"], 0, "job shop/db is removed");
    user.expect(&["status", "shop"], 66, "there is no job");
}

#[test]
fn service_follows_a_new_agent_and_outlasts_its_drain() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    let path = directory.path().join("logs.toml");
    std::fs::write(&path, "name='logs'\ntype='service'\ncommand='exec sleep 600'\nevery_agent=true").unwrap();
    user.expect(&["submit", path.to_str().unwrap()], 0, "logs");
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let before = user.until("logs", |job| job["healthy"] == 1);
    user.expect(&["submit", "--name=batch", "--command=exec sleep 600"], 0, "batch");
    user.until("batch", |job| job["running"] == 1);

    user.expect(
        &["host", "drain", before["tasks"][0]["agent_id"].as_str().unwrap(), "--wait"],
        0,
        "1 task to end",
    );
    user.until("batch", |job| job["running"] == 0);
    assert_eq!(user.json(&["status", "logs", "--json"])["tasks"], before["tasks"]);
}

#[test]
fn limit_for_mounted_files_can_be_changed() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let path = directory.path().join("compose.yaml");
    std::fs::write(&path, "services: {web: {image: nginx, volumes: ['./page:/page:ro']}}").unwrap();
    std::fs::write(directory.path().join("page"), [0; 2000]).unwrap();
    JobsUser::of(&address).expect(
        &["up", path.to_str().unwrap(), "--upload_limit=1KB"],
        64,
        "exceeds --upload-limit=1KB",
    );
}

#[test]
fn job_of_a_disabled_profile_stays_until_it_leaves_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    let path = directory.path().join("compose.yaml");
    let file = path.to_str().unwrap();
    let base = "name: shop\nservices:\n  web: {image: a}\n";
    std::fs::write(&path, format!("{base}  debug: {{image: b, profiles: [debug], depends_on: [web]}}"))
        .unwrap();
    user.expect(&["up", file, "--no-wait", "--profile=debug"], 0, "job shop/debug is submitted");
    user.expect(&["up", file, "--no-wait", "--remove-orphans"], 0, "job shop/web is unchanged");
    std::fs::write(&path, base).unwrap();
    user.expect(&["up", file, "--no-wait", "--remove-orphans"], 0, "job shop/debug is removed");
}

#[test]
fn second_file_touches_neither_the_jobs_nor_the_data_of_the_first() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let [db, tool] = ["db", "tool"].map(|name| {
        let path = directory.path().join(format!("{name}.toml"));
        let text = format!(
            "name='shop'\n[jobs.{name}]\ncommand='exec sleep 600'\nupdate.min_healthy_time=0\n\
             volumes=[{{path='data',name='{name}',size='1MB'}}]"
        );
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    });
    user.expect(&["up", &db, "--no-wait"], 0, "is submitted");
    user.expect(&["up", &tool, "--no-wait"], 0, "job shop/db is not in this file, and stays");
    // The volumes exist from the first launch on, even if an agent without root cannot mount them.
    for name in ["shop/db", "shop/tool"] {
        user.until(name, |job| job["tasks"][0].is_object());
    }
    user.expect(&["down", &tool, "--volumes"], 0, "volume shop/tool is being destroyed");
    user.expect(&["up", &db, "--no-wait"], 0, "job shop/db is unchanged");
    user.expect(&["down", &db], 0, "job shop/db is removed");
    user.expect(&["down", &tool, "--volumes"], 0, "volume shop/db is kept");
}

#[test]
fn wait_fails_if_a_route_does_not_work() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let path = directory.path().join("web.toml");
    let text = "name='web'\ntype='service'\ncommand='exec sleep 600'\nports=[{route.hosts=['web.localhost']}]\n\
                update.min_healthy_time=0";
    std::fs::write(&path, text).unwrap();
    user.expect(&["submit", path.to_str().unwrap(), "--wait"], 1, "no ingress runs");
    user.expect(&["scale", "web", "0", "--wait"], 0, "web");
}

#[test]
fn commands_point_out_a_forgotten_team() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    let path = directory.path().join("shop.toml");
    std::fs::write(&path, "name='shop'\njobs.web={command='true',user='nobody'}").unwrap();
    let file = path.to_str().unwrap();
    user.expect(&["team", "create", "web", "--accounts=nobody"], 0, "is created");
    user.expect(&["up", file, "--no-wait", "--team=web"], 0, "is submitted");
    user.expect(&["status", "shop"], 66, "the application 'shop@web' has jobs such as 'shop/web@web'");
    user.expect(&["down", file], 0, "add --team=web");
    user.expect(&["up", file, "--no-wait"], 0, "add --team=web");
}
