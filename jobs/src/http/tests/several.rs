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
fn repeated_list_reports_no_success_for_a_refused_change() {
    let cluster = &mut ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &job("type='batch';command='x';array='1-3';resources={cpus=0.1}")).unwrap();
    cluster.post(jobs::CHANGE, &json!({ "name": "#1_1", "action": "stop" })).unwrap();
    cluster.run(2);
    let changes = json!([
        { "name": "#1_1", "action": "requeue", "token": "1" },
        { "name": "#1_2", "action": "hold", "token": "2" },
        { "name": "#1_2", "action": "requeue", "token": "3" },
        { "name": "#1_3", "action": "requeue", "token": "4" },
        { "name": "a", "action": "release", "token": "5" },
        { "name": "a", "action": "hold", "token": "6" },
    ]);
    for _ in 0..2 {
        assert_eq!(
            outcomes(cluster, &changes),
            ["conflict", "invalid_request", "a", "a", "conflict", "conflict"]
        );
        cluster.run(2);
        cluster.fail_over();
    }
    let details: JobDetails = cluster.get(jobs::STATUS, "name=a");
    assert!(!details.summary.held);
    assert_eq!(details.events.iter().filter(|event| event.message.starts_with("requeued")).count(), 2);
}

#[test]
fn stored_portion_is_reported_although_the_next_one_fails() {
    let cluster = &mut ModelCluster::new(1);
    submit_held(cluster, "a");
    let changes = vec![json!({ "name": "a", "action": "hold" }); CHANGES_PER_PORTION + 2];
    let mut respond = |mut portions: usize| {
        let body = json!({ "changes": changes }).to_string();
        let request = model::request(&format!("POST {}", jobs::CHANGES), body.into()).unwrap();
        let policy = AccessPolicy::mesos(access::Acls::default());
        // A scheduler that fails over drops its errands.
        let response = model::respond_by(request, |errand| {
            if portions > 0 {
                portions -= 1;
                errand.run(cluster.jobs.at(cluster.now), &policy, None)();
            }
        });
        let (status, text) = response.status_and_text();
        (status, serde_json::from_str::<Value>(&text).unwrap())
    };
    assert_eq!(respond(0).0, 503);
    let (_, body) = respond(1);
    let (stored, remaining) = body["results"].as_array().unwrap().split_at(CHANGES_PER_PORTION);
    assert!(stored.iter().all(|result| result["receipt"]["name"] == "a"));
    assert_eq!(Vec::from_iter(remaining.iter().map(|result| &result["error"]["code"])), ["unavailable"; 2]);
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
