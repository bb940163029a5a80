//! Recoveries in which the agents report several executions of batch jobs with one name.

use std::time::Duration;

use protocol::recovery::{HoldCause, RecoveryHold};
use protocol::{Resources, TaskState, UnixTime};

use super::{JobResult, ModelCluster, command, id, submission};
use crate::Requester;

const CLOCK_ERROR: Duration = Duration::from_secs(1800);
const ARRAY: &str = "command='work';array='0-9%1'";

/// The events before the second execution. The first one always fails.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Prelude {
    Plain,
    /// The restored state has the first execution.
    RecordedFailure,
    /// The user removes the first job, so the second one has another tag.
    Removal,
    /// The first job is submitted to a leader whose clock is ahead.
    WrongClock,
    RemovalAndWrongClock,
}

/// The steps of a recovery, in their order. An event happens just before one of them.
#[derive(Clone, Copy, Debug, PartialEq)]
enum RecoveryStep {
    Restore,
    /// The agent of the first execution returns, which starts the hold.
    FirstReport,
    SecondReport,
    Failover,
    Confirmation,
    End,
}

impl ModelCluster {
    /// Starts the hold of masters that have detected an older copy of their state.
    fn detect_older_copy(&mut self) {
        let restored_at = UnixTime(self.now.as_nanos());
        self.witnesses.hold = Some(RecoveryHold { cause: HoldCause::OlderCopy, restored_at, state_at: None });
        self.fail_over();
    }

    fn finish_tasks(&mut self, count: usize) {
        for _ in 0..count {
            self.report(&self.first_task(), TaskState::Finished, |_| {});
            self.run(3);
        }
    }

    /// Confirms the recovery, and lets the job `sim` run if it is held because it cannot count the tasks of a lost job.
    fn confirm_and_release(&mut self) {
        self.confirm();
        if self.jobs.tables.jobs["sim"].hold.is_some() {
            self.jobs.release_hold(&id("sim"), crate::Mandate::Member).unwrap();
            self.run(5);
        }
    }

    fn launches_of(&self, program: &str) -> usize {
        self.launched.iter().filter(|task| command(task) == program).count()
    }
}

/// Returns the number of launches of the second execution, and the result of the job.
fn recover_second_execution(
    prelude: Prelude,
    submission: RecoveryStep,
    success: RecoveryStep,
    earlier_submissions: usize,
) -> (usize, Option<JobResult>) {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("other", "batch", "command='exit 0'", 3);
    let mut copy = cluster.store.clone();
    let has_wrong_clock = matches!(prelude, Prelude::WrongClock | Prelude::RemovalAndWrongClock);
    let error = if has_wrong_clock { CLOCK_ERROR } else { Duration::ZERO };
    cluster.draining = ["a1".into()].into();
    cluster.run(1);
    cluster.now = cluster.now.with_time_of_day(cluster.now + error);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    cluster.now = cluster.now.with_time_of_day(cluster.now - error);
    assert_eq!(cluster.result("sim"), Some(JobResult::Failed));
    match prelude {
        Prelude::RecordedFailure => copy = cluster.store.clone(),
        Prelude::Removal | Prelude::RemovalAndWrongClock => cluster.jobs.remove(&id("sim")),
        Prelude::Plain | Prelude::WrongClock => {}
    }
    cluster.draining = ["a0".into()].into();
    cluster.run(2);
    cluster.submit("sim", "batch", "command='second'", 3);
    cluster.draining.clear();
    let task = cluster.first_task();
    let agents = cluster.agents.clone();
    let mut unreported = Default::default();

    use RecoveryStep::{Confirmation, End, Failover, FirstReport, Restore, SecondReport};
    for step in [Restore, FirstReport, SecondReport, Failover, Confirmation, End] {
        if step == submission {
            // These jobs get the numbers of the lost ones.
            for number in 0..earlier_submissions {
                cluster.submit(&format!("new{number}"), "batch", "command='exit 0'", 0);
            }
            cluster.submit("sim", "batch", "command='second'", 1);
        }
        if step == success {
            cluster.report(&task, TaskState::Finished, |status| status.agent_id = Some("a1".into()));
            cluster.settle();
        }
        match step {
            Restore => {
                cluster.store.clone_from(&copy);
                cluster.agents.clear();
                unreported = std::mem::take(&mut cluster.running);
                cluster.fail_over();
            }
            FirstReport => {
                cluster.agents.extend(agents.clone().pop_first());
                cluster.detect_older_copy();
            }
            SecondReport => {
                cluster.agents.clone_from(&agents);
                cluster.running.append(&mut unreported);
            }
            Failover => cluster.fail_over(),
            Confirmation => cluster.confirm(),
            End => {}
        }
        cluster.run(2);
    }
    (cluster.launches_of("second"), cluster.result("sim"))
}

#[test]
fn resubmitted_job_continues_the_last_execution_of_its_name() {
    use Prelude::{Plain, RecordedFailure, Removal, RemovalAndWrongClock, WrongClock};
    use RecoveryStep::{Confirmation, End, Failover, FirstReport, Restore, SecondReport};
    let mut failures = Vec::new();
    for prelude in [Plain, RecordedFailure, Removal, WrongClock, RemovalAndWrongClock] {
        for (submission, earlier) in
            [(FirstReport, 0), (FirstReport, 3), (SecondReport, 0), (Confirmation, 0)]
        {
            for success in [Restore, Failover, Confirmation, End] {
                let outcome = recover_second_execution(prelude, submission, success, earlier);
                if outcome != (1, Some(JobResult::Succeeded)) {
                    failures.push(format!("{prelude:?} {submission:?} {earlier} {success:?}: {outcome:?}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn new_file_does_not_get_the_result_of_a_lost_version_with_its_number() {
    for (precedes_hold, error) in [(false, Duration::ZERO), (true, Duration::ZERO), (true, CLOCK_ERROR)] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("sim", "batch", "command='exit 3'", 3);
        let copy = cluster.store.clone();
        cluster.now = cluster.now.with_time_of_day(cluster.now + error);
        cluster.submit("sim", "batch", "command='exit 0'", 3);
        cluster.now = cluster.now.with_time_of_day(cluster.now - error);
        let agents = std::mem::take(&mut cluster.agents);
        cluster.store = copy;
        cluster.fail_over();
        if !precedes_hold {
            cluster.detect_older_copy();
        }
        cluster.submit("sim", "batch", "command='third'", 1);
        cluster.agents = agents;
        if precedes_hold {
            cluster.detect_older_copy();
        }
        cluster.run(1);
        cluster.confirm_and_release();
        assert_eq!(cluster.census(command), "third", "precedes the hold: {precedes_hold}, {error:?}");
    }
}

#[test]
fn job_that_waits_in_an_older_copy_does_not_get_the_result_of_an_earlier_execution() {
    for removes in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("sim", "batch", "command='exit 0'", 3);
        if removes {
            cluster.jobs.remove(&id("sim"));
        }
        cluster.draining = ["a0".into()].into();
        cluster.run(2);
        cluster.submit("sim", "batch", "command='exit 0'", 3);
        cluster.detect_older_copy();
        cluster.draining.clear();
        cluster.confirm();
        assert_eq!(cluster.launches_of("exit 0"), 2, "removes: {removes}");
    }
}

#[test]
fn resubmitted_job_continues_its_execution_after_a_second_recovery_during_the_hold() {
    for submits_again in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("other", "batch", "command='exit 3'", 3);
        let backup = cluster.store.clone();
        cluster.submit("sim", "batch", "command='exit 0'", 3);
        cluster.restore(backup);
        cluster.submit("sim", "batch", "command='exit 0'", 1);
        cluster.restore(cluster.store.clone());
        if submits_again {
            cluster.submit("sim", "batch", "command='exit 0'", 1);
        }
        cluster.confirm();
        let outcome = (cluster.launches_of("exit 0"), cluster.result("sim"));
        assert_eq!(outcome, (1, Some(JobResult::Succeeded)), "submits again: {submits_again}");
    }
}

#[test]
fn job_from_the_backup_of_a_hold_does_not_get_the_result_of_a_later_execution() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("other", "batch", "command='exit 3'", 3);
    cluster.restore(cluster.store.clone());
    cluster.submit("sim", "batch", "command='work'", 1);
    let backup = cluster.store.clone();
    cluster.confirm();
    cluster.jobs.stop(&id("sim"));
    cluster.run(3);
    cluster.submit("sim", "batch", "command='work'", 2);
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(2);
    cluster.restore(backup);
    cluster.confirm();
    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (2, Some(JobResult::Stopped)));
}

#[test]
fn adopted_task_that_has_finished_does_not_run_again_after_the_next_recovery() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    let backup = cluster.store.clone();
    cluster.submit("sim", "batch", "command='work'", 2);
    cluster.restore(backup);
    cluster.submit("sim", "batch", "command='work'", 1);
    cluster.confirm();
    let backup = cluster.store.clone();
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(2);
    cluster.restore(backup);
    cluster.confirm();
    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (1, Some(JobResult::Succeeded)));
}

#[test]
fn resubmitted_job_continues_a_restart_that_appends_to_its_output_files() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("other", "batch", "command='exit 3'", 3);
    let backup = cluster.store.clone();
    let file = "command='work';workplace='shared';user='ann';cwd='/home/ann';streams.stdout='out'";
    cluster.submit("sim", "batch", file, 2);
    cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.exit_status = Some(1));
    cluster.run(2);
    cluster.jobs.restart(&id("sim"), Requester::SCHEDULER).unwrap();
    cluster.run(2);
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(2);
    cluster.restore(backup);
    cluster.submit("sim", "batch", file, 1);
    cluster.confirm();
    assert_eq!((cluster.launched.len(), cluster.result("sim")), (3, Some(JobResult::Succeeded)));
}

#[test]
fn job_that_an_older_copy_has_accepted_is_not_superseded_by_earlier_executions() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    let copy = cluster.store.clone();
    for _ in 0..2 {
        cluster.submit("sim", "batch", "command='exit 3'", 3);
    }
    let agents = std::mem::take(&mut cluster.agents);
    cluster.store = copy;
    cluster.fail_over();
    cluster.submit("sim", "batch", "command='repaired'", 1);
    cluster.agents = agents;
    cluster.detect_older_copy();
    cluster.run(1);
    cluster.confirm();
    assert_eq!(cluster.census(command), "repaired");
}

#[test]
fn new_file_does_not_get_the_result_of_a_job_with_its_number_from_an_earlier_restore() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    let backup = cluster.store.clone();
    for file in ["command='exit 0'", "command='third'"] {
        let agents = std::mem::take(&mut cluster.agents);
        cluster.restore(backup.clone());
        cluster.submit("sim", "batch", file, 1);
        cluster.agents = agents;
        cluster.run(1);
        cluster.confirm_and_release();
    }
    assert_eq!(cluster.census(command), "third");
}

#[test]
fn array_retains_the_results_of_all_its_continuations() {
    for (has_record, saves_hold) in [(true, false), (false, false), (true, true), (false, true)] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit(if has_record { "sim" } else { "other" }, "batch", "command='exit 3'", 3);
        let mut backup = cluster.store.clone();
        cluster.submit("sim", "batch", ARRAY, 2);
        for round in 0..3 {
            cluster.finish_tasks(3);
            cluster.restore(backup.clone());
            if round == 0 || !saves_hold {
                cluster.submit("sim", "batch", ARRAY, 1);
            }
            if round == 0 && saves_hold {
                backup = cluster.store.clone();
            }
            cluster.confirm();
        }
        cluster.finish_tasks(1);
        let outcome = (cluster.launches_of("work"), cluster.result("sim"));
        assert_eq!(outcome, (10, Some(JobResult::Succeeded)), "{has_record} {saves_hold}");
    }
}

#[test]
fn lost_version_does_not_supersede_a_job_from_after_the_restore() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    let backup = cluster.store.clone();
    for _ in 0..2 {
        cluster.submit("sim", "batch", "command='exit 3'", 3);
    }
    cluster.restore(backup);
    cluster.submit("sim", "batch", ARRAY, 1);
    cluster.confirm();
    cluster.finish_tasks(5);
    cluster.restore(cluster.store.clone());
    cluster.confirm();
    assert_eq!(cluster.result("sim"), None);
    cluster.finish_tasks(5);
    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (10, Some(JobResult::Succeeded)));
}

#[test]
fn job_with_a_changed_time_limit_retains_its_results() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", ARRAY, 2);
    let backup = cluster.store.clone();
    cluster.submit("sim", "batch", &format!("{ARRAY};time_limit='2h'"), 2);
    cluster.finish_tasks(10);
    cluster.restore(backup);
    cluster.confirm();
    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (10, Some(JobResult::Succeeded)));
}

#[test]
fn job_with_an_open_size_continues_with_another_size_unless_its_file_sets_one() {
    for (awaits_agents, change, launches) in [(true, "", 1), (false, "", 1), (false, "resources.mem=200", 2)]
    {
        let cluster = &mut ModelCluster::new(2);
        cluster.agents.values_mut().last().unwrap().resources += Resources::parse("cpus:4").unwrap();
        cluster.submit("other", "batch", "command='exit 3'", 3);
        let backup = cluster.store.clone();
        let submit = |cluster: &mut ModelCluster, change: &str| {
            let file = format!("command='exit 0';workplace='shared';resources.cpus=2;{change}");
            let mut job = submission("sim", "batch", &file);
            job.is_size_open = change.is_empty();
            cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
            cluster.run(3);
        };
        submit(cluster, "");
        let late = if awaits_agents { None } else { cluster.agents.pop_last() };
        cluster.restore(backup);
        submit(cluster, change);
        cluster.agents.extend(late);
        cluster.run(1);
        cluster.confirm_and_release();
        assert_eq!(cluster.launched.len() - 1, launches, "awaits the agents: {awaits_agents}, {change}");
    }
}

const DATABASE: &str = "command='serve';network='cluster'";

impl ModelCluster {
    fn with_one_ended_job() -> Self {
        let mut cluster = Self::new(1);
        cluster.submit("other", "batch", "command='exit 3'", 3);
        cluster
    }

    /// Submits the job `sim` as the API does, and reports whether it has joined the network `cluster`.
    fn submit_client(&mut self, kind: &str, lines: &str) -> bool {
        let mut job = submission("sim", kind, lines);
        self.jobs.set_policy(&access::AccessPolicy::default());
        if lines.contains("network=") {
            job.record_named_network();
        } else {
            self.jobs.admission(Requester::SCHEDULER).choose_network(&mut job);
        }
        let has_joined = job.spec.task.joins_cluster_network();
        self.jobs.at(self.now).submit(vec![job], Requester::SCHEDULER).unwrap();
        self.run(3);
        has_joined
    }
}

#[test]
fn job_from_the_cluster_network_continues_in_the_network_of_its_host() {
    for (change, launches) in [("", 1), ("network='host'", 2)] {
        let mut cluster = ModelCluster::with_one_ended_job();
        let backup = cluster.store.clone();
        cluster.submit("db", "service", DATABASE, 2);
        assert!(cluster.submit_client("batch", "command='exit 0'"));
        let agents = std::mem::take(&mut cluster.agents);
        cluster.restore(backup);
        assert!(!cluster.submit_client("batch", &format!("command='exit 0';{change}")));
        cluster.agents = agents;
        cluster.run(1);
        cluster.confirm_and_release();
        assert_eq!(cluster.launches_of("exit 0"), launches, "{change}");
    }
}

#[test]
fn job_from_the_network_of_its_host_continues_in_the_cluster_network() {
    for (change, launches) in [("", 1), ("network='cluster'", 2)] {
        let mut cluster = ModelCluster::with_one_ended_job();
        let backup = cluster.store.clone();
        assert!(!cluster.submit_client("batch", "command='exit 0'"));
        cluster.restore(backup);
        cluster.submit("db", "service", DATABASE, 2);
        assert!(cluster.submit_client("batch", &format!("command='exit 0';{change}")));
        cluster.confirm_and_release();
        assert_eq!(cluster.launches_of("exit 0"), launches, "{change}");
    }
}

#[test]
fn job_starts_over_in_the_cluster_network_if_its_file_no_longer_names_the_host() {
    let mut cluster = ModelCluster::with_one_ended_job();
    cluster.submit("db", "service", DATABASE, 2);
    let backup = cluster.store.clone();
    assert!(!cluster.submit_client("batch", "command='exit 0';network='host'"));
    cluster.restore(backup);
    assert!(cluster.submit_client("batch", "command='exit 0'"));
    cluster.confirm_and_release();
    assert_eq!(cluster.launches_of("exit 0"), 2);
}

#[test]
fn job_continues_if_its_file_spells_out_the_chosen_network() {
    let mut cluster = ModelCluster::with_one_ended_job();
    let backup = cluster.store.clone();
    cluster.submit("db", "service", DATABASE, 2);
    assert!(cluster.submit_client("batch", "command='exit 0'"));
    cluster.restore(backup);
    assert!(cluster.submit_client("batch", "command='exit 0';network='cluster'"));
    cluster.confirm();
    assert_eq!(cluster.launches_of("exit 0"), 1);
}

#[test]
fn resubmitted_job_joins_the_network_of_its_lost_tasks() {
    let schedule = "command='exit 0';schedule.interval='R1//PT60S'";
    for (kind, file) in [("batch", "command='exit 0'"), ("scheduled", schedule)] {
        let mut cluster = ModelCluster::with_one_ended_job();
        let backup = cluster.store.clone();
        cluster.submit("db", "service", DATABASE, 2);
        assert!(cluster.submit_client(kind, file));
        cluster.run(70);
        assert_eq!(cluster.launches_of("exit 0"), 1, "{kind}");
        cluster.restore(backup);
        assert!(cluster.submit_client(kind, file), "{kind}");
    }
}

#[test]
fn settled_execution_does_not_become_a_predecessor_in_the_next_recovery() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("other", "batch", "command='exit 3'", 3);
    let copy = cluster.store.clone();
    cluster.submit("sim", "batch", "command='exit 0'", 3);
    let agents = std::mem::take(&mut cluster.agents);
    cluster.store = copy;
    cluster.fail_over();
    cluster.submit("takes-the-number", "batch", "command='exit 3'", 1);
    cluster.agents = agents;
    cluster.detect_older_copy();
    cluster.run(1);
    cluster.confirm();
    cluster.draining = ["a0".into()].into();
    cluster.run(2);

    cluster.submit("sim", "batch", "command='exit 0'", 3);
    cluster.detect_older_copy();
    cluster.draining.clear();
    cluster.confirm_and_release();

    assert_eq!(cluster.launches_of("exit 0"), 2);
}

#[test]
fn execution_of_an_older_copy_is_continued_although_a_lost_one_has_a_higher_number() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("other", "batch", "command='exit 4'", 3);
    let copy = cluster.store.clone();
    cluster.submit("filler", "batch", "command='exit 4'", 3);
    cluster.submit("sim", "batch", "command='exit 3'", 3);
    cluster.store.clone_from(&copy);
    cluster.fail_over();
    cluster.submit("sim", "batch", "command='exit 0'", 3);

    cluster.restore(copy);
    cluster.submit("sim", "batch", "command='exit 0'", 1);
    cluster.confirm();

    assert_eq!((cluster.launches_of("exit 0"), cluster.result("sim")), (1, Some(JobResult::Succeeded)));
}

#[test]
fn array_continues_if_an_older_agent_has_run_its_last_task() {
    let file = "command='work';array='0-1%1'";
    let mut cluster = ModelCluster::with_one_ended_job();
    let backup = cluster.store.clone();
    cluster.submit("web", "service", DATABASE, 2);
    assert!(cluster.submit_client("batch", file));
    cluster.finish_tasks(1);
    let last = cluster.first_task();
    let origin = cluster.running.get_mut(&last).unwrap().info.supervision.origin.as_mut().unwrap();
    origin.work.submitted_fingerprint = None;
    cluster.finish_tasks(1);
    let agents = std::mem::take(&mut cluster.agents);

    cluster.restore(backup);
    assert!(!cluster.submit_client("batch", file));
    cluster.agents = agents;
    cluster.run(1);
    cluster.confirm();

    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (2, Some(JobResult::Succeeded)));
}

#[test]
fn array_retains_the_results_from_both_of_its_networks() {
    let mut cluster = ModelCluster::with_one_ended_job();
    let backup = cluster.store.clone();
    assert!(!cluster.submit_client("batch", ARRAY));

    for change in ["", "network='cluster'"] {
        cluster.finish_tasks(3);
        cluster.restore(backup.clone());
        cluster.submit("web", "service", DATABASE, 2);
        assert!(cluster.submit_client("batch", &format!("{ARRAY};{change}")));
        cluster.confirm();
    }
    cluster.finish_tasks(4);

    assert_eq!((cluster.launches_of("work"), cluster.result("sim")), (10, Some(JobResult::Succeeded)));
}

#[test]
fn job_whose_first_submission_had_a_wrong_clock_repeats_no_task_in_a_second_recovery() {
    let cluster = &mut ModelCluster::new(1);
    cluster.now = cluster.now.with_time_of_day(cluster.now + CLOCK_ERROR);
    cluster.submit("sim", "batch", ARRAY, 2);
    cluster.finish_tasks(2);
    cluster.now = cluster.now.with_time_of_day(cluster.now - CLOCK_ERROR);
    for finished in [2, 1] {
        cluster.restore(Default::default());
        cluster.submit("sim", "batch", ARRAY, 1);
        cluster.confirm();
        cluster.finish_tasks(finished);
    }
    assert_eq!(cluster.launches_of("work"), 5);
    cluster.assert_explains("sim", "release");
}
