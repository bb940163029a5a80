//! The hold after a restore, its confirmation, and the adoption of tasks and volumes.

use std::collections::{BTreeMap, BTreeSet};

use api::recovery::Confirmation;
use protocol::recovery::{HoldCause, RecoveryHold};
use protocol::store::StoreEntry;
use protocol::{Reason, TaskState, UnixTime};

use super::{JobResult, ModelCluster, command, id, variable};
use crate::Requester;

const DATABASE: &str = "command='db';volumes=[{path='data',size=5}]";

impl ModelCluster {
    /// Restores a store, and checks that nothing happens for a while, also through a failover.
    pub(super) fn restore(&mut self, store: BTreeMap<String, StoreEntry>) {
        let cause = if store.is_empty() { HoldCause::NoState } else { HoldCause::Backup };
        self.store = store;
        self.witnesses.hold =
            Some(RecoveryHold { cause, restored_at: UnixTime(self.now.as_nanos()), state_at: None });
        self.assert_untouched(|cluster| {
            for _ in 0..2 {
                cluster.fail_over();
                cluster.run(5);
            }
        });
    }

    #[track_caller]
    fn assert_untouched(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let snapshot =
            |cluster: &Self| (cluster.launched.len(), cluster.running_ids(), cluster.agents.clone());
        let before = snapshot(self);
        meanwhile(self);
        assert_eq!(snapshot(self), before);
    }

    fn confirm_with(&mut self, choice: Confirmation) {
        self.jobs.at(self.now).confirm_recovery(choice, Requester::SCHEDULER).unwrap();
        self.run(5);
        self.fail_over();
        self.report_running(self.running_ids());
        self.run(20);
        let ids: BTreeSet<_> = self.launched.iter().map(|task| &task.task_id).collect();
        assert_eq!(ids.len(), self.launched.len(), "an ID was used twice");
    }

    pub(super) fn confirm(&mut self) {
        self.confirm_with(Confirmation::default());
    }

    #[track_caller]
    pub(super) fn assert_reports(&self, part: &str) {
        let differences = self.jobs.recovery().report().differences;
        assert!(
            differences.iter().any(|one| format!("{} {}", one.name, one.finding).contains(part)),
            "{differences:#?}"
        );
    }

    fn end_first(&mut self, state: TaskState) {
        self.report(&self.first_task(), state, |_| {});
        self.run(3);
    }
}

#[test]
fn array_continues_where_the_agents_have_left_it() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='work';array='0-5%2'", 2);
    let backup = cluster.store.clone();
    for state in [TaskState::Finished, TaskState::Failed, TaskState::Finished] {
        cluster.end_first(state);
    }
    cluster.restore(backup);
    cluster.assert_explains("sim", "meseta cluster recovery status");
    cluster.assert_reports("sim has finished tasks: 2 succeeded, 1 failed");
    // This end overtakes the next inventory.
    let agent_id = cluster.running[&cluster.first_task()].info.agent_id.clone();
    cluster.report(&cluster.first_task(), TaskState::Finished, |status| status.agent_id = Some(agent_id));
    cluster.settle();
    cluster.confirm();
    cluster.end_first(TaskState::Finished);
    cluster.end_first(TaskState::Finished);
    assert_eq!(cluster.launched.len(), 6);
    assert_eq!(cluster.jobs.tables.jobs["sim"].tally.succeeded, 5);
    assert_eq!(cluster.result("sim"), Some(JobResult::Failed));
}

#[test]
fn finished_chain_runs_again_only_on_request() {
    for (rerun, launches) in [(false, 2), (true, 4)] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("first", "batch", "command='exit 0'", 0);
        cluster.submit("second", "batch", "command='exit 0';after=['first']", 1);
        let backup = cluster.store.clone();
        cluster.run(5);
        cluster.restore(backup);
        cluster.confirm_with(Confirmation { rerun, ..Confirmation::default() });
        assert_eq!(cluster.result("second"), Some(JobResult::Succeeded));
        assert_eq!(cluster.launched.len(), launches);
    }
}

#[test]
fn launch_that_has_never_reached_its_agent_is_repeated_after_a_restore() {
    for lines in ["command='work'", "command='work';queue.no_requeue=true"] {
        let cluster = &mut ModelCluster { pulls_hang: true, ..ModelCluster::new(1) };
        cluster.submit("sim", "batch", lines, 2);
        cluster.running.clear();
        cluster.restore(cluster.store.clone());
        cluster.confirm();
        assert_eq!(cluster.running.len(), 1, "{lines}");
    }
}

#[test]
fn task_without_a_trace_holds_its_job() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='work'", 2);
    let backup = cluster.store.clone();
    cluster.end_first(TaskState::Finished);
    for ledger in cluster.witnesses.ledgers.values_mut() {
        ledger.pages.clear();
        ledger.dropped_until = Some(UnixTime(0));
    }
    cluster.restore(backup);
    cluster.assert_reports("no agent has a record");
    cluster.assert_untouched(ModelCluster::confirm);
    cluster.assert_explains("sim", "release");
}

#[test]
fn missing_agent_prevents_the_confirmation_or_holds_waiting_jobs() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='work';array='0-3%1'", 2);
    cluster.witnesses.missing_agents = 1;
    cluster.restore(cluster.store.clone());
    assert!(cluster.jobs.confirm_recovery(Confirmation::default(), Requester::SCHEDULER).is_err());
    cluster.confirm_with(Confirmation { without_missing_agents: true, ..Confirmation::default() });
    cluster.end_first(TaskState::Finished);
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn jobs_that_were_stopped_or_removed_stay_stopped() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", DATABASE, 2);
    cluster.submit("sim", "batch", "command='work';array='0-3%1'", 2);
    let backup = cluster.store.clone();
    cluster.jobs.remove(&id("db"));
    cluster.jobs.stop(&id("sim"));
    cluster.run(20);
    cluster.restore(backup);
    cluster.assert_reports("db no longer has its volume");
    cluster.assert_untouched(ModelCluster::confirm);
    assert_eq!([cluster.result("db"), cluster.result("sim")], [Some(JobResult::Stopped); 2]);
}

#[test]
fn newer_version_serves_until_its_file_returns_or_the_operator_reverts() {
    for newer in ["command='new';instances=2", "command='old';instances=3", "command='old';instances=1"] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("web", "service", "command='old';instances=2", 20);
        let backup = cluster.store.clone();
        cluster.submit("web", "service", newer, 60);
        cluster.restore(backup.clone());
        assert!(cluster.running.keys().all(|id| cluster.jobs.tables().task(id).unwrap().1.is_serving()));
        cluster.assert_untouched(|cluster| {
            cluster.confirm();
            cluster.assert_explains("web", "submit its current file");
            assert!(cluster.jobs.scale(&id("web"), 5, Requester::SCHEDULER).is_err());
            cluster.submit("web", "service", newer, 30);
        });
        assert_eq!(cluster.jobs.explainer().explain(&id("web")), "");
        cluster.restore(backup);
        cluster.confirm_with(Confirmation { revert: true, ..Confirmation::default() });
        cluster.run(60);
        assert_eq!(cluster.census(command), "old old");
    }
}

#[test]
fn schedule_and_its_child_repeat_no_run() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("tick", "scheduled", "command='exit 0';schedule.interval='R4//PT60S'", 0);
    cluster.submit("tock", "scheduled", "command='exit 0';schedule.parents=['tick']", 1);
    let backup = cluster.store.clone();
    cluster.run(130);
    cluster.restore(backup);
    cluster.assert_reports("tick has started 2 runs, up to number 3");
    cluster.assert_untouched(ModelCluster::confirm);
    cluster.run(200);
    let runs: Vec<_> = cluster.launched.iter().map(|task| variable(task, "MESETA_JOB")).collect();
    assert_eq!(runs.join(" "), "tick:1 tock:1 tick:2 tock:2 tick:3 tock:3 tick:4 tock:4");
}

#[test]
fn unknown_tasks_keep_their_resources_until_the_operator_kills_them() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("big", "service", "command='big';resources.cpus=4", 2);
    cluster.restore(BTreeMap::new());
    cluster.assert_untouched(|cluster| {
        cluster.confirm();
        cluster.run(120);
        cluster.submit("next", "service", "command='next'", 5);
    });
    cluster.assert_reports("big runs 1 unknown task on a0");
    cluster.confirm_with(Confirmation { kill_unknown: true, ..Confirmation::default() });
    assert_eq!(cluster.census(command), "next");
}

#[test]
fn resubmitted_jobs_adopt_their_tasks_before_and_after_the_confirmation() {
    for confirms_first in [false, true] {
        let cluster = &mut ModelCluster::new(2);
        let submit_all = |cluster: &mut ModelCluster| {
            cluster.submit("array", "batch", "command='work';array='0-1'", 2);
            cluster.submit("tick", "scheduled", "command='work';schedule.interval='R//PT1H'", 2);
            cluster.submit("db", "service", DATABASE, 2);
        };
        submit_all(cluster);
        cluster.end_first(TaskState::Finished);
        cluster.restore(BTreeMap::new());
        cluster.assert_untouched(|cluster| {
            if confirms_first {
                cluster.confirm();
            }
            submit_all(cluster);
            assert!(cluster.jobs.recovery().notice(&id("db")).unwrap().contains("adopted the volume"));
            cluster.confirm();
        });
        assert_eq!(cluster.jobs.recovery().report().differences, []);
        cluster.end_first(TaskState::Finished);
        assert_eq!(cluster.result("array"), Some(JobResult::Succeeded));
    }
}

#[test]
fn idle_volumes_return_to_their_instances_and_to_no_other_team() {
    let cluster = &mut ModelCluster::new(2);
    let file = format!("{DATABASE};instances=2");
    cluster.submit("db", "service", &file, 5);
    cluster.jobs.stop(&id("db"));
    cluster.run(5);
    let claims = |cluster: &ModelCluster| -> Vec<String> {
        cluster.jobs.tables.volumes.of(&id("db")).map(|(_, claim)| claim.id.clone()).collect()
    };
    let before = claims(cluster);
    cluster.restore(BTreeMap::new());
    cluster.confirm();
    for _ in 0..2 {
        cluster.submit("db@rivals", "service", &file, 5);
    }
    assert_eq!(cluster.jobs.recovery().notice(&id("db@rivals")), None);
    cluster.assert_untouched(|cluster| cluster.submit("db", "service", &format!("{file};role='other'"), 5));
    cluster.assert_explains("db", "submit it with that role");
    cluster.submit("db", "service", &file, 5);
    assert_eq!(claims(cluster), before);
    assert_eq!(cluster.running.len(), 4);
}

#[test]
fn named_volume_is_found_after_the_loss_of_all_records() {
    let cluster = &mut ModelCluster::new(2);
    let file = "command='db';volumes=[{path='data',name='data'}]";
    cluster.submit("shop/db", "service", file, 5);
    cluster.jobs.stop(&id("shop/db"));
    cluster.run(5);
    let before = cluster.agents.clone();
    cluster.restore(BTreeMap::new());
    cluster.confirm();
    cluster.submit("shop/db", "service", file, 5);
    assert_eq!(cluster.running.len(), 1);
    assert_eq!(cluster.agents, before);
}

#[test]
fn user_can_stop_a_job_during_the_hold() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='work';array='0-3%2'", 2);
    let backup = cluster.store.clone();
    cluster.end_first(TaskState::Finished);
    cluster.restore(backup);
    cluster.jobs.stop(&id("sim"));
    cluster.run(5);
    assert!(cluster.running.is_empty());
}

#[test]
fn restart_does_not_replace_a_newer_version_by_that_of_the_backup() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("web", "service", "command='old'", 20);
    let backup = cluster.store.clone();
    cluster.submit("web", "service", "command='new'", 60);
    cluster.restore(backup);
    cluster.confirm();
    assert!(cluster.jobs.restart(&id("web"), Requester::SCHEDULER).is_err());
}

#[test]
fn job_whose_only_task_was_on_a_missing_agent_is_held() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='work'", 2);
    let backup = cluster.store.clone();
    cluster.end_first(TaskState::Finished);
    cluster.agents.remove(&cluster.launched[0].agent_id);
    cluster.witnesses.missing_agents = 1;
    cluster.restore(backup);
    cluster.confirm_with(Confirmation { without_missing_agents: true, ..Confirmation::default() });
    assert_eq!(cluster.launched.len(), 1);
    cluster.assert_explains("sim", "release");
}

impl ModelCluster {
    /// Damages the record of the only task, so that its job is frozen and its ID is lost.
    fn damage_task_record(&mut self) {
        let record = self.store.values_mut().find(|entry| entry.key.starts_with("jobs/tasks/"));
        record.unwrap().value = "{".into();
        self.fail_over_with_damage();
        self.run(5);
    }
}

#[test]
fn frozen_job_prevents_the_confirmation_until_it_is_stopped() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", "command='serve'", 5);
    cluster.restore(cluster.store.clone());
    cluster.damage_task_record();
    let refusal = cluster.jobs.confirm_recovery(Confirmation::default(), Requester::SCHEDULER).unwrap_err();
    assert!(refusal.to_string().contains("'web'"), "{refusal}");
    cluster.jobs.stop(&id("web"));
    cluster.run(5);
    cluster.confirm();
}

#[test]
fn unknown_task_of_a_thawed_job_is_killed_also_after_a_recovery() {
    for removes in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.restore(BTreeMap::new());
        cluster.confirm();
        cluster.submit("web", "service", "command='serve'", 5);
        cluster.damage_task_record();
        if removes {
            cluster.jobs.remove(&id("web"));
        } else {
            cluster.jobs.stop(&id("web"));
        }
        cluster.run(1);
        cluster.report_running(cluster.running_ids());
        cluster.run(5);
        assert_eq!(cluster.running_ids(), [], "removes: {removes}");
    }
}

#[test]
fn task_that_another_agent_reports_replaces_no_volume_claim() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 5);
    let mut forged = cluster.running[&cluster.first_task()].clone();
    let forged_agent = cluster.agents[&forged.info.agent_id].clone();
    // The next job of this name gets a volume with another ID.
    cluster.jobs.remove(&id("db"));
    cluster.run(20);
    cluster.submit("db", "service", DATABASE, 5);
    let home = cluster.running[&cluster.first_task()].info.agent_id.clone();
    cluster.jobs.stop(&id("db"));
    cluster.run(5);
    cluster.restore(cluster.store.clone());
    cluster.confirm();

    forged.info.agent_id = cluster.agents.keys().find(|other| **other != home).unwrap().clone();
    cluster.agents.insert(forged.info.agent_id.clone(), forged_agent);
    cluster.running.insert(forged.info.task_id.clone(), forged);
    cluster.run(1);
    cluster.submit("db", "service", DATABASE, 5);
    let agents: Vec<_> = cluster.jobs.tables.volumes.values().map(|claim| claim.agent_id.clone()).collect();
    assert_eq!(agents, [home]);
}

#[test]
fn unknown_task_of_a_thawed_job_is_killed_after_a_failover() {
    for is_recovered in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        if is_recovered {
            cluster.restore(BTreeMap::new());
            cluster.confirm();
        }
        cluster.submit("web", "service", "command='serve'", 5);
        cluster.damage_task_record();
        let unreported = std::mem::take(&mut cluster.running);
        cluster.jobs.stop(&id("web"));
        cluster.run(1);
        cluster.running = unreported;
        cluster.fail_over();
        cluster.run(5);
        assert_eq!(cluster.running_ids(), []);
    }
}

/// Returns new masters on which a service has started before the agent of `db` has returned.
fn cluster_with_late_agent(name: &str, file: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 5);
    let late = cluster.agents.remove_entry(&cluster.launched[0].agent_id);
    let running = std::mem::take(&mut cluster.running);
    cluster.restore(BTreeMap::new());
    cluster.submit(name, "service", file, 1);
    cluster.confirm();
    cluster.submit(name, "service", file, 5);
    cluster.agents.extend(late);
    cluster.running.extend(running);
    cluster.run(1);
    cluster
}

#[test]
fn advice_leads_to_the_adoption_of_a_late_agents_task() {
    for (name, file, advice) in
        [("db", DATABASE, "meseta job rm db"), ("web", "command='serve'", "stop all jobs")]
    {
        let cluster = &mut cluster_with_late_agent(name, file);
        assert!(cluster.jobs.recovery().report().differences[0].consequence.contains(advice));
        cluster.assert_untouched(|cluster| cluster.submit("db", "service", DATABASE, 5));
        cluster.assert_explains("db", advice);
        cluster.jobs.remove(&id(name));
        cluster.run(20);
        cluster.assert_untouched(|cluster| cluster.submit("db", "service", DATABASE, 5));
        assert!(cluster.jobs.tables().task(&cluster.launched[0].task_id).unwrap().1.is_serving());
        assert_eq!(cluster.jobs.recovery().report().differences, []);
    }
}

#[test]
fn unknown_task_of_another_framework_is_left_to_the_master() {
    let cluster = cluster_with_late_agent("web", "command='serve'");
    let task = &cluster.launched[0].task_id;
    let names: Vec<_> =
        cluster.jobs.recovery().strays_out_of_reach().into_iter().map(|one| one.name).collect();
    assert_eq!(names, [format!("{}/{task}", cluster.running[task].framework_id)]);
}

#[test]
fn array_continues_after_a_gang_that_has_ended_with_rank_0() {
    // The other member has been killed after ten seconds, and still runs without them.
    for seconds in [0, 10] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("first", "batch", "command='x'", 2);
        cluster.submit(
            "sim",
            "batch",
            "command='x';array='0-1%1';nodes=2;end_with_rank_0=true;after=['first']",
            2,
        );
        let backup = cluster.store.clone();
        cluster.end_first(TaskState::Finished);
        cluster.jobs.hold_job(&id("sim"), crate::Mandate::Member).unwrap();
        cluster.end_first(TaskState::Finished);
        cluster.run(seconds);
        cluster.restore(backup);
        cluster.confirm();
        assert_eq!(cluster.census(|task| variable(task, "MESETA_INDEX")), "1 1", "{seconds}");
    }
}

#[test]
fn chosen_size_of_a_run_is_no_change_of_its_schedule() {
    let cluster = &mut ModelCluster::new(1);
    let lines = "command='exit 0';schedule.interval='R4//PT60S';workplace='shared';resources.cpus=2";
    let mut submission = super::submission("tick", "scheduled", lines);
    submission.is_size_open = true;
    cluster.jobs.at(cluster.now).submit(vec![submission], Requester::SCHEDULER).unwrap();
    cluster.run(1);
    let backup = cluster.store.clone();
    cluster.run(130);
    cluster.restore(backup);
    cluster.confirm();
    cluster.run(200);
    assert_eq!(cluster.launched.len(), 4);
    assert_ne!(cluster.launched[3].resources.mem().to_string(), "128");
}

impl ModelCluster {
    /// Submits a batch job `sim`, and returns a backup from before or after its first launch.
    fn start_with_backup(&mut self, lines: &str, has_records: bool) -> BTreeMap<String, StoreEntry> {
        self.draining = self.agents.keys().cloned().collect();
        self.run(1);
        self.submit("sim", "batch", lines, 2);
        let early = self.store.clone();
        assert!(self.running.is_empty());
        self.draining.clear();
        self.run(3);
        if has_records { self.store.clone() } else { early }
    }

    fn superseded_attempts(&self) -> Vec<bool> {
        self.jobs.tables.ended.values().map(crate::Attempt::is_superseded).collect()
    }
}

#[test]
fn failures_before_a_restore_use_retries() {
    for has_records in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        let backup = cluster.start_with_backup("command='x';retries=1", has_records);
        cluster.end_first(TaskState::Failed);
        cluster.run(30);
        cluster.restore(backup);
        cluster.confirm();
        cluster.end_first(TaskState::Failed);
        assert_eq!(cluster.result("sim"), Some(JobResult::Failed));
        assert_eq!(cluster.superseded_attempts(), [true, false]);
    }
}

#[test]
fn time_limit_before_a_restore_is_not_retried() {
    let cluster = &mut ModelCluster::new(1);
    let backup = cluster.start_with_backup("command='x';retries=3;time_limit='1h'", false);
    cluster.report(&cluster.first_task(), TaskState::Failed, |status| {
        status.reason = Some(Reason::MaxCompletionTimeReached)
    });
    cluster.run(2);
    cluster.restore(backup);
    cluster.assert_untouched(ModelCluster::confirm);
    assert_eq!(cluster.jobs.tables.jobs["sim"].result_reason(), "timed out after 1h");
}

#[test]
fn only_the_last_attempt_before_a_restore_has_the_results() {
    for stops in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        let backup = cluster.start_with_backup("command='x'", true);
        cluster.jobs.requeue(&id("sim").into(), Requester::SCHEDULER).unwrap();
        cluster.end_first(TaskState::Failed);
        if stops {
            cluster.jobs.stop(&id("sim"));
        } else {
            cluster.end_first(TaskState::Finished);
        }
        cluster.run(5);
        let result = cluster.result("sim");
        cluster.restore(backup);
        cluster.assert_untouched(ModelCluster::confirm);
        assert_eq!(cluster.result("sim"), result);
        assert_eq!(cluster.superseded_attempts(), [true, false]);
    }
}

#[test]
fn gang_ends_alike_with_and_without_a_restore() {
    use TaskState::{Failed, Finished, Gone, Killed};
    let kinds = ["", ";steps={}", ";end_with_rank_0=true", ";retries=1"];
    let ends = [Finished, Failed]
        .into_iter()
        .flat_map(|first| [Finished, Failed, Gone, Killed].map(|second| [first, second]));
    for (kind, states) in ends.flat_map(|states| kinds.map(|kind| (kind, states))) {
        // A ledger cannot distinguish this kill from a stop of the job.
        if states == [Finished, Killed] && ["", ";retries=1"].contains(&kind) {
            continue;
        }
        let outcome = |restores: bool, has_records: bool| {
            let cluster = &mut ModelCluster::new(2);
            let backup = cluster.start_with_backup(&format!("command='x';nodes=2{kind}"), has_records);
            for (task, state) in cluster.running_ids().iter().zip(states) {
                cluster.report(task, state, |_| {});
            }
            cluster.run(30);
            if restores {
                cluster.restore(backup);
                cluster.confirm();
            }
            let restarts = cluster.jobs.tables.ended_runs(&id("sim"), 0);
            (cluster.result("sim"), cluster.launched.len(), cluster.superseded_attempts(), restarts)
        };
        for has_records in [false, true] {
            assert_eq!(outcome(true, has_records), outcome(false, true), "{kind} {states:?} {has_records}");
        }
    }
}

#[test]
fn success_of_rank_0_does_not_count_if_another_rank_was_interrupted_or_has_left_no_trace() {
    for has_trace in [false, true] {
        let cluster = &mut ModelCluster::new(2);
        let backup = cluster.start_with_backup("command='x';nodes=2;steps={}", false);
        cluster.jobs.hold_job(&id("sim"), crate::Mandate::Member).unwrap();
        cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
        cluster.end_first(TaskState::Gone);
        if !has_trace {
            cluster.witnesses.ledgers.remove(&cluster.launched[1].agent_id);
        }
        cluster.restore(backup);
        cluster.confirm();
        assert_eq!(cluster.result("sim"), None);
        assert_eq!(cluster.running.len(), if has_trace { 2 } else { 0 });
    }
}

const NAMED: &str = "command='db';volumes=[{path='data',name='data'}]";

#[test]
fn service_that_restarts_before_the_confirmation_has_its_named_volume() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", NAMED, 5);
    let before = cluster.agents.clone();
    cluster.restore(BTreeMap::new());
    cluster.submit("db", "service", NAMED, 5);
    cluster.end_first(TaskState::Failed);
    cluster.run(20);
    assert_eq!(cluster.launched.len(), 2);
    assert_eq!(cluster.agents, before);
}

#[test]
fn waiting_job_gets_its_volume_from_an_agent_that_reports_after_the_confirmation() {
    for file in [NAMED, DATABASE] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("db", "service", file, 5);
        cluster.jobs.stop(&id("db"));
        cluster.run(20);
        let late = std::mem::take(&mut cluster.agents);
        cluster.restore(BTreeMap::new());
        cluster.confirm();
        cluster.submit("db", "service", file, 5);
        cluster.agents.clone_from(&late);
        cluster.run(5);
        assert_eq!(cluster.running.len(), 1);
        assert_eq!(cluster.agents, late);
    }
}

#[test]
fn only_a_running_task_chooses_between_two_generations_of_a_volume() {
    for (file, runs) in [(NAMED, true), (NAMED, false), (DATABASE, true), (DATABASE, false)] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("db", "service", file, 5);
        cluster.jobs.stop(&id("db"));
        cluster.run(20);
        let backup = cluster.store.clone();
        cluster.agents.remove(&cluster.launched[0].agent_id);
        cluster.jobs.tables.volumes.retain(|_| false);
        cluster.run(1);
        cluster.submit("db", "service", file, 5);
        if !runs {
            cluster.jobs.stop(&id("db"));
            cluster.run(20);
        }
        cluster.restore(backup);
        cluster.submit("db", "service", file, 5);
        cluster.assert_untouched(ModelCluster::confirm);
        if runs {
            let claim = cluster.jobs.tables.volumes.values().next().unwrap();
            assert_eq!(claim.agent_id, cluster.launched[1].agent_id);
        } else {
            cluster.assert_explains("db", "two generations");
        }
    }
}

#[test]
fn unreadable_claim_of_a_named_volume_yields_no_empty_one() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", NAMED, 5);
    cluster.jobs.scale(&id("db"), 0, Requester::SCHEDULER).unwrap();
    cluster.run(20);
    cluster.store.values_mut().find(|entry| entry.key.starts_with("jobs/volumes/")).unwrap().value =
        "{".into();
    cluster.fail_over_with_damage();
    cluster.assert_untouched(|cluster| {
        cluster.jobs.scale(&id("db"), 1, Requester::SCHEDULER).ok();
        cluster.run(20);
    });
}

#[test]
fn adoption_skips_only_the_migration_of_the_running_version() {
    let file = |version: &str| format!("command='{version}';before_update.command='exit 0'");
    for (version, expected) in [("v1", "exit 0,v1"), ("v2", "exit 0,v1,exit 0,v2")] {
        for confirms_first in [false, true] {
            let cluster = &mut ModelCluster::new(2);
            cluster.submit("api", "service", &file("v1"), 20);
            cluster.restore(BTreeMap::new());
            if confirms_first {
                cluster.confirm();
            }
            cluster.submit("api", "service", &file(version), 20);
            cluster.confirm();
            assert_eq!(Vec::from_iter(cluster.launched.iter().map(command)).join(","), expected);
        }
    }
}

#[test]
fn migration_does_not_start_beside_one_from_before_the_recovery() {
    let cluster = &mut ModelCluster::new(2);
    let file = "command='api';before_update.command='migrate'";
    cluster.submit("api", "service", file, 5);
    cluster.restore(BTreeMap::new());
    cluster.submit("api", "service", file, 5);
    cluster.assert_untouched(ModelCluster::confirm);
    cluster.assert_explains("api", "of an earlier run");
}

#[test]
fn second_restore_of_a_backup_repeats_no_job_number() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("first", "batch", "command='exit 0'", 5);
    let backup = cluster.store.clone();
    let numbers = ["second", "third"].map(|name| {
        cluster.restore(backup.clone());
        cluster.confirm();
        cluster.submit(name, "batch", "command='exit 0'", 5);
        cluster.jobs.current(&id(name)).job_number
    });
    assert!(numbers[0] < numbers[1]);
}

#[test]
fn adopted_task_keeps_its_token_unless_its_agent_has_invented_it() {
    for is_forged in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.jobs.inputs.issuer.contact.accepts_tokens = true;
        cluster.submit("first", "batch", "command='exit 0'", 5);
        let backup = cluster.start_with_backup("command='x';nodes=1;steps={}", false);
        let hash =
            |cluster: &ModelCluster| cluster.jobs.tables.tasks.values().next().unwrap().token_hash.clone();
        let issued = hash(cluster).unwrap();
        let origin = cluster.running.values_mut().next().unwrap().info.supervision.origin.as_mut().unwrap();
        origin.grants.token.as_mut().unwrap().hash[0] ^= u8::from(is_forged);
        cluster.restore(backup);
        cluster.confirm();
        assert_eq!(hash(cluster), (!is_forged).then_some(issued));
    }
}

#[test]
fn gang_that_has_lost_a_node_without_a_trace_starts_again() {
    let cluster = &mut ModelCluster::new(2);
    let backup = cluster.start_with_backup("command='x';nodes=2;steps={}", false);
    cluster.running.remove(&cluster.launched[1].task_id);
    cluster.restore(backup);
    cluster.assert_reports("runs without one of its nodes");
    cluster.confirm();
    assert_eq!(cluster.launched.len(), 4);
    assert_eq!(cluster.superseded_attempts(), [true]);
}

#[test]
fn survivor_of_an_earlier_launch_is_killed_and_does_not_disturb_its_gang() {
    for has_records in [false, true] {
        let cluster = &mut ModelCluster::new(2);
        let backup = cluster.start_with_backup("command='x';nodes=2", has_records);
        let lost = cluster.launched[1].clone();
        let survivor = cluster.running[&lost.task_id].clone();
        cluster.report(&lost.task_id, TaskState::Gone, |_| {});
        cluster.run(30);
        let current = cluster.running_ids();
        cluster.witnesses.ledgers.remove(&lost.agent_id);
        cluster.running.insert(lost.task_id, survivor);
        cluster.restore(backup);
        cluster.assert_reports("1 task of an earlier launch");
        cluster.confirm();
        assert_eq!(cluster.running_ids(), current);
        assert_eq!(cluster.launched.len(), 4);
    }
}

#[test]
fn job_with_a_new_volume_is_told_about_the_old_one_of_a_late_agent() {
    for file in [NAMED, DATABASE] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("db", "service", file, 5);
        cluster.jobs.stop(&id("db"));
        cluster.run(20);
        let late = cluster.agents.remove_entry(&cluster.launched[0].agent_id);
        cluster.restore(BTreeMap::new());
        cluster.confirm();
        for _ in 0..2 {
            cluster.submit("db", "service", file, 5);
        }
        cluster.agents.extend(late);
        cluster.run(5);
        assert!(
            cluster.jobs.tables.jobs["db"].events.iter().any(|event| event.message.contains("other data"))
        );
    }
}

#[test]
fn attempts_that_a_resubmitted_job_adopts_provide_its_results() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit 0'", 5);
    cluster.restore(BTreeMap::new());
    cluster.submit("sim", "batch", "command='exit 0'", 1);
    cluster.confirm();
    let tasks = crate::views::details(&cluster.jobs, &id("sim")).tasks;
    assert!(matches!(&tasks[..], [task] if !task.earlier && !task.superseded), "{tasks:?}");
}

/// Returns a restored cluster with a gang whose first rank has succeeded after the backup, and whose other rank was just killed.
fn gang_with_a_kill_during_the_hold() -> ModelCluster {
    let mut cluster = ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='slow';nodes=2;steps={}", 2);
    let backup = cluster.store.clone();
    cluster.end_first(TaskState::Finished);
    cluster.restore(backup);
    let cause = Some(protocol::task::StatusCause::Interruption);
    cluster.report(&cluster.first_task(), TaskState::Killed, |status| status.cause = cause);
    cluster
}

#[test]
fn rank_that_the_lost_scheduler_has_killed_does_not_fail_its_gang_during_the_hold() {
    let cluster = &mut gang_with_a_kill_during_the_hold();
    cluster.run(1);
    cluster.confirm();
    assert_eq!(cluster.result("sim"), Some(JobResult::Succeeded));
}

#[test]
fn kill_after_a_confirmation_is_excused_only_within_its_grace_period() {
    for (seconds, result) in [(0, None), (200, Some(JobResult::Failed))] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("sim", "batch", "command='slow';kill_grace=100", 2);
        cluster.restore(cluster.store.clone());
        cluster.confirm();
        cluster.run(seconds);
        cluster.end_first(TaskState::Killed);
        assert_eq!(cluster.result("sim"), result);
    }
}

#[test]
fn instance_that_starts_during_the_hold_is_not_forgotten_in_an_update() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", "command='v1';single=true", 5);
    cluster.restore(BTreeMap::new());
    cluster.submit("db", "service", "command='v1';single=true", 5);
    cluster.end_first(TaskState::Failed);
    assert_eq!(cluster.launched.len(), 2);
    cluster.submit("db", "service", "command='v2';single=true", 5);
    cluster.confirm();
    assert_eq!(cluster.census(command), "v2");
    assert_eq!(cluster.max_running, 1);
}

#[test]
fn job_that_was_preempted_after_the_backup_runs_again() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("victim", "batch", "command='victim';class='scavenger';resources.cpus=4", 2);
    let backup = cluster.store.clone();
    cluster.submit("normal", "batch", "command='normal'", 3);
    cluster.restore(backup);
    cluster.confirm();
    cluster.end_first(TaskState::Finished);
    assert_eq!(cluster.census(command), "victim");
}

#[test]
fn gang_with_no_requeue_is_held_if_only_one_of_its_launches_has_arrived() {
    let cluster = &mut ModelCluster { pulls_hang: true, ..ModelCluster::new(2) };
    cluster.submit("sim", "batch", "command='work';nodes=2;queue.no_requeue=true", 2);
    cluster.running.remove(&cluster.first_task());
    cluster.restore(cluster.store.clone());
    cluster.confirm();
    assert_eq!(cluster.launched.len(), 2);
    assert!(cluster.jobs.tables.jobs["sim"].hold.is_some());
}

#[test]
fn late_job_waits_for_a_volume_whose_agent_has_left_after_the_confirmation() {
    for file in [NAMED, DATABASE] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("db", "service", file, 5);
        cluster.restore(BTreeMap::new());
        cluster.confirm();
        let away = cluster.agents.remove_entry(&cluster.launched[0].agent_id);
        cluster.fail_over();
        cluster.run(5);
        cluster.submit("db", "service", file, 5);
        assert_eq!(cluster.launched.len(), 1);
        cluster.agents.extend(away);
        cluster.run(5);
        assert_eq!(cluster.launched.len(), 1);
        assert_eq!(cluster.jobs.tasks(&id("db")).count(), 1);
    }
}

#[test]
fn stopped_job_stays_stopped_if_its_grace_period_outlasts_the_confirmation() {
    for lines in ["", "array='1-9%2'", "nodes=2"] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("sim", "batch", &format!("command='slow';kill_grace=100;{lines}"), 2);
        let backup = cluster.store.clone();
        cluster.jobs.stop(&id("sim"));
        cluster.run(2);
        cluster.restore(backup);
        cluster.assert_untouched(ModelCluster::confirm);
        assert_eq!(cluster.jobs.tables.jobs["sim"].result(), Some(JobResult::Stopped), "{lines}");
    }
}

#[test]
fn sidecar_that_outlasts_the_confirmation_delays_the_result_only_if_it_is_a_part_of_the_work() {
    for (main, result) in [(false, Some(JobResult::Succeeded)), (true, None)] {
        let cluster = &mut ModelCluster::new(1);
        let lines = format!("command='work';sidecars=[{{name='ship',command='ship',main={main}}}]");
        cluster.submit("sim", "batch", &lines, 2);
        let backup = cluster.store.clone();
        cluster.end_first(TaskState::Finished);
        assert_eq!(cluster.census(command), "ship");
        cluster.restore(backup);
        cluster.confirm();
        assert_eq!(cluster.result("sim"), result);
        assert_eq!(cluster.launched.len(), 2);
    }
}

#[test]
fn service_starts_by_itself_after_the_end_of_an_earlier_migration() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", "command='v1';before_update.command='migrate'", 2);
    cluster.restore(BTreeMap::new());
    cluster.submit("web", "service", "command='v2';before_update.command='exit 0'", 2);
    cluster.assert_untouched(ModelCluster::confirm);
    cluster.assert_explains("web", "of an earlier run");
    cluster.end_first(TaskState::Finished);
    cluster.run(10);
    assert_eq!(cluster.census(command), "v2");
}

#[test]
fn adopted_task_fails_with_a_sidecar_that_is_a_part_of_its_work() {
    let cluster = &mut ModelCluster::new(1);
    let lines = "command='work';sidecars=[{name='ship',command='ship',main=true}]";
    cluster.submit("sim", "batch", lines, 2);
    cluster.restore(BTreeMap::new());
    cluster.submit("sim", "batch", lines, 2);
    cluster.confirm();
    cluster.end_first(TaskState::Finished);
    cluster.end_first(TaskState::Failed);
    assert_eq!(cluster.result("sim"), Some(JobResult::Failed));
}

#[test]
fn adopted_task_does_not_wait_for_a_sidecar_whose_end_has_overtaken_the_inventory() {
    let cluster = &mut ModelCluster::new(1);
    let lines = "command='work';sidecars=[{name='ship',command='ship',main=true}]";
    cluster.submit("sim", "batch", lines, 2);
    cluster.restore(BTreeMap::new());
    cluster.submit("sim", "batch", lines, 2);
    let sidecar = cluster.running_ids()[1].clone();
    cluster.report(&sidecar, TaskState::Finished, |status| status.agent_id = Some("a0".into()));
    cluster.settle();
    cluster.confirm();
    cluster.end_first(TaskState::Finished);
    assert_eq!(cluster.result("sim"), Some(JobResult::Succeeded));
}

#[test]
fn service_that_adopts_an_instance_and_its_replacement_stops_one_of_these() {
    let cluster = &mut ModelCluster::new(2);
    let lines = "command='x';instances=2";
    cluster.submit("web", "service", lines, 5);
    let replaced = cluster.first_task();
    let survivor = cluster.running[&replaced].clone();
    cluster.report(&replaced, TaskState::Gone, |_| {});
    cluster.run(10);
    cluster.running.insert(replaced, survivor);
    cluster.restore(BTreeMap::new());
    cluster.submit("web", "service", lines, 2);
    cluster.report_running(cluster.running_ids());
    cluster.confirm();
    let mut positions = Vec::from_iter(cluster.jobs.tasks(&id("web")).map(|task| task.position));
    positions.sort_unstable();
    assert_eq!((positions, cluster.launched.len()), (vec![0, 1], 3));
}

#[test]
fn kill_that_has_overtaken_the_inventory_is_applied_by_the_confirmation() {
    let cluster = &mut gang_with_a_kill_during_the_hold();
    cluster.settle();
    cluster.confirm();
    assert_eq!((cluster.result("sim"), cluster.launched.len()), (Some(JobResult::Succeeded), 2));
}

#[test]
fn stopped_task_of_an_array_does_not_run_again() {
    for (program, has_backup) in [("work", true), ("work", false), ("slow", true), ("slow", false)] {
        let cluster = &mut ModelCluster::new(1);
        let lines = format!("command='{program}';kill_grace=100;array='0-1'");
        cluster.submit("sim", "batch", &lines, 2);
        let backup = if has_backup { cluster.store.clone() } else { BTreeMap::new() };
        let part = crate::JobPart { name: id("sim"), elements: Some([(0, 0)].into_iter().collect()) };
        cluster.jobs.stop_part(&part).unwrap();
        cluster.run(2);
        cluster.restore(backup);
        if !has_backup {
            cluster.submit("sim", "batch", &lines, 1);
        }
        cluster.assert_reports("1 of its array tasks stopped");
        cluster.confirm();
        if program == "slow" {
            cluster.end_first(TaskState::Killed);
        }
        cluster.end_first(TaskState::Finished);
        let outcome =
            (cluster.launched.len(), cluster.jobs.tables.jobs["sim"].tally.succeeded, cluster.result("sim"));
        assert_eq!(outcome, (2, 1, Some(JobResult::Stopped)), "{program} {has_backup}");
    }
}

#[test]
fn stopped_task_stays_stopped_if_the_rest_of_its_array_has_finished_later() {
    let cluster = &mut ModelCluster::new(1);
    let lines = "command='work';array='0-1'";
    cluster.submit("sim", "batch", lines, 2);
    let part = crate::JobPart { name: id("sim"), elements: Some([(0, 0)].into_iter().collect()) };
    cluster.jobs.stop_part(&part).unwrap();
    cluster.run(5);
    let end = protocol::UnixTime(cluster.now.as_nanos());
    cluster.report(&cluster.first_task(), TaskState::Finished, |status| status.timestamp = Some(end));
    cluster.run(3);
    cluster.restore(BTreeMap::new());
    cluster.submit("sim", "batch", lines, 1);
    cluster.confirm();
    assert_eq!((cluster.launched.len(), cluster.result("sim")), (2, Some(JobResult::Stopped)));
}

#[test]
fn job_that_was_stopped_during_the_hold_gets_no_empty_volume_without_consent() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 5);
    cluster.jobs.stop(&id("db"));
    cluster.run(20);
    cluster.agents.remove(&cluster.launched[0].agent_id);
    cluster.restore(BTreeMap::new());
    cluster.submit("db", "service", DATABASE, 5);
    cluster.jobs.stop(&id("db"));
    cluster.run(5);
    cluster.confirm();
    cluster.assert_untouched(|cluster| cluster.submit("db", "service", DATABASE, 20));
    cluster.assert_explains("db", "empty volume");
}

#[test]
fn service_that_has_found_its_volume_gets_further_ones_without_waiting() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 5);
    cluster.restore(BTreeMap::new());
    cluster.submit("db", "service", DATABASE, 5);
    cluster.confirm();
    cluster.submit("db", "service", &format!("{DATABASE};instances=2"), 10);
    assert_eq!(cluster.running.len(), 2);
}

#[test]
fn job_that_was_stopped_during_a_requeue_stays_stopped() {
    for has_requeue in [false, true] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("sim", "batch", "command='slow';kill_grace=100", 2);
        let early = cluster.store.clone();
        cluster.jobs.requeue(&id("sim").into(), Requester::SCHEDULER).unwrap();
        cluster.run(1);
        let backup = if has_requeue { cluster.store.clone() } else { early };
        cluster.jobs.stop(&id("sim"));
        cluster.run(1);
        assert!(
            cluster.witnesses.cancelled.contains(&cluster.first_task()),
            "the agent must learn of the stop"
        );
        cluster.end_first(TaskState::Killed);
        cluster.restore(backup);
        cluster.assert_untouched(ModelCluster::confirm);
        assert_eq!(cluster.result("sim"), Some(JobResult::Stopped), "{has_requeue}");
    }
}

#[test]
fn resubmitted_job_that_cannot_count_its_finished_tasks_is_held() {
    let file = |nodes: u32| format!("command='work';array='0-1%1';nodes={nodes}");
    for (nodes, confirms_first) in [(2, false), (2, true), (1, true)] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("sim", "batch", &file(1), 2);
        cluster.jobs.hold_job(&id("sim"), crate::Mandate::Member).unwrap();
        cluster.end_first(TaskState::Finished);
        cluster.restore(BTreeMap::new());
        if confirms_first {
            cluster.confirm();
        }
        cluster.submit("sim", "batch", &file(nodes), 2);
        cluster.confirm();
        assert_eq!(cluster.launched.len(), 1, "{nodes} {confirms_first}");
        cluster.jobs.release_hold(&id("sim"), crate::Mandate::Member).unwrap();
        cluster.run(5);
        assert_eq!(cluster.running.len(), nodes as usize);
    }
}

#[test]
fn unknown_job_gets_an_empty_volume_only_with_consent_while_an_agent_is_missing() {
    for (file, has_backup, returns) in [(NAMED, true, true), (DATABASE, false, true), (DATABASE, true, false)]
    {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("other", "batch", "command='exit 0'", 3);
        let backup = if has_backup { cluster.store.clone() } else { BTreeMap::new() };
        cluster.submit("db", "service", file, 5);
        cluster.jobs.stop(&id("db"));
        cluster.run(20);
        let home = cluster.launched[1].agent_id.clone();
        let late = cluster.agents.remove_entry(&home);
        cluster.witnesses.missing_agents = has_backup.into();
        cluster.restore(backup);
        cluster.confirm_with(Confirmation { without_missing_agents: true, ..Confirmation::default() });
        cluster.witnesses.missing_agents = 0;
        cluster.assert_untouched(|cluster| cluster.submit("db", "service", file, 20));
        cluster.assert_explains("db", "empty volume");
        if returns {
            cluster.agents.extend(late);
            cluster.run(5);
        } else {
            cluster.submit("db", "service", file, 5);
        }
        assert_eq!(cluster.launched[2].agent_id == home, returns);
    }
}
