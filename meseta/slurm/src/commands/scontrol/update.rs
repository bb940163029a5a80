//! `scontrol update` changes jobs and nodes.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use api::jobs::{JobAction, JobAdjustment, JobRow, JobSelector};
use client::Client;

use super::{JobChange, change_jobs};
use crate::NodeChange;
use crate::commands::selection::{UNKNOWN_JOB, UnfinishedRows, parse_jobs};
use crate::invocation::Invocation;
use crate::values::{duration, hosts};

const TIME_LIMIT_KEYS: [&str; 2] = ["timelimit", "time"];

/// Reads words of the form `Key=Value` or `Key Value`. The keys of the result are in lower case.
fn assignments(words: &[String]) -> Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let word = word.replace("+=", "=+").replace("-=", "=-");
        let pair = word.split_once('=').or_else(|| Some((word.as_str(), words.next()?.as_str())));
        let (key, value) = pair.with_context(|| format!("expected KEY=VALUE instead of '{word}'"))?;
        all.insert(key.to_ascii_lowercase(), value.to_owned());
    }
    Ok(all)
}

pub(super) fn run(call: &Invocation<'_>, words: &[String]) -> Result<ExitCode> {
    let mut changes = assignments(words)?;
    let client = call.frontend.connect()?;
    if let Some(jobs) = changes.remove("jobid").or_else(|| changes.remove("job")) {
        ensure!(!changes.is_empty(), "No changes specified");
        return update_jobs(&client, parse_jobs(&[jobs])?, &changes);
    }
    let nodes = changes.remove("nodename").or_else(|| changes.remove("node"));
    let nodes =
        nodes.context("expected JobId=JOB or NodeName=HOSTS; partitions are attributes of the agents")?;
    let change = match changes.remove("state").unwrap_or_default().to_ascii_lowercase().as_str() {
        "drain" => NodeChange::Drain,
        "down" => NodeChange::Down,
        "resume" | "undrain" | "idle" => NodeChange::Resume,
        _ => bail!("expected State=DRAIN, DOWN or RESUME"),
    };
    if changes.remove("reason").is_some() {
        call.warn("Reason has no effect: Meseta stores no note with a node");
    }
    if let Some(key) = changes.keys().next() {
        bail!("a node's {key} cannot be updated: change the settings of its agent");
    }
    call.frontend.change_nodes(&client, &hosts::expand(&nodes)?, change)?;
    Ok(ExitCode::SUCCESS)
}

fn is_relative(limit: &str) -> bool {
    limit.starts_with(['+', '-'])
}

/// Updates the jobs up to the first one for which a value is invalid.
fn update_jobs(
    client: &Client,
    jobs: Vec<JobSelector>,
    values: &BTreeMap<String, String>,
) -> Result<ExitCode> {
    let needs_limits =
        TIME_LIMIT_KEYS.iter().filter_map(|key| values.get(*key)).any(|limit| is_relative(limit));
    let rows = UnfinishedRows::of(client, if needs_limits { jobs.clone() } else { Vec::new() })?;
    let mut changes = Vec::new();
    let planned = jobs.into_iter().try_for_each(|job| {
        let actions = job_actions(rows.find(&job), values)?;
        changes.push(JobChange::new(job, actions));
        anyhow::Ok(())
    });
    let status = change_jobs(client, changes);
    planned.map(|()| status)
}

/// Returns the actions for a job. Only a relative time limit needs its row.
fn job_actions(row: Option<&JobRow>, changes: &BTreeMap<String, String>) -> Result<Vec<JobAction>> {
    let mut actions = Vec::new();
    let mut adjustment = JobAdjustment::default();
    for (key, value) in changes {
        let invalid = || format!("invalid {key} '{value}'");
        match key.as_str() {
            key if TIME_LIMIT_KEYS.contains(&key) => {
                adjustment.time_limit_ms = Some(new_limit_secs(row, value)?.saturating_mul(1000));
            }
            "nice" => {
                adjustment.priority = Some(value.parse::<i32>().with_context(invalid)?.saturating_neg())
            }
            "priority" if value == "0" => actions.push(JobAction::Hold),
            "priority" => adjustment.priority = Some(value.parse().with_context(invalid)?),
            "qos" => adjustment.qos = Some(value.parse()?),
            "arraytaskthrottle" => {
                let limit: u32 = value.parse().with_context(invalid)?;
                let instances = if limit == 0 { api::job_file::limits::MAX_INSTANCES } else { limit };
                actions.push(JobAction::Scale { instances });
            }
            _ => bail!(
                "a job's {key} cannot be updated, only TimeLimit, Nice, Priority, QOS and ArrayTaskThrottle; \
                 cancel the job and submit it again"
            ),
        }
    }
    actions.extend((adjustment != JobAdjustment::default()).then_some(JobAction::Set(adjustment)));
    Ok(actions)
}

fn new_limit_secs(row: Option<&JobRow>, value: &str) -> Result<u64> {
    let given = duration::parse_limit(value.trim_start_matches(['+', '-']))?;
    let given = given.context("a time limit cannot be removed; set a long one")?;
    if !is_relative(value) {
        return Ok(given);
    }
    let active = row.context(UNKNOWN_JOB)?;
    let current =
        active.time_limit_secs.context("the job has no time limit to add to or to subtract from")?;
    let limit = if value.starts_with('+') { current.checked_add(given) } else { current.checked_sub(given) };
    limit.context("the job's time limit is shorter than that")
}
