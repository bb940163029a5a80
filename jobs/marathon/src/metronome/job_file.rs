//! Conversion of Metronome's jobs into scheduled jobs.

use std::sync::LazyLock;

use api::job_file::{
    BatchSpec, JobSpec, Missed, Overlap, RestartPolicy, RetryPolicy, Schedule, TaskTemplate, Workload,
};
use serde_json::{Value, json};

use crate::ApiCall;
use crate::chronos::time_zone;
use crate::json::{items, read, read_each, text};
use crate::restarts::fixed_delay;
use crate::shape::{conform, template};
use crate::v2::{
    Fault, command_line, constraints, docker_settings, environment, fetch, network, resources, unknown_word,
    volumes,
};

static JOB: LazyLock<Value> = LazyLock::new(|| template(include_str!("job.json")));
static SCHEDULE: LazyLock<Value> = LazyLock::new(|| template(include_str!("schedule.json")));

/// Longest delay before a failed task is retried, in seconds.
const RETRY_SECONDS: u64 = 30;
/// An interval without repetitions, for a job that runs only on request.
const NEVER: &str = "R0//P1D";

impl ApiCall<'_> {
    /// Checks a job and adds its defaults. The result has no schedules.
    pub(super) fn read_metronome_job(&mut self, body: &Value) -> Result<Value, Fault> {
        let job = conform(body, &JOB, "", &mut self.ignored)?;
        check_id(&job, "")?;
        for (index, parent) in items(&job["dependencies"]).iter().enumerate() {
            check_id(parent, &format!("/dependencies({index})"))?;
        }
        Ok(job)
    }

    /// Checks a schedule and adds its defaults. `path` is its place in the body.
    pub(super) fn read_schedule(&mut self, body: &Value, path: &str) -> Result<Value, Fault> {
        let schedule = conform(body, &SCHEDULE, path, &mut self.ignored)?;
        check_id(&schedule, path)?;
        if !matches!(text(&schedule["concurrencyPolicy"]), "ALLOW" | "FORBID") {
            return Err(unknown_word(&format!("{path}/concurrencyPolicy")));
        }
        Ok(schedule)
    }
}

fn check_id(object: &Value, path: &str) -> Result<(), Fault> {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let mut words = text(&object["id"]).split('.');
    let is_valid = words.all(|word| {
        word.starts_with(is_plain)
            && word.ends_with(is_plain)
            && word.chars().all(|letter| is_plain(letter) || letter == '-')
    });
    if is_valid {
        return Ok(());
    }
    Err(Fault::invalid(&format!("{path}/id"), "must consist of lower-case letters, digits, '-' and '.'"))
}

/// Converts a checked job with its field `schedules`.
pub(super) fn job_spec(job: &Value) -> Result<JobSpec, Fault> {
    let run = &job["run"];
    let docker = &run["docker"];
    let ucr_image = &run["ucr"]["image"];
    if docker.is_object() && ucr_image.is_object() {
        return Err(Fault::invalid("/run", "cannot have both 'docker' and 'ucr'"));
    }
    if !text(&run["cmd"]).is_empty() && !items(&run["args"]).is_empty() {
        return Err(Fault::invalid("/run", "cannot have both 'cmd' and 'args'"));
    }
    let task = TaskTemplate {
        labels: read(&job["labels"])?,
        user: text(&run["user"]).to_owned(),
        image: read(docker.get("image").unwrap_or(&ucr_image["id"]))?,
        force_pull: docker["forcePullImage"] == true || ucr_image["forcePull"] == true,
        docker: docker.is_object().then(|| docker_settings(docker)),
        network: network(&mut json!({ "networks": run["networks"] }))?,
        resources: resources(run)?,
        fetch: items(&run["artifacts"]).iter().map(fetch).collect(),
        volumes: volumes(run, &run["volumes"])?,
        kill_grace: read(&run["taskKillGracePeriodSeconds"])?,
        ..environment(run, &run["env"])?
    };
    let mut spec = JobSpec { name: read(&job["id"])?, task: command_line(task, run), ..JobSpec::default() };
    let rules: Vec<Value> = items(&run["placement"]["constraints"]).iter().map(placement_rule).collect();
    spec.placement.constraints = constraints(&rules)?;
    let schedule = Box::new(trigger(job)?);
    let (retry, restart) = retries(run)?;
    spec.lifecycle.restart = restart.into();
    let run = BatchSpec { retry, ..BatchSpec::default() };
    Ok(JobSpec { workload: Workload::Scheduled { schedule, run }, ..spec })
}

fn placement_rule(rule: &Value) -> Value {
    let operator = if rule["operator"] == "EQ" { "IS" } else { text(&rule["operator"]) };
    json!([rule["attribute"], operator, rule["value"]])
}

fn trigger(job: &Value) -> Result<Schedule, Fault> {
    let parents = read_each(&job["dependencies"], |parent| read(&parent["id"]))?;
    match job["schedules"].get(0) {
        None if parents.is_empty() => Ok(Schedule { interval: Some(NEVER.parse()?), ..Schedule::default() }),
        None => Ok(Schedule { parents, overlap: Overlap::Allow, ..Schedule::default() }),
        Some(schedule) if parents.is_empty() => Ok(Schedule {
            cron: read(&schedule["cron"])?,
            time_zone: Some(time_zone(text(&schedule["timezone"])).parse()?),
            overlap: if schedule["concurrencyPolicy"] == "ALLOW" { Overlap::Allow } else { Overlap::Skip },
            missed: Missed::Skip,
            start_within: read(&schedule["startingDeadlineSeconds"])?,
            paused: schedule["enabled"] == false,
            ..Schedule::default()
        }),
        Some(_) => Err(Fault::invalid("/dependencies", "a job cannot have both dependencies and a schedule")),
    }
}

/// Returns the retries and their delay. Jobs limit retries by their number, so a deadline becomes the
/// number of delays that fit into it.
fn retries(run: &Value) -> Result<(RetryPolicy, RestartPolicy), Fault> {
    let deadline = run["restart"]["activeDeadlineSeconds"].as_u64().unwrap_or(u32::MAX.into());
    let delay = run["maxLaunchDelay"].as_u64().unwrap_or(RETRY_SECONDS).min(deadline).clamp(1, RETRY_SECONDS);
    match text(&run["restart"]["policy"]) {
        "ON_FAILURE" if deadline > 0 => {
            let retries = (deadline / delay).try_into().unwrap_or(u32::MAX);
            Ok((RetryPolicy { retries, retry_on: Vec::new() }, fixed_delay(delay)?))
        }
        "ON_FAILURE" | "NEVER" => Ok(Default::default()),
        _ => Err(unknown_word("/run/restart/policy")),
    }
}
