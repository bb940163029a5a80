//! Jobs that are charged to another team than their owner. Dan and eve may only charge the team `ml`.

use access::{Privilege, Right};

use super::*;

fn cluster_with_account() -> ApiClient {
    let mut client = cluster();
    client.update_ml(|team| team.members.extend(["dan", "eve"].map(|name| (name.to_owned(), Right::Charge))));
    client
}

/// Returns the fields that `sbatch --account` sets.
fn charged_to(team: &str) -> Value {
    json!({ "type": "batch", "team": team, "queue": { "account": team } })
}

#[test]
fn charging_an_account_gives_no_access_in_either_direction() {
    let mut client = cluster_with_account();
    assert_eq!(client.by("bob").submit(200, "a", charged_to("ml"))["name"], "a@ml");
    assert_eq!(client.by("dan").submit(200, "a", charged_to("ml"))["name"], "a@dan");
    client.by("alice").act(404, "a@dan", "stop");
    client.update_ml(|team| team.privileges = [Privilege::ViewAll].into());
    client.by("eve").act(404, "a@dan", "stop");
    client.act(404, "a@ml", "stop");
    client.submit(403, "b@ml", json!({}));
    client.submit(403, "b", merged(charged_to("ml"), json!({ "user": "svc" })));
}

#[test]
fn only_present_members_charge_an_account() {
    let mut client = cluster_with_account();
    for (user, account) in
        [("carol", "ml"), ("zoe", "ml"), ("eve", "bob"), ("eve", "default"), ("admin", "typo")]
    {
        client.by(user).submit(403, "a", json!({ "queue": { "account": account } }));
    }
    client.update_ml(|team| team.queue.running_jobs = Some(0));
    client.by("eve").submit(200, "a", charged_to("ml"));
    client.change_policy(json!({ "remove_team": { "name": "ml" } }));
    client.act(403, "a", json!({ "set": { "class": "scavenger" } }));
    assert_eq!(client.job("a")["waiting"], "submitter_left");
    client.act(200, "a", "stop");
    client.act(403, "a", "restart");
}

#[test]
fn limits_and_fair_share_follow_the_account() {
    let mut client = cluster_with_account();
    client.update_ml(|team| {
        team.queue.running_jobs = Some(1);
        team.queue.waiting_jobs = Some(1);
        team.queue.max_time_secs = Some(600);
    });
    client.by("dan").submit(200, "a", charged_to("ml"));
    assert_eq!(client.job("a")["spec"]["time_limit"], "10mins");
    let shares = &client.get(api::jobs::SHARES)["shares"];
    assert_eq!([&shares[1]["team"], &shares[1]["user"]], ["ml", "dan"]);
    client.by("eve").submit(200, "a", charged_to("ml"));
    assert_eq!(client.job("a")["waiting"], "limit");
    client.by("bob").submit(409, "a", charged_to("ml"));
}

#[test]
fn repeated_request_with_an_account_creates_one_job() {
    let mut client = cluster_with_account();
    let request =
        json!({ "job": merged(charged_to("ml"), json!({ "title": "t", "command": "x" })), "token": "1" });
    let first = client.by("dan").expect(200, "POST /meseta/v1/jobs/submit", request.clone());
    client.act(200, text(&first["name"]), "stop");
    assert_eq!(client.expect(200, "POST /meseta/v1/jobs/submit", request)["number"], first["number"]);
}

#[test]
fn teammate_cannot_spend_an_account_that_only_the_submitter_may_charge() {
    let mut client = cluster();
    let team = json!({ "members": { "alice": "charge" }, "roles": ["grant"] });
    client.change_policy(json!({ "create_team": { "name": "grant", "team": team } }));
    let scale = |instances: u32| json!({ "scale": { "instances": instances } });
    client.by("alice").submit(200, "web@ml", json!({ "queue": { "account": "grant" } }));
    client.act(200, "web@ml", scale(2));
    client.by("bob").act(403, "web@ml", scale(3));
    client.act(200, "web@ml", scale(1));
    client.submit(200, "web@ml", json!({}));
    client.act(403, "web@ml", json!({ "rollback": { "version": 3 } }));
    client.by("alice").submit(200, "fit@ml", json!({ "type": "batch", "queue": { "account": "grant" } }));
    client.by("bob").act(403, "fit@ml", "requeue");
    client.by("alice").act(200, "fit@ml", "requeue");
}

#[test]
fn waiting_job_does_not_start_after_its_submitter_has_left_the_account() {
    let mut client = cluster_with_account();
    client.update_ml(|team| team.queue.running_jobs = Some(0));
    client.by("dan").submit(200, "a", charged_to("ml"));
    client.by("eve").submit(200, "a", charged_to("ml"));
    client.update_ml(|team| {
        team.members.remove("eve");
        team.queue.running_jobs = None;
    });
    client.cluster.jobs.set_policy(&client.policy);
    client.cluster.run(6);
    assert_eq!(client.job("a")["waiting"], "submitter_left");
    assert_eq!(client.by("dan").job("a")["running"], 1);
    assert_eq!(client.cluster.launched.len(), 1);
}
