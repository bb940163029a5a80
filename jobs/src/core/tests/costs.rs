//! The work for one change, at a small and at a much larger size.

use std::time::Duration;

use libactor::Machine;
use protocol::TaskState;
use scheduler_driver::core::Callback;

use super::{ModelCluster, id};
use crate::core::Jobs;
use crate::core::store::VolumeKey;
use crate::limits::{
    FIRST_REVIEWS_PER_TURN, MAX_REVIEW_PAUSE, MIN_HISTORY, RECENT_WORK_BYTES, RETURN_PATIENCE, SWEEP_INTERVAL,
};
use crate::model::HISTORY;
use crate::storage::RecordStorage;

const TINY: &str = "resources.cpus=0.01;resources.mem=32";

impl ModelCluster {
    /// Returns the number of visits that an action causes, including the ticks after it.
    fn cost_of(&mut self, action: impl FnOnce(&mut Self)) -> u64 {
        let before = self.visits;
        action(self);
        self.settle();
        self.visits - before
    }

    fn with_service(instances: usize) -> Self {
        let mut cluster = Self::new(8);
        cluster.submit("web", "service", &format!("command='x';instances={instances};{TINY}"), 2);
        cluster.advance(Duration::from_secs(20));
        assert!(cluster.jobs.tables.jobs["web"].rollout.is_none());
        cluster
    }
}

#[track_caller]
fn assert_flat(cost_at: impl Fn(usize) -> u64) {
    let small = cost_at(8);
    let large = cost_at(400);
    assert!(large <= small + 50, "the cost has grown from {small} to {large}");
}

#[test]
fn end_of_an_array_task_visits_no_other_task() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(8);
        cluster.submit("sim", "batch", &format!("command='x';array='0-9999%{size}';{TINY}"), 3);
        let cost =
            cluster.cost_of(|cluster| cluster.report(&cluster.first_task(), TaskState::Finished, |_| {}));
        assert_eq!(cluster.launched.len(), size + 1);
        cost
    });
}

#[test]
fn replacement_of_an_instance_visits_no_other_instance() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::with_service(size);
        let cost = cluster.cost_of(|cluster| {
            cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
            cluster.run(3);
        });
        assert_eq!(cluster.launched.len(), size + 1);
        cost
    });
}

#[test]
fn loss_of_an_array_task_visits_no_other_task() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(8);
        cluster.submit("sim", "batch", &format!("command='x';array='1-{size}';{TINY}"), 3);
        let cost = cluster.cost_of(|cluster| {
            cluster.report(&cluster.first_task(), TaskState::Unreachable, |_| {});
            cluster.settle();
            cluster.advance(RETURN_PATIENCE);
        });
        assert_eq!(cluster.launched.len(), size + 1);
        cost
    });
}

#[test]
fn events_of_a_large_update_share_a_review_and_do_not_starve_the_queue() {
    let mut cluster = ModelCluster::with_service(900);
    cluster.pulls_hang = true;
    cluster.submit("web", "service", &format!("command='y';instances=900;update.max_surge=1;{TINY}"), 2);
    let repeat_state = |cluster: &mut ModelCluster| cluster.report_running([cluster.first_task()]);
    cluster.cost_of(repeat_state);
    let further: u64 = (0..10).map(|_| cluster.cost_of(repeat_state)).sum();
    assert!(further < 900, "{further}");
    assert!(cluster.jobs.pacing.is_postponed(&id("web")));
    cluster.submit("other", "batch", &format!("command='x';{TINY}"), 0);
    for _ in 0..10 {
        repeat_state(&mut cluster);
        cluster.advance(Duration::from_millis(2));
    }
    assert_eq!(cluster.jobs.tasks(&id("other")).count(), 1);
    cluster.advance(MAX_REVIEW_PAUSE);
    assert!(!cluster.jobs.pacing.is_postponed(&id("web")));
}

#[test]
fn new_leader_reviews_waiting_jobs_in_portions_and_starts_them_in_order() {
    let mut cluster = ModelCluster::new(1);
    let agents = std::mem::take(&mut cluster.agents);
    cluster.run(1);
    // The oldest job has the last name, and is therefore reviewed last.
    cluster.submit("z", "batch", "command='oldest';resources.cpus=4", 1);
    for number in 0..5 * FIRST_REVIEWS_PER_TURN {
        cluster.submit(&format!("j{number}"), "batch", "command='x';resources.cpus=4", 0);
    }
    cluster.settle();
    let (_, tables) = RecordStorage::load(cluster.store.values().cloned().collect());
    let mut leader = Jobs::recover(tables, HISTORY, 1, cluster.now);
    leader.tick(cluster.now, &mut Vec::new());
    assert_eq!(leader.queue.queue_len(), FIRST_REVIEWS_PER_TURN);

    cluster.agents = agents;
    cluster.list_agents();
    cluster.fail_over();
    assert_eq!(cluster.census(super::command), "oldest");
    assert_eq!(cluster.jobs.queue.queue_len(), 5 * FIRST_REVIEWS_PER_TURN);
}

#[test]
fn sweep_does_not_visit_a_history_that_has_not_changed() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(8);
        let padding = "a".repeat(RECENT_WORK_BYTES as usize / 300);
        cluster.submit(
            "waiting",
            "batch",
            &format!("command='x';resources.cpus=9;env.A='{padding}{padding}'"),
            0,
        );
        for number in 0..size {
            cluster.submit(
                &format!("j{number}"),
                "batch",
                &format!("command='exit 0';env.A='{padding}';{TINY}"),
                0,
            );
        }
        cluster.run(4);
        cluster.advance(MIN_HISTORY);
        assert!(cluster.jobs.tables.jobs.len() > size / 2);
        cluster.cost_of(|cluster| cluster.advance(SWEEP_INTERVAL))
    });
}

#[test]
fn loss_and_return_of_an_agent_visit_no_volumes_or_abandoned_tasks_of_others() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(2);
        let spare = cluster.agents.pop_last().unwrap();
        cluster.submit("db", "service", "command='x';volumes=[{path='data',size=10}]", 5);
        let tables = &mut cluster.jobs.tables;
        let task = tables.tasks.values().next().unwrap().clone();
        let claim = tables.volumes.values().next().unwrap().clone();
        for position in 1..size as u32 {
            tables.abandoned.insert(format!("db.{position}").into(), task.clone());
            tables.volumes.insert(VolumeKey::of_instance(&id("db"), position), claim.clone());
        }
        cluster.cost_of(|cluster| {
            cluster.notify(Callback::AgentLost(spare.0.clone()));
            cluster.agents.extend([spare]);
            cluster.list_agents();
        })
    });
}

#[test]
fn agents_that_join_a_large_cluster_share_an_update_of_the_directory() {
    let mut cluster = ModelCluster::new(250);
    let late: Vec<_> = (0..10).filter_map(|_| cluster.agents.pop_last()).collect();
    cluster.submit("web", "service", "command='x';network='cluster'", 5);
    let cost = cluster.cost_of(|cluster| {
        for agent in late {
            cluster.agents.extend([agent]);
            cluster.advance(Duration::ZERO);
        }
        cluster.run(1);
    });
    assert_eq!(cluster.jobs.tables.subnets.len(), 250);
    // An update visits each agent four times.
    assert!(cost < 3 * 4 * 250, "{cost}");
}
