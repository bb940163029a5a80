//! The keys and tokens of jobs with steps.

use std::collections::BTreeSet;

use protocol::job_access::{KEY_VARIABLE, OPEN_CLUSTER_VARIABLE, TOKEN_VARIABLE};

use super::*;
use crate::Requester;

#[test]
fn each_run_has_a_key_and_each_task_a_token_whose_hash_survives_a_failover() {
    let cluster = &mut ModelCluster::new(2);
    cluster.jobs.inputs.issuer.contact.accepts_tokens = true;
    cluster.submit("a", "batch", "command='x';nodes=2;array='1-2';steps={}", 2);
    cluster.jobs.at(cluster.now).requeue(&id("a").into(), Requester::SCHEDULER).unwrap();
    cluster.run(10);
    cluster.fail_over();
    let values = |wanted: &str| -> BTreeSet<&str> {
        let all =
            cluster.launched.iter().flat_map(|task| task.command.as_ref().unwrap().variables().unwrap());
        all.filter(|(name, _)| *name == wanted).map(|(_, value)| value).collect()
    };
    assert_eq!(values(KEY_VARIABLE).len(), 4);
    assert_eq!(values(TOKEN_VARIABLE).len(), 8);
    assert_eq!(cluster.jobs.tables.tasks.values().filter(|task| task.token_hash.is_some()).count(), 4);
    assert!(cluster.jobs.tables.ended.values().all(|task| task.token_hash.is_none()));
}

#[test]
fn task_trusts_masters_without_a_login_only_in_an_open_cluster() {
    for accepts_tokens in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.jobs.inputs.issuer.contact.accepts_tokens = accepts_tokens;
        cluster.submit("a", "batch", "command='x';nodes=1;steps={}", 2);
        let variables = cluster.launched[0].command.as_ref().unwrap().variables().unwrap();
        let is_open = variables.into_iter().any(|variable| variable == (OPEN_CLUSTER_VARIABLE, "1"));
        assert_eq!(is_open, !accepts_tokens);
    }
}
