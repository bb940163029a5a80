//! The work for one change, at a small and at a much larger size.

use std::collections::BTreeSet;
use std::time::Duration;

use api::jobs::SubmitterEnvironment;
use libactor::Machine;
use protocol::messages::Call;
use protocol::{TaskState, TeamName};
use scheduler_driver::core::Callback;

use super::{ModelCluster, id, submission};
use crate::admission::HistoryKey;
use crate::limits::{
    FIRST_REVIEWS_PER_TURN, MAX_REVIEW_PAUSE, MIN_HISTORY, RECENT_WORK_BYTES, REPEATED_FAILURES,
    RETURN_PATIENCE, SWEEP_INTERVAL,
};
use crate::model::HISTORY;
use crate::queue::BookingTerms;
use crate::storage::RecordStorage;
use crate::store::{StopCause, StopRequest, VolumeKey};
use crate::views::{self, Depth};
use crate::{JobResult, Jobs, Refusal, Requester};

const TINY: &str = "resources.cpus=0.01;resources.mem=32";

impl ModelCluster {
    /// Returns the number of visits that an action causes, including the ticks after it.
    pub(super) fn cost_of(&mut self, action: impl FnOnce(&mut Self)) -> u64 {
        let before = self.visits;
        action(self);
        self.settle();
        self.visits - before
    }

    /// Returns the number of visits that a question causes.
    fn cost_of_question<T>(&mut self, question: impl FnOnce(&mut Jobs) -> T) -> u64 {
        let before = self.jobs.visits();
        question(self.jobs.at(self.now));
        self.jobs.visits() - before
    }

    /// Returns a cluster with one instance of a service on each agent.
    fn with_instance_on_each(agents: usize, lines: &str) -> Self {
        let mut cluster = Self::new(agents);
        cluster.submit("web", "service", &format!("command='x';{lines};{TINY}"), 2);
        cluster.advance(Duration::from_secs(20));
        assert_eq!(cluster.running.len(), agents);
        assert!(cluster.jobs.tables.jobs["web"].rollout.is_none());
        cluster
    }

    /// Adds batch jobs that fit no agent.
    fn submit_waiting(&mut self, count: usize) {
        for number in 0..count {
            self.submit(&format!("j{number}"), "batch", "command='x';resources.cpus=9", 0);
        }
        self.settle();
    }

    /// Lets the first task fail, and returns the cost until its replacement runs.
    fn cost_of_replacement(&mut self) -> u64 {
        let launched = self.launched.len();
        let cost = self.cost_of(|cluster| {
            cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
            cluster.run(3);
        });
        assert_eq!(self.launched.len(), launched + 1);
        cost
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
pub(super) fn assert_flat(cost_at: impl Fn(usize) -> u64) {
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
    assert_flat(|size| ModelCluster::with_service(size).cost_of_replacement());
}

#[test]
fn replacement_on_every_agent_visits_no_other_agent() {
    assert_flat(|size| ModelCluster::with_instance_on_each(size, "every_agent=true").cost_of_replacement());
}

#[test]
fn new_agent_gets_its_instance_without_a_visit_of_other_agents() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(size);
        let late = cluster.agents.pop_last();
        cluster.submit("web", "service", &format!("command='x';every_agent=true;{TINY}"), 2);
        cluster.advance(Duration::from_secs(20));
        let cost = cluster.cost_of(|cluster| {
            cluster.agents.extend(late);
            cluster.run(2);
        });
        assert_eq!(cluster.running.len(), size);
        cost
    });
}

#[test]
fn replacement_under_constraints_visits_no_other_instance() {
    for constraint in ["hostname MAX_PER 100", "rack GROUP_BY", "rack CLUSTER"] {
        assert_flat(|size| {
            let mut cluster = ModelCluster::new(8);
            let lines = format!("command='x';instances={size};constraints=['{constraint}'];{TINY}");
            cluster.submit("web", "service", &lines, 2);
            cluster.advance(Duration::from_secs(20));
            cluster.cost_of_replacement()
        });
    }
}

#[test]
fn starts_under_unique_do_not_each_skip_all_occupied_agents() {
    const AGENTS: usize = 1000;
    let mut cluster = ModelCluster::new(AGENTS);
    let first_step = cluster.jobs.fleet.steps();
    let lines = format!("command='x';array='1-{AGENTS}';constraints=['hostname UNIQUE'];{TINY}");
    cluster.submit("sim", "batch", &lines, 3);
    let used: BTreeSet<_> = cluster.launched.iter().map(|task| &task.agent_id).collect();
    assert_eq!(used.len(), AGENTS);
    let steps_per_start = (cluster.jobs.fleet.steps() - first_step) / AGENTS as u64;
    // A search from the front would skip 500 agents on average.
    assert!(steps_per_start < 250, "{steps_per_start}");
}

#[test]
fn submission_in_a_used_segment_visits_one_of_its_jobs() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(0);
        let lines = "command='x';network='cluster';network_access.segments=['front']";
        let job = |number: usize| {
            let mut job = submission(&format!("j{number}"), "batch", lines);
            job.spec.name = job.spec.name.in_team(&"ml".parse().unwrap());
            job
        };
        for number in 0..size {
            cluster.jobs.at(cluster.now).submit(vec![job(number)], Requester::SCHEDULER).unwrap();
        }
        cluster.cost_of_question(|jobs| jobs.submit(vec![job(size)], Requester::SCHEDULER).unwrap())
    });
}

#[test]
fn instance_that_keeps_failing_causes_no_visit_of_the_others() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::with_service(size);
        let fail_newest = |cluster: &mut ModelCluster| {
            let newest = cluster.launched[cluster.launched.len() - 1].task_id.clone();
            cluster.report(&newest, TaskState::Failed, |_| {});
            cluster.run(5);
        };
        for _ in 0..REPEATED_FAILURES {
            fail_newest(&mut cluster);
        }
        assert!(cluster.jobs.job(&id("web")).is_failing());
        let cost = cluster.cost_of(|cluster| cluster.run(20));
        assert!(!cluster.jobs.job(&id("web")).is_failing());
        cost
    });
}

#[test]
fn summary_of_a_service_visits_none_of_its_ordinary_instances() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::with_service(size);
        cluster.cost_of_question(|jobs| {
            let summary = views::summary(jobs, &id("web"), Depth::InspectAgents);
            assert_eq!([summary.running, summary.healthy], [size as u64; 2]);
        })
    });
}

#[test]
fn questions_about_volumes_and_secrets_visit_no_unrelated_job() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(1);
        let volume = "volumes=[{name='data',path='data',backup={every='1h'}}]";
        cluster.submit("db", "service", &format!("command='x';pull_secret='key';image='db';{volume}"), 3);
        cluster.submit_waiting(size);
        cluster.cost_of_question(|jobs| {
            assert_eq!(jobs.due_backups().len(), 1);
            assert_eq!(jobs.volume_view().volume_users(&id("data")), [id("db")]);
            assert_eq!(jobs.secret_users(&TeamName::default(), "key").count(), 1);
        })
    });
}

#[test]
fn search_for_idle_environments_visits_no_waiting_job() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(1);
        for (name, lines) in [("over", "command='exit 0'"), ("waits", "command='x';resources.cpus=9")] {
            let mut job = submission(name, "batch", &format!("workplace='shared';cwd='/tmp';{lines}"));
            let variables = [("NAME".to_owned(), name.to_owned())].into();
            job.inherit(
                Some(SubmitterEnvironment { variables, ..Default::default() }),
                cluster.jobs.digest_key,
            )
            .unwrap();
            cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
        }
        cluster.run(3);
        cluster.submit_waiting(size);
        cluster.cost_of_question(|jobs| {
            let history = jobs.retention().beyond_size(&TeamName::default(), 0).into_iter();
            let idle = history
                .filter_map(|key| if let HistoryKey::Environment(part) = key { Some(part) } else { None });
            assert!(idle.eq(jobs.current(&id("over")).environment_keys()));
        })
    });
}

#[test]
fn claim_of_a_port_visits_one_of_the_agents_that_have_the_same_ports() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(size);
        let job = submission(
            "web",
            "service",
            "command='x';network='cluster';ports=[{container_port=80,service_port=31050}]",
        );
        let free = submission(
            "web",
            "service",
            "command='x';network='cluster';ports=[{container_port=80,service_port=8080}]",
        );
        cluster.cost_of_question(|jobs| {
            assert!(matches!(jobs.submit(vec![job], Requester::SCHEDULER), Err(Refusal::Conflict(_))));
            jobs.submit(vec![free], Requester::SCHEDULER).unwrap();
        })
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
fn events_of_a_large_update_share_a_review() {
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
    // An update visits each agent four times, and its delivery two more times.
    assert!(cost < 3 * 6 * 250, "{cost}");
}

#[test]
fn agents_that_join_in_a_pause_get_tasks_only_with_a_subnet() {
    let mut cluster = ModelCluster::new(120);
    cluster.jobs.set_cluster_range("10.192.0.0/20".parse().unwrap());
    let late: Vec<_> = (0..2).filter_map(|_| cluster.agents.pop_last()).collect();
    // The range has 15 subnets.
    cluster.without_network = cluster.agents.keys().skip(14).cloned().collect();
    cluster.submit("sim", "batch", "command='x';network='cluster';array='1-20';resources.cpus=4", 3);
    cluster.agents.pop_last();
    cluster.advance(Duration::ZERO);
    cluster.agents.extend(late);
    cluster.advance(Duration::ZERO);
    assert_eq!(cluster.launched.len(), 15);
    assert!(cluster.launched.iter().all(|task| cluster.jobs.tables.subnets.contains_key(&task.agent_id)));
}

#[test]
fn agent_that_joins_in_a_pause_gets_the_directory_at_once() {
    let mut cluster = ModelCluster::new(120);
    let late: Vec<_> = (0..2).filter_map(|_| cluster.agents.pop_last()).collect();
    cluster.submit("web", "service", "command='x';network='cluster'", 3);
    for (id, info) in late {
        cluster.agents.insert(id.clone(), info);
        cluster.advance(Duration::ZERO);
        assert!(
            cluster
                .messages
                .iter()
                .any(|call| matches!(call, Call::Message { agent_id, .. } if *agent_id == id))
        );
    }
}

impl ModelCluster {
    /// Adds four portions of jobs that fit no agent, each portion in its own role.
    fn submit_portions(&mut self) {
        for number in 0..4 * FIRST_REVIEWS_PER_TURN {
            let lines = format!("command='x';resources.cpus=9;role='r{}'", number / FIRST_REVIEWS_PER_TURN);
            self.submit(&format!("j{number:04}"), "batch", &lines, 0);
        }
        self.settle();
    }

    /// Replaces the machine, and runs only a number of its turns.
    fn fail_over_for(&mut self, turns: usize) {
        let (storage, tables) = RecordStorage::load(self.store.values().cloned().collect());
        self.storage = storage;
        self.jobs = Jobs::recover(tables, HISTORY, 1, self.now);
        self.list_agents();
        for _ in 0..turns {
            let mut out = self.handle_inputs();
            self.jobs.tick(self.now, &mut out);
            for output in out {
                self.execute(output);
            }
        }
    }

    /// Gives a job the longest pause, as after a very expensive review.
    fn pause(&mut self, name: &str) {
        self.jobs.pacing.note_review(&id(name), u64::MAX, self.now);
    }

    /// Returns a full agent, and a paused service that waits for a second instance.
    fn with_paused_demand() -> Self {
        let mut cluster = Self::new(1);
        cluster.submit("first", "batch", "command='first';resources.cpus=2", 1);
        cluster.submit("web", "service", "command='web';instances=2;resources.cpus=2", 2);
        cluster.pause("web");
        cluster
    }
}

#[test]
fn leader_of_a_restored_cluster_reviews_in_portions_too() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("web", "service", "command='x'", 2);
    cluster.restore(cluster.store.clone());
    cluster.confirm();
    cluster.submit_portions();
    cluster.fail_over_for(1);
    assert_eq!(cluster.jobs.queue.queue_len(), FIRST_REVIEWS_PER_TURN);
}

#[test]
fn incomplete_queue_has_no_places_and_changes_no_roles() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit_portions();
    cluster.fail_over_for(3);
    assert!(cluster.jobs.subscription.is_connected() && !cluster.jobs.subscription.has_role(&"r1".into()));
    assert!(cluster.jobs.queue_view().queue_place(&id("j0000")).is_none());
    cluster.jobs.queue_view().predict_for_list();
    cluster.settle();
    assert!(cluster.jobs.subscription.has_role(&"r3".into()));
    assert!(cluster.jobs.queue_view().queue_place(&id("j1999")).is_some());
}

#[test]
fn ended_jobs_do_not_delay_the_first_pass() {
    let mut cluster = ModelCluster::new(1);
    let agents = std::mem::take(&mut cluster.agents);
    cluster.submit_portions();
    for name in cluster.jobs.queue.waiting_jobs() {
        cluster.jobs.stop(&name);
    }
    cluster.submit("z", "batch", "command='x'", 1);
    cluster.agents = agents;
    cluster.fail_over_for(4);
    assert!(cluster.jobs.pacing.has_deferred() && cluster.jobs.tables.tasks.has_any(&id("z")));
}

#[test]
fn teardown_stops_the_jobs_of_later_portions() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit_portions();
    cluster.fail_over_for(1);
    cluster.notify(Callback::Error("Framework has been removed".into()));
    cluster.settle();
    assert_eq!(cluster.result("j1999"), Some(JobResult::Stopped));
}

#[test]
fn teardown_stops_a_paused_job_between_two_tasks() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x';array='1-2%1'", 2);
    cluster.pause("sim");
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.notify(Callback::Error("Framework has been removed".into()));
    cluster.run(1);
    assert_eq!(cluster.result("sim"), Some(JobResult::Stopped));
}

#[test]
fn pass_launches_nothing_for_a_paused_job_that_was_stopped_or_scaled_down() {
    for is_stopped in [true, false] {
        let mut cluster = ModelCluster::with_paused_demand();
        if is_stopped {
            cluster.jobs.stop(&id("web"));
        } else {
            cluster.submit("web", "service", "command='web';instances=1;resources.cpus=2", 0);
        }
        cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
        cluster.settle();
        assert!(!cluster.jobs.queue.needs_pass());
        assert_eq!(cluster.launched.len(), 2);
    }
}

#[test]
fn overlapping_pauses_delay_a_pass_only_until_the_first_one_ends() {
    let mut cluster = ModelCluster::with_paused_demand();
    cluster.submit("other", "service", "command='x';resources.cpus=9", 0);
    cluster.settle();
    cluster.advance(MAX_REVIEW_PAUSE / 2);
    cluster.pause("other");
    cluster.jobs.stale.insert(id("other"));
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.settle();
    assert_eq!(cluster.launched.len(), 2);
    cluster.now = cluster.now + MAX_REVIEW_PAUSE / 2;
    cluster.settle();
    assert_eq!(cluster.launched.len(), 3);
}

#[test]
fn paused_service_keeps_its_place_when_the_queue_is_rebuilt() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("web", "service", "command='web';resources.cpus=4", 2);
    cluster.submit("other", "batch", "command='x';resources.cpus=4", 1);
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.settle();
    cluster.pause("web");
    cluster.jobs.rebuild_queue();
    cluster.advance(Duration::from_millis(2));
    assert!(!cluster.jobs.pacing.is_postponed(&id("web")));
    assert!(!cluster.jobs.tables.tasks.has_any(&id("other")));
}

#[test]
fn new_version_ends_the_pause_of_a_service() {
    let mut cluster = ModelCluster::with_service(1);
    cluster.pause("web");
    cluster.submit("web", "service", &format!("command='x';instances=2;{TINY}"), 0);
    cluster.settle();
    assert_eq!(cluster.jobs.tasks(&id("web")).count(), 2);
}

#[test]
fn paused_service_without_a_demand_delays_no_pass() {
    let mut cluster = ModelCluster::with_service(1);
    cluster.pause("web");
    for name in ["a", "b"] {
        cluster.jobs.stale.insert(id("web"));
        cluster.submit(name, "batch", "command='x'", 0);
        cluster.settle();
        assert!(cluster.jobs.tables.tasks.has_any(&id(name)) && cluster.jobs.pacing.is_postponed(&id("web")));
    }
}

#[test]
fn task_that_was_booked_as_lost_without_a_review_counts_again_after_its_return() {
    let mut cluster = ModelCluster::with_service(1);
    let key = cluster.jobs.tables.tasks.keys_of(&id("web")).remove(0);
    cluster.report(&cluster.first_task(), TaskState::Unreachable, |_| {});
    cluster.handle_inputs();
    cluster.jobs.queue_editor().book_with(&key, BookingTerms { is_lost: true, is_protected: false });
    cluster.report_running([cluster.first_task()]);
    cluster.settle();
    assert!(!cluster.jobs.queue.is_booked_as_lost(&key));
}

#[test]
fn end_of_a_gang_member_visits_no_others_while_a_killed_one_remains() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(size);
        cluster.submit("sim", "batch", &format!("command='slow';nodes={size}"), 2);
        let keys = cluster.jobs.tables.tasks.keys_of(&id("sim"));
        for (rank, key) in keys.iter().enumerate() {
            let cause = if rank == 0 { StopCause::Kill } else { StopCause::OtherRank };
            cluster.jobs.tables.tasks.edit(key).stop = Some(StopRequest { cause, kill_at: cluster.now });
        }
        cluster.report(&cluster.jobs.tables.tasks[&keys[1]].id.clone(), TaskState::Killed, |_| {});
        let before = cluster.jobs.visits();
        cluster.handle_inputs();
        cluster.jobs.visits() - before
    });
}

#[test]
fn loss_of_a_launch_is_written_to_the_members_of_a_gang_once() {
    assert_flat(|size| {
        let mut cluster = ModelCluster::new(size);
        cluster.pulls_hang = true;
        cluster.submit("sim", "batch", &format!("command='x';nodes={size};queue.no_requeue=true"), 1);
        let mut before = 0;
        for _ in 0..3 {
            cluster.report(&cluster.first_task(), TaskState::Dropped, |_| {});
            before = cluster.jobs.tables.tasks.edits();
            cluster.handle_inputs();
        }
        assert!(cluster.jobs.tables.tasks.values().all(|task| task.element.pending_end.is_some()));
        cluster.jobs.tables.tasks.edits() - before
    });
}
