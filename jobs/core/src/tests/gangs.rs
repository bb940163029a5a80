//! The time between the end of one rank and the ends of the others.

use libactor::Machine;
use protocol::task::StatusCause;
use protocol::{Reason, TaskState};

use super::{JobResult, ModelCluster, id, variable};
use crate::{JobPart, Output, Requester};

/// Returns a job whose rank 0 has failed, while rank 1 has not started and has not been killed yet.
fn with_failed_rank(lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(2);
    cluster.submit("train", "batch", &format!("command='work';nodes=2;{lines}"), 60);
    cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.exit_status = Some(1));
    cluster.handle_inputs();
    let other = cluster.jobs.tables.tasks.edit_all_in_memory().next().unwrap();
    assert!(other.element.pending_end.is_some());
    other.started_at = None;
    cluster
}

#[test]
fn lost_launch_of_another_rank_delays_and_counts_the_restart() {
    let mut cluster = with_failed_rank("");
    cluster.report(&cluster.first_task(), TaskState::Dropped, |_| {});
    cluster.settle();
    assert!(cluster.jobs.job(&id("train")).next_retry().is_some());
    cluster.run(10);
    assert_eq!(variable(&cluster.launched[2], "MESETA_RESTART_COUNT"), "1");
}

#[test]
fn lost_launch_of_another_rank_does_not_repeat_a_job_with_no_requeue() {
    let mut cluster = with_failed_rank("queue.no_requeue=true");
    cluster.report(&cluster.first_task(), TaskState::Dropped, |_| {});
    cluster.run(10);
    assert_eq!((cluster.result("train"), cluster.launched.len()), (Some(JobResult::Failed), 2));
}

#[test]
fn launch_that_fails_for_all_ranks_is_published_once() {
    let mut cluster = ModelCluster::new(3);
    cluster.submit("train", "batch", "command='work';nodes=3", 2);
    for task in cluster.jobs.tables.tasks.edit_all_in_memory() {
        task.started_at = None;
    }
    for rank in cluster.running_ids() {
        cluster
            .report(&rank, TaskState::Failed, |status| status.reason = Some(Reason::ContainerLaunchFailed));
    }
    cluster.settle();
    assert_eq!(cluster.jobs.tables.jobs["train"].tally.failed_attempts, 1);
}

#[test]
fn stop_does_not_hide_the_failure_of_a_rank() {
    let first = Some([(0, 0)].into_iter().collect());
    for (lines, elements, result) in [
        ("", None, JobResult::Failed),
        ("array='0-0'", first, JobResult::Failed),
        ("retries=1", None, JobResult::Stopped),
    ] {
        let mut cluster = with_failed_rank(lines);
        cluster.jobs.stop_part(&JobPart { name: id("train"), elements }).unwrap();
        cluster.run(5);
        assert_eq!(cluster.result("train"), Some(result), "{lines}");
    }
}

#[test]
fn requeue_replaces_the_failure_of_a_rank() {
    let mut cluster = with_failed_rank("");
    cluster.jobs.requeue(&id("train").into(), Requester::SCHEDULER).unwrap();
    cluster.run(5);
    assert_eq!((cluster.result("train"), cluster.running.len()), (None, 2));
    assert_eq!(variable(&cluster.launched[2], "MESETA_RESTART_COUNT"), "1");
}

#[test]
fn launch_error_of_a_stopped_rank_does_not_excuse_the_failure() {
    let mut cluster = with_failed_rank("");
    let other = cluster.first_task();
    cluster.report(&other, TaskState::Failed, |status| status.reason = Some(Reason::ContainerLaunchFailed));
    cluster.run(10);
    assert_eq!((cluster.result("train"), cluster.launched.len()), (Some(JobResult::Failed), 2));
}

/// Takes a backup while the failure of rank 0 is pending, and restores it after further events.
fn recovered_after(lines: &str, events: impl FnOnce(&mut ModelCluster)) -> ModelCluster {
    let mut cluster = with_failed_rank(lines);
    let mut outputs = Vec::new();
    cluster.jobs.tick(cluster.now, &mut outputs);
    let Some(Output::Persist(changes)) = outputs.pop() else { panic!("the failure must be stored") };
    cluster.persist(changes);
    let backup = cluster.store.clone();
    events(&mut cluster);
    cluster.restore(backup);
    cluster.confirm();
    cluster
}

#[test]
fn recovery_retains_the_failure_of_a_rank() {
    let cluster =
        recovered_after("", |cluster| cluster.report(&cluster.first_task(), TaskState::Killed, |_| {}));
    assert_eq!((cluster.result("train"), cluster.launched.len()), (Some(JobResult::Failed), 2));
}

#[test]
fn recovery_excuses_a_failure_that_preceded_a_fault_of_the_cluster() {
    let mut cluster =
        recovered_after("", |cluster| cluster.report(&cluster.first_task(), TaskState::Dropped, |_| {}));
    cluster.run(10);
    assert_eq!((cluster.result("train"), cluster.launched.len()), (None, 4));
}

#[test]
fn recovery_leaves_a_retry_after_the_failures_of_two_ranks() {
    let mut cluster = recovered_after("retries=1", |cluster| {
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.exit_status = Some(1));
    });
    cluster.run(10);
    assert_eq!((cluster.result("train"), cluster.launched.len()), (None, 4));
}

#[test]
fn recovery_adopts_the_ranks_that_have_followed_a_pending_failure() {
    let cluster = recovered_after("", |cluster| {
        cluster.report(&cluster.first_task(), TaskState::Dropped, |_| {});
        cluster.run(10);
    });
    assert_eq!((cluster.result("train"), cluster.launched.len()), (None, 4));
    assert_eq!(cluster.jobs.tables.tasks(&id("train")).count(), 2);
}

/// Returns a job with a follower. Its rank 0 has ended, and a new leader waits for rank 1 on `a1`.
fn after_rank_0(lines: &str, state: TaskState) -> ModelCluster {
    let mut cluster = ModelCluster::new(3);
    cluster.submit("train", "batch", &format!("command='slow';nodes=2;{lines}"), 60);
    cluster.submit("publish", "batch", "command='exit 0';after=['train']", 1);
    cluster.report(&cluster.first_task(), state, |_| {});
    cluster.run(1);
    cluster.fail_over();
    cluster.run(1);
    cluster
}

#[test]
fn gang_runs_again_however_rank_0_ends_before_the_loss_of_a_node_is_known() {
    let losses: [fn(&mut ModelCluster); 3] = [
        |cluster| {
            cluster.report(&cluster.first_task(), TaskState::Gone, |status| {
                status.reason = Some(Reason::AgentRestarted)
            })
        },
        |cluster| {
            cluster.report(&cluster.first_task(), TaskState::Killed, |status| {
                status.reason = Some(Reason::AgentDraining)
            })
        },
        |cluster| cluster.partition("a1", |cluster| cluster.run(5)),
    ];
    for lines in ["steps={}", "end_with_rank_0=true", "steps={};array='1-1'", ""] {
        for state in [TaskState::Finished, TaskState::Failed] {
            for lose_node in losses {
                let mut cluster = after_rank_0(lines, state);
                lose_node(&mut cluster);
                cluster.run(10);
                assert_eq!((cluster.result("train"), cluster.launched.len()), (None, 4), "{lines} {state}");
                assert_eq!(variable(&cluster.launched[2], "MESETA_RESTART_COUNT"), "1");
                assert_eq!(cluster.jobs.tables.jobs["train"].tally.succeeded, 0);
                assert!(cluster.ended_rows.is_empty());
            }
        }
    }
}

const INTERRUPTION: Option<StatusCause> = Some(StatusCause::Interruption);

#[test]
fn script_succeeds_only_if_its_other_nodes_have_lasted_until_their_stop() {
    for (state, cause, result) in [
        (TaskState::Killed, INTERRUPTION, JobResult::Succeeded),
        (TaskState::Killed, None, JobResult::Failed),
        (TaskState::Failed, None, JobResult::Failed),
    ] {
        let mut cluster = after_rank_0("steps={}", TaskState::Finished);
        cluster.report(&cluster.first_task(), state, |status| status.cause = cause);
        cluster.run(5);
        assert_eq!([cluster.result("train"), cluster.result("publish")], [Some(result); 2]);
    }
}

#[test]
fn stop_does_not_confirm_the_success_of_rank_0() {
    let mut cluster = after_rank_0("steps={}", TaskState::Finished);
    cluster.jobs.stop(&id("train"));
    cluster.partition("a1", |cluster| cluster.run(5));
    assert_eq!(cluster.result("train"), Some(JobResult::Stopped));
}

#[test]
fn recovery_retains_the_success_of_rank_0() {
    let mut cluster = after_rank_0("steps={}", TaskState::Finished);
    let backup = cluster.store.clone();
    cluster.report(&cluster.first_task(), TaskState::Killed, |status| status.cause = INTERRUPTION);
    cluster.restore(backup);
    cluster.confirm();
    assert_eq!(cluster.result("train"), Some(JobResult::Succeeded));
}

#[test]
fn step_that_a_time_limit_cuts_short_fails_its_job() {
    let mut cluster = after_rank_0("steps={}", TaskState::Finished);
    cluster.report(&cluster.first_task(), TaskState::Failed, |status| {
        status.reason = Some(Reason::MaxCompletionTimeReached)
    });
    cluster.run(5);
    assert_eq!(cluster.result("train"), Some(JobResult::Failed));
}

#[test]
fn limit_of_one_rank_decides_although_another_rank_has_noticed_it_first() {
    let limits =
        [(Reason::MaxCompletionTimeReached, "timeout"), (Reason::ContainerLimitationMemory, "out_of_memory")];
    for (reason, state) in limits {
        let mut cluster = with_failed_rank("");
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.reason = Some(reason));
        cluster.run(5);
        assert_eq!(cluster.final_states(), state);
    }
}

#[test]
fn gang_with_no_requeue_starts_again_only_if_no_rank_has_started() {
    for (dropped, launches) in [(1, 2), (2, 4)] {
        let mut cluster = ModelCluster { pulls_hang: true, ..ModelCluster::new(2) };
        cluster.submit("train", "batch", "command='work';nodes=2;queue.no_requeue=true", 2);
        for rank in cluster.running_ids().iter().take(dropped) {
            cluster.report(rank, TaskState::Dropped, |_| {});
        }
        cluster.run(10);
        assert_eq!(cluster.launched.len(), launches);
        assert_eq!(cluster.jobs.tables.ended_runs(&id("train"), 0), 0);
    }
}

#[test]
fn gang_with_more_containers_than_one_call_can_launch_is_refused() {
    let sidecars: Vec<_> = (0..5).map(|number| format!("{{name='s{number}',command='x'}}")).collect();
    let lines = format!("command='x';nodes=10000;sidecars=[{}]", sidecars.join(","));
    let refusal = ModelCluster::new(1).try_submit("sim", "batch", &lines).unwrap_err();
    assert!(refusal.to_string().contains("at most 50000 can start together"), "{refusal}");
}

#[test]
fn history_of_a_large_gang_retains_its_first_ranks() {
    let cluster = &mut ModelCluster::new(1100);
    cluster.submit("sim", "batch", "command='exit 0';nodes=1100", 3);
    let ranks: Vec<u32> = cluster.jobs.tables.ended.values().map(|task| task.position).collect();
    assert!(ranks.len() < 1100 && ranks.into_iter().take(1000).eq(0..1000));
}

#[test]
fn container_of_a_small_job_with_steps_has_the_list_of_nodes() {
    let mut cluster = ModelCluster::new(2);
    cluster.submit("mpi", "batch", "command='x';nodes=2;resources.cpus=2;steps={}", 1);
    assert_eq!(variable(&cluster.launched[1], "SLURM_JOB_NODELIST"), "a[0-1]");
    assert_eq!(variable(&cluster.launched[1], "SLURM_TASKS_PER_NODE"), "2(x2)");
}

#[test]
fn finished_script_runs_again_after_the_loss_of_a_node_only_if_a_step_was_cut_short() {
    for (undisturbed, launches) in [(2, 2), (1, 4)] {
        let mut cluster = ModelCluster::new(3);
        cluster.submit("train", "batch", "command='slow';nodes=2;steps={}", 60);
        let steps = protocol::step_history::StepHistory {
            count: 2,
            undisturbed,
            script_rss_bytes: Some(1),
            ..Default::default()
        };
        cluster.report(&cluster.first_task(), TaskState::Finished, |status| {
            status.usage.get_or_insert_default().steps = Some(steps.into());
        });
        cluster.run(1);
        cluster.partition("a1", |cluster| cluster.run(5));
        cluster.run(10);
        assert_eq!(cluster.launched.len(), launches);
        assert_eq!(cluster.result("train"), (launches == 2).then_some(JobResult::Succeeded));
    }
}
