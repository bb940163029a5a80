//! The dashboard and the alert rules in `docs/operations/monitoring/`.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{LocalCluster, Meseta, get, wait_until};

const ALERTS: &str = include_str!("../../../docs/operations/monitoring/alerts.yml");
const DASHBOARD: &str = include_str!("../../../docs/operations/monitoring/dashboard.json");
/// Words of the queries that are no metrics, and the metrics that need a GPU or the network of a container.
const NOT_SERVED: [&str; 8] = [
    "job_name",
    "max_over_time",
    "other_release",
    "meseta_job_allocated_gpus",
    "meseta_job_busy_gpus",
    "meseta_job_gpu_memory_bytes",
    "meseta_job_network_received_bytes_total",
    "meseta_job_network_sent_bytes_total",
];

fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let targets =
        dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    targets.map(|target| target["expr"].as_str().unwrap().replace("$__rate_interval", "1m")).collect()
}

#[test]
fn dashboard_and_alerts_use_metrics_that_exist() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let agents = get(&cluster.address, "/slaves");
    let agent = agents.split_once("slave(1)@").unwrap().1.split('"').next().unwrap();
    // Durations are published once there are some.
    let master = format!("--master={}", cluster.address);
    let succeed = |line: &str| {
        let mut words: Vec<&str> = line.split(' ').collect();
        words.insert(1, &master);
        assert!(Meseta::start(&words).wait().0.success(), "{line}");
    };
    succeed("run -- true");
    let file = directory.path().join("web.toml");
    let job =
        "name='web'\ntype='service'\ncommand='sleep 600'\nvolumes=[{path='data',size=1,backup.every='1h'}]";
    std::fs::write(&file, job).unwrap();
    succeed(&format!("submit {}", file.display()));
    succeed("submit --name=report --cron=@yearly -- true");
    succeed("team notify add chat secret:url");
    let mut queries = dashboard_queries();
    queries.extend(ALERTS.lines().filter_map(|line| Some(line.split_once("expr: ")?.1.to_owned())));
    let words = queries
        .iter()
        .flat_map(|query| query.split(|letter: char| !letter.is_alphanumeric() && letter != '_'));
    let names: Vec<_> = words.filter(|word| word.contains('_') && !NOT_SERVED.contains(word)).collect();
    assert!(names.len() > 50, "{names:?}");
    for name in names {
        let is_served = |address| get(address, "/metrics").contains(&format!("# TYPE {name} "));
        wait_until(name, || is_served(&cluster.address) || is_served(agent));
    }
    succeed("stop web --wait");
}

#[test]
#[ignore = "system test: needs promtool"]
fn prometheus_accepts_the_alerts_and_the_queries_of_the_dashboard() {
    let rule = |(index, query)| json!({ "record": format!("query{index}"), "expr": query });
    let rules: Vec<_> = dashboard_queries().into_iter().enumerate().map(rule).collect();
    for text in
        [ALERTS.to_owned(), json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string()]
    {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let output = Command::new("promtool").args(["check", "rules"]).arg(file.path()).output();
        let output = output.expect("promtool must be installed");
        assert!(output.status.success(), "{output:?}");
    }
}
