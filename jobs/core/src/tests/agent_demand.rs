//! The agents that the queue needs, and those that are idle.

use std::time::Duration;

use api::scaling::AgentTie;

use super::*;
use crate::time::seconds;

fn needs(cluster: &ModelCluster) -> Vec<String> {
    let all = cluster.jobs.agent_demand().needs;
    all.into_iter().map(|need| format!("{} {}", need.job.unwrap(), need.tasks)).collect()
}

fn ties(cluster: &ModelCluster) -> Vec<Option<AgentTie>> {
    cluster.jobs.agent_demand().idle.iter().map(|agent| agent.needed_for).collect()
}

#[test]
fn empty_cluster_needs_agents_only_for_work_that_could_start() {
    let cluster = &mut ModelCluster::new(0);
    cluster
        .roles
        .limits
        .insert("small".into(), [("cpus".to_owned(), protocol::Scalar::from_units(5))].into());
    cluster.submit("array", "batch", "command='x';array='1-100%7';resources.gpus=1", 1);
    cluster.submit("later", "batch", "command='x';after=['array']", 1);
    cluster.submit("large", "service", "command='x';role='small';instances=9;resources.cpus=2", 1);
    cluster.submit("rest", "service", "command='x';role='small';instances=9;resources.cpus=1", 1);
    assert_eq!(needs(cluster), ["array 7", "large 2", "rest 1"]);
    cluster.fail_over();
    assert!(cluster.jobs.agent_demand().settling);
}

#[test]
fn gang_needs_only_its_missing_agents_and_keeps_the_others() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("gang", "batch", "command='x';nodes=5", 1);
    assert_eq!(needs(cluster), ["gang 3"]);
    assert_eq!(ties(cluster), [Some(AgentTie::Queue); 2]);
}

#[test]
fn agent_is_idle_since_its_last_task_despite_services_for_every_agent() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.settings.output_time = Duration::ZERO;
    cluster.submit("work", "batch", "command='x'", 10);
    assert!(ties(cluster).is_empty());
    cluster.jobs.at(cluster.now).stop(&id("work"));
    cluster.run(1);
    let end = seconds(cluster.now);
    cluster.submit("logs", "service", "command='one';every_agent=true", 20);
    cluster.submit("logs", "service", "command='two';every_agent=true", 20);
    assert_eq!(ties(cluster), [None]);
    assert!((cluster.jobs.agent_demand().idle[0].since - end).abs() < 1.0);
}

#[test]
fn volume_keeps_its_agent_and_needs_no_other() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", "command='x';volumes=[{path='data',size=10}]", 5);
    cluster.draining.insert("a0".into());
    let task = cluster.first_task();
    cluster.jobs.at(cluster.now).kill_task(&task, false);
    cluster.run(10);
    assert!(needs(cluster).is_empty());
    assert_eq!(ties(cluster), [Some(AgentTie::Volumes)]);
}
