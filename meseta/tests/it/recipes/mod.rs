//! The job files in `examples/recipes/`, with the real programs.

mod java;
mod site;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::support::{Meseta, installed_client, start_master};
use site::RecipeSite;

/// The recipes that have a nightly test.
const TESTED: [&str; 9] =
    ["cassandra", "dask", "hadoop", "kafka", "opensearch", "postgresql", "ray", "spark", "storm"];

/// Runs a recipe's example. The first attempt then waits, so that the test can kill an agent in the middle of the job.
const INTERRUPTED_PROGRAM: &str = r#"
import os, threading
exec(open("example.py").read())
if os.environ["MESETA_RESTART_COUNT"] == "0":
    print("waiting for the crash", flush=True)
    threading.Event().wait()
"#;

fn recipes() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/recipes")
}

#[test]
fn every_recipe_is_accepted_and_has_a_nightly_test() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let run = |words: &[&str]| {
        let (status, stdout, stderr) = Meseta::start(&[words, &["--master", &address]].concat()).wait();
        assert!(status.success(), "{words:?}: {stderr:?}");
        stdout.join("\n")
    };
    let manual = fs::read_to_string(recipes().join("../../docs/services/recipes.md")).unwrap();
    let mut paths: Vec<_> = fs::read_dir(recipes()).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    let names: Vec<_> = paths.iter().map(|path| path.file_stem().unwrap().to_str().unwrap()).collect();
    assert_eq!(names, TESTED);
    for (name, path) in names.into_iter().zip(&paths) {
        assert!(manual.contains(&format!("recipes/{name}.toml")), "the manual does not list {name}");
        if fs::read_to_string(path).unwrap().contains("\n[jobs.") {
            run(&["up", "--no-wait", path.to_str().unwrap()]);
            continue;
        }
        assert_eq!(run(&["submit", path.to_str().unwrap()]), name);

        let job: Value = serde_json::from_str(&run(&["status", name, "-o", "json"])).unwrap();
        let script = job["spec"]["command"].as_str().unwrap();
        assert!(Command::new("sh").args(["-n", "-c", script]).status().unwrap().success(), "{name}");
    }
}

#[test]
fn postgresql_starts_empty_only_at_its_first_start() {
    let directory = tempfile::tempdir().unwrap();
    let recipe = fs::read_to_string(recipes().join("postgresql.toml")).unwrap();
    let script = recipe.split("'''").nth(1).unwrap();
    let stubs = "PREFIX=/none PORT_SQL=1 PGUSER=postgres MESETA_INDEX=0
        pg_basebackup() { false; }
        initdb() { echo created; false; }";
    let creates_database = |variables: &str| {
        let program = format!("{stubs}\n{variables}\n{script}");
        let output =
            Command::new("sh").arg("-c").arg(program).current_dir(directory.path()).output().unwrap();
        output.stdout.starts_with(b"created")
    };
    assert!(creates_database("MESETA_FIRST_START=true"));
    assert!(creates_database("MESETA_FIRST_START=true MESETA_PEER_1=standby"));
    assert!(!creates_database("MESETA_FIRST_START=false"));
    assert!(!creates_database("MESETA_FIRST_START=false MESETA_PEER_1=standby"));
}

/// Runs the example of a gang, kills the host of a rank, and expects a second run on the remaining hosts.
fn gang_survives_a_crash(name: &'static str, rank: u32, flags: &str) {
    let mut site = RecipeSite::start(name, 4);
    let prefix = installed_client("recipes").join("venv");
    fs::write(site.path().join("app.py"), INTERRUPTED_PROGRAM).unwrap();
    site.submit(&prefix, &format!("--file=app.py --env=PROGRAM=app.py --env=CORES=1 {flags}"));
    site.until(&format!("meseta logs --stdout {name}"), "waiting for the crash");
    site.crash(&site.host_of(rank));

    site.until(&format!("meseta status {name}"), &format!("{name}: succeeded"));
    site.run(&format!("meseta wait {name}"));
    let last_task = site.task_of(0);
    let output = site.run(&format!("meseta logs --stdout {}", last_task["id"]));
    assert!(
        output.contains("sum of squares: 328350") && !output.contains("waiting for the crash"),
        "{output}"
    );
    site.assert_no_task_remains();
}

#[test]
#[ignore = "nightly test: needs root and Spark 4"]
fn spark_finishes_after_losing_a_worker() {
    gang_survives_a_crash("spark", 1, "--env=HEAP=512m --env=JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1");
}

#[test]
#[ignore = "nightly test: needs root and Ray"]
fn ray_finishes_after_losing_a_worker() {
    gang_survives_a_crash("ray", 2, "--env=OBJECT_STORE_BYTES=80000000");
}

#[test]
#[ignore = "nightly test: needs root and Dask"]
fn dask_finishes_after_losing_its_scheduler() {
    gang_survives_a_crash("dask", 0, "");
}

#[test]
#[ignore = "nightly test: needs root and PostgreSQL"]
fn postgresql_keeps_its_rows_through_a_crash_and_the_loss_of_the_primary() {
    let sql = |host: &str, query: &str| {
        format!("PGPASSWORD='your password' psql -h {host} -p 31432 -U postgres -Atc '{query}'")
    };
    let sum = |host: &str| sql(host, "SELECT sum(n) FROM numbers");
    let mut site = RecipeSite::start("postgresql", 3);
    let versions = fs::read_dir("/usr/lib/postgresql").unwrap();
    site.submit(&versions.map(|entry| entry.unwrap().path()).max().unwrap(), "");
    site.until("meseta status postgresql", "version 1 is ready");
    let primary = site.host_of(0);
    let standby = site.host_of(1);
    site.run(&sql(&primary, "CREATE TABLE numbers AS SELECT generate_series(1, 100) AS n"));
    site.until(&sum(&standby), "5050");
    site.run(&format!("! {}", sum(&primary).replace("your password", "wrong")));

    site.crash(&primary);
    assert_eq!(site.run(&sum(&standby)), "5050");
    site.boot(&primary);
    site.until(&sql(&primary, "INSERT INTO numbers VALUES (1)"), "INSERT");
    site.until(&sum(&standby), "5051");

    site.crash(&primary);
    site.run(&format!("meseta host gone {}", site.task_of(0)["agent_id"]));
    site.until("meseta restart postgresql --replace_lost_volumes", "empty volumes");
    site.wait_until("instance 0 must move", || site.host_of(0) != primary);
    site.until(&sql(&site.host_of(0), "INSERT INTO numbers VALUES (1)"), "INSERT");
    site.run("meseta restart postgresql --wait");
    site.until(&sum(&standby), "5052");
}

/// Changes the copy of the recipe, so that OpenSearch accepts a machine whose limits a test may not be able to raise.
fn adapt_opensearch_to_test_machine(site: &RecipeSite) {
    fs::write(site.path().join("open_files.c"), include_str!("open_files.c")).unwrap();
    site.run(
        r#"cc -std=gnu23 -shared -fPIC open_files.c -o open_files.so
        sed -i "/^exec /i export LD_PRELOAD=$PWD/open_files.so" job.toml
        sed -i '/^END$/i node.store.allow_mmap: false' job.toml"#,
    );
    // OpenSearch would store nothing on a test machine whose disk is nearly full.
    site.run("sed -i '/^END$/i cluster.routing.allocation.disk.threshold_enabled: false' job.toml");
}

#[test]
#[ignore = "nightly test: needs root and OpenSearch"]
fn opensearch_serves_only_its_team_while_a_node_is_down_and_takes_it_back() {
    let mut site = RecipeSite::start("opensearch", 3);
    site.log_in("alice");
    adapt_opensearch_to_test_machine(&site);
    let prefix = installed_client("recipes").join("opensearch");
    site.submit(&prefix, "--env=OPENSEARCH_JAVA_OPTS='-Xms256m -Xmx256m -XX:TieredStopAtLevel=1'");
    site.until("meseta status opensearch", "3/3 ready");
    let victim = site.host_of(0);
    let on_survivor = format!("--constraint='hostname == {}'", site.host_of(1));
    let request = |name: &str, path: &str| {
        let curl = "curl -sS --fail-with-body --max-time 90 -H 'Content-Type: application/json'";
        format!("meseta run --quiet {on_survivor} -- {curl} 'http://{name}:9200/{path}'")
    };
    let add_book = |name: &str, id: u32| {
        request(name, &format!("books/_doc/{id}?refresh")) + r#" -d '{"title": "Don Quixote"}'"#
    };
    let health = request("opensearch-0", "_cluster/health?wait_for_status=green&wait_for_nodes=3");
    site.assert_is_private(&on_survivor, "opensearch-0", 9200);
    site.run(&(request("opensearch", "books") + r#" -X PUT -d '{"settings": {"number_of_replicas": 2}}'"#));
    site.until(&health, "green");
    site.run(&add_book("opensearch-0", 1));

    site.crash(&victim);
    site.until(&add_book("opensearch", 2), "result");
    site.boot(&victim);
    site.until(&health, "green");
    site.until(&request("opensearch-0", "books/_count?q=quixote&preference=_only_local"), r#""count":2"#);
}
