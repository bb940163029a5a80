//! The dashboard and the alert rules in `docs/monitoring/`.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{LocalCluster, Meseta, get, wait_until};

const ALERTS: &str = include_str!("../../../docs/monitoring/alerts.yml");
const DASHBOARD: &str = include_str!("../../../docs/monitoring/dashboard.json");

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
    assert!(Meseta::start(&["run", &master, "--", "true"]).wait().0.success());
    let mut queries = dashboard_queries();
    queries.extend(ALERTS.lines().filter_map(|line| Some(line.split_once("expr: ")?.1.to_owned())));
    let words = queries
        .iter()
        .flat_map(|query| query.split(|letter: char| !letter.is_alphanumeric() && letter != '_'));
    let names: Vec<_> = words.filter(|word| word.contains('_')).collect();
    assert!(names.len() > 50, "{names:?}");
    for name in names {
        let is_served = |address| get(address, "/metrics").contains(&format!("\n{name} "));
        wait_until(name, || is_served(&cluster.address) || is_served(agent));
    }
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
