//! The metrics of jobs and teams. They are computed on request, for the client that asks.
//!
//! The series come from `Node::collect_labeled_metrics`. Nothing is registered, so nothing has to be removed when a
//! job ends. The leader reads its catalog, and each agent measures its own containers. No measurement passes through
//! a master.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind};
use api::jobs::JobState;
use libactor::http::LabeledMetrics;
use protocol::TeamName;
use protocol::conditions::ConditionKind;

use crate::Jobs;
use crate::events::TeamActivity;
use crate::limits::{MAX_INSPECTED_WAITS, MAX_METRIC_JOBS, MAX_METRIC_TEAMS};
use crate::time::seconds;

/// Returns the metrics of the teams and jobs that a client may see.
pub fn collect(
    jobs: &Jobs,
    sees_team: &dyn Fn(&TeamName) -> bool,
    sees_job: &dyn Fn(&JobId) -> bool,
) -> LabeledMetrics {
    let mut metrics = LabeledMetrics::default();
    let tables = jobs.tables();
    // The team `default` has no members, so only those see it who see all teams.
    metrics.add("meseta_sees_all_teams", &[], sees_team(&TeamName::default()).into());
    metrics.add("meseta_quarantined_agents", &[], jobs.tables().quarantines().count() as f64);
    for kind in ConditionKind::ALL {
        let hosts = tables.conditions().filter(|(_, condition)| condition.kind == kind);
        metrics.add("meseta_hosts_with_condition", &[("condition", &kind.to_string())], hosts.count() as f64);
    }
    metrics.add("meseta_jobs_in_outage", &[], jobs.faults.count_outages() as f64);
    let mut teams: BTreeSet<&TeamName> = tables.jobs.teams().chain(tables.receivers.teams()).collect();
    teams.extend(jobs.events.activity().keys());
    teams.retain(|team| sees_team(team));
    metrics.add("meseta_omitted_teams", &[], teams.len().saturating_sub(MAX_METRIC_TEAMS) as f64);
    let teams: BTreeSet<&TeamName> = teams.into_iter().take(MAX_METRIC_TEAMS).collect();
    add_teams(&mut metrics, jobs, &teams);
    // Small teams come first, and leave the rest of their parts to the larger ones.
    let mut lists = Vec::from_iter(measured_jobs(jobs, &teams));
    lists.sort_by_key(|(_, names)| names.len());
    let mut room = MAX_METRIC_JOBS;
    for (position, (team, names)) in lists.iter().enumerate() {
        let count = names.len().min(room / (lists.len() - position));
        room -= count;
        metrics.add("meseta_team_omitted_jobs", &[("team", team.as_str())], (names.len() - count) as f64);
        for name in names[..count].iter().filter(|name| sees_job(name)) {
            add_job(&mut metrics, jobs, name);
            add_scaling(&mut metrics, jobs, name);
        }
    }
    metrics
}

/// Returns the jobs that deserve series of their own, the most important first. Waiting batch jobs are never visited.
fn measured_jobs<'a>(
    jobs: &'a Jobs,
    teams: &BTreeSet<&'a TeamName>,
) -> BTreeMap<&'a TeamName, Vec<&'a JobId>> {
    let catalog = jobs.catalog();
    let mut lists: BTreeMap<&TeamName, Vec<&JobId>> = BTreeMap::new();
    for team in teams {
        let lasting = catalog.services_in(team, "").chain(catalog.schedules_in(team));
        let mut names: Vec<&JobId> = lasting.filter(|name| jobs.is_active(name)).collect();
        for (_, shelf) in catalog.shelves_of(team).filter(|(key, _)| key.state == JobState::Running) {
            names
                .extend(shelf.values().rev().filter(|name| jobs.current(name).spec.kind() == JobKind::Batch));
        }
        lists.insert(team, names);
    }
    lists
}

fn add_teams(metrics: &mut LabeledMetrics, jobs: &Jobs, teams: &BTreeSet<&TeamName>) {
    let mut longest_waits = BTreeMap::new();
    for (key, shelf) in teams.iter().flat_map(|team| jobs.catalog().shelves_of(team)) {
        metrics.add(
            "meseta_team_jobs",
            &[("team", key.team.as_str()), ("state", &key.state.to_string())],
            shelf.len() as f64,
        );
        if key.state == JobState::Pending {
            let waits = shelf.values().rev().take(MAX_INSPECTED_WAITS).map(|name| wait_seconds(jobs, name));
            let longest = longest_waits.entry(&key.team).or_insert(0.0);
            *longest = waits.fold(*longest, f64::max);
        }
    }
    let idle = TeamActivity::default();
    for team in teams {
        let mut add = |name, value| metrics.add(name, &[("team", team.as_str())], value);
        let activity = jobs.events.activity().get(team).unwrap_or(&idle);
        add("meseta_team_waiting_jobs", jobs.catalog().waiting_in(team) as f64);
        add("meseta_team_longest_wait_seconds", longest_waits.get(team).copied().unwrap_or_default());
        add("meseta_team_wait_seconds_total", activity.waited.as_secs_f64());
        add("meseta_team_started_jobs_total", activity.started as f64);
        add("meseta_team_succeeded_jobs_total", activity.succeeded as f64);
        add("meseta_team_failed_jobs_total", activity.failed as f64);
        for disk in jobs.volume_view().disks_of_team(team) {
            let labels = [("team", team.as_str()), ("profile", disk.profile.as_str())];
            metrics.add("meseta_team_disks", &labels, 1.0);
            metrics.add("meseta_team_disk_bytes", &labels, disk.size_bytes as f64);
        }
    }
    for (key, receiver) in jobs.tables().receivers.iter().filter(|(key, _)| teams.contains(&key.team)) {
        let mut add = |name, value| metrics.add(name, &[("team", key.team.as_str())], value);
        add("meseta_team_failing_receivers", receiver.is_reported.into());
        add("meseta_team_pending_notifications", jobs.tables().notices.waiting_for(key).count() as f64);
    }
}

/// Returns how long a job has been waiting for resources, or zero.
fn wait_seconds(jobs: &Jobs, name: &JobId) -> f64 {
    let Some(since) = jobs.queue().waiting_since(name) else { return 0.0 };
    // The time of the submission outlasts a failover.
    let wait = if jobs.tables().jobs[name].launched == 0 {
        jobs.job(name).time_in_queue()
    } else {
        jobs.now().since(since)
    };
    wait.as_secs_f64()
}

fn add_scaling(metrics: &mut LabeledMetrics, jobs: &Jobs, name: &JobId) {
    let Some(status) = jobs.scaling_status(name) else { return };
    let team = name.team();
    let labels = [("team", team.as_str()), ("job_name", name.base())];
    metrics.add("meseta_job_min_instances", &labels, status.min.into());
    metrics.add("meseta_job_max_instances", &labels, status.max.into());
    metrics.add("meseta_job_load_measured", &labels, status.measured.into());
    for load in status.loads {
        let metric = load.metric.to_string();
        let labels = [labels[0], labels[1], ("metric", metric.as_str())];
        metrics.add("meseta_job_load_target", &labels, load.target);
        if let Some(value) = load.value {
            metrics.add("meseta_job_load", &labels, value);
        }
    }
}

fn add_backups(metrics: &mut LabeledMetrics, jobs: &Jobs, name: &JobId) {
    let team = name.team();
    let since_submission = jobs.now().since(jobs.tables().jobs[name].submitted_at);
    for volume in jobs.volume_view().protected_volumes(name) {
        let labels = [("team", team.as_str()), ("job_name", name.base()), ("volume", &volume.label)];
        let age = volume.age(jobs.now()).unwrap_or(since_submission);
        metrics.add("meseta_job_backup_age_seconds", &labels, age.as_secs_f64());
        metrics.add("meseta_job_backup_interval_seconds", &labels, volume.spec.every.0.as_secs_f64());
    }
}

fn add_job(metrics: &mut LabeledMetrics, jobs: &Jobs, name: &JobId) {
    add_backups(metrics, jobs, name);
    let team = name.team();
    let mut add =
        |metric, value| metrics.add(metric, &[("team", team.as_str()), ("job_name", name.base())], value);
    let job = &jobs.tables().jobs[name];
    let spec = &jobs.current(name).spec;
    let waits = jobs.tables().active_runs(name).into_iter().map(|run| wait_seconds(jobs, &run));
    add("meseta_job_wait_seconds", waits.fold(wait_seconds(jobs, name), f64::max));
    match spec.kind() {
        JobKind::Service => {
            add("meseta_job_wanted_instances", jobs.job(name).unfinished_size().into());
            add(
                "meseta_job_ready_instances",
                jobs.tasks(name).filter(|task| jobs.fleet.may_be_ready(task)).count() as f64,
            );
            add("meseta_job_restarts_total", job.tally.failed_attempts as f64);
            add("meseta_job_failing", jobs.job(name).is_failing().into());
            add("meseta_job_degraded", jobs.tables().is_degraded(name).into());
            add("meseta_job_update_failed", job.update_failure.is_some().into());
        }
        JobKind::Scheduled => {
            add("meseta_job_last_success_timestamp_seconds", job.timetable.last_success.map_or(0.0, seconds));
            add("meseta_job_consecutive_failures", job.timetable.consecutive_failures as f64);
        }
        JobKind::Batch => {
            add("meseta_job_running_tasks", jobs.tasks(name).count() as f64);
            add(
                "meseta_job_remaining_tasks",
                u64::from(spec.size()).saturating_sub(job.tally.done.count()) as f64,
            );
            add("meseta_job_failed_tasks_total", job.tally.failed_attempts as f64);
        }
    }
}
