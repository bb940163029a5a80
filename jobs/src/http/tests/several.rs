//! Requests for several jobs.

use api::jobs::{ChangeList, StatusResults};

use super::*;
use crate::limits::CHANGES_PER_PORTION;

fn submit_held(cluster: &mut ModelCluster, name: &str) {
    let mut request = SubmitRequest { hold: true, ..job("type='batch';command='x'") };
    request.job.name = name.into();
    cluster.post(jobs::SUBMIT, &request).unwrap();
}

/// Returns the name in each receipt, or else the code of the error.
fn outcomes(cluster: &mut ModelCluster, changes: &Value) -> Vec<String> {
    let response = cluster.post(jobs::CHANGES, &json!({ "changes": changes })).unwrap();
    let outcome = |result: &Value| {
        result["receipt"]["name"].as_str().or(result["error"]["code"].as_str()).unwrap().to_owned()
    };
    response["results"].as_array().unwrap().iter().map(outcome).collect()
}

#[test]
fn each_change_has_its_own_result_and_follows_the_earlier_ones() {
    let cluster = &mut ModelCluster::new(1);
    submit_held(cluster, "a");
    submit_held(cluster, "b");
    let changes = json!([
        { "name": "a", "action": "release" },
        { "name": "a", "action": "release" },
        { "name": "c", "action": "stop" },
        { "name": "a", "action": "stop", "detach_volumes": ["data"] },
        { "name": "#2", "action": "stop" },
    ]);
    assert_eq!(outcomes(cluster, &changes), ["a", "conflict", "not_found", "invalid_request", "b"]);
    cluster.run(3);
    assert_eq!(cluster.launched.len(), 1);
    assert!(outcomes(cluster, &json!([])).is_empty());
}

#[test]
fn repeated_list_changes_nothing_even_if_it_names_a_job_twice() {
    let cluster = &mut ModelCluster::new(1);
    submit_held(cluster, "a");
    submit_held(cluster, "b");
    let changes = json!([
        { "name": "a", "action": "release", "token": "1" },
        { "name": "b", "action": "release", "token": "2" },
        { "name": "a", "action": "hold", "token": "3" },
    ]);
    for _ in 0..2 {
        assert_eq!(outcomes(cluster, &changes), ["a", "b", "a"]);
        cluster.run(1);
        cluster.fail_over();
    }
    let details: JobDetails = cluster.get(jobs::STATUS, "name=a");
    assert!(details.summary.held);
    assert_eq!(details.events.iter().filter(|event| event.message == "released").count(), 1);
}

#[test]
fn long_list_continues_after_a_portion_and_has_a_limit() {
    let cluster = &mut ModelCluster::new(1);
    submit_held(cluster, "a");
    let stop = |name: &str| json!({ "name": name, "action": "stop" });
    let mut changes = vec![stop("#9"); CHANGES_PER_PORTION];
    changes.push(stop("a"));
    let results = outcomes(cluster, &json!(changes));
    assert_eq!(results[CHANGES_PER_PORTION - 1..], ["not_found", "a"]);

    let rollback = json!({ "name": "a", "action": { "rollback": {} } });
    for changes in [vec![stop("a"); ChangeList::MAX_CHANGES + 1], vec![rollback]] {
        let error = cluster.post(jobs::CHANGES, &json!({ "changes": changes })).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
    }
}

#[test]
fn descriptions_are_those_of_single_requests_and_end_with_a_full_page() {
    let cluster = &mut ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &job(&format!("type='batch';command='{}'", "x".repeat(30_000)))).unwrap();
    let single: Value = cluster.get(jobs::STATUS, "name=a");
    let page: Value = cluster.get(jobs::STATUSES, "names=b\n#1");
    assert_eq!(page["results"][0]["error"]["code"], "not_found");
    assert_eq!(page["results"][1]["job"], single);
    let page: StatusResults = cluster.get(jobs::STATUSES, &format!("names={}", ["a"; 200].join("\n")));
    assert!((1..100).contains(&page.results.len()));
}
