//! `sbatch` submits a script.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use api::job_file::limits::MAX_SCRIPT_BYTES;
use api::jobs::{Export, JobSelector, SubmitRequest};
use client::Client;

use super::outage;
use crate::invocation::{Invocation, print, read_file, read_text};
use crate::job::BatchScript;
use crate::options::{GivenOptions, OptionKey};
use crate::values::hosts;
use crate::values::moment::LocalClock;

fn read_script(options: &GivenOptions) -> Result<String> {
    let path = options.operands.first().map(String::as_str);
    if options.has(OptionKey::Wrap) {
        if let Some(word) = path {
            bail!("--wrap takes one argument, so put '{word}' into its quotes");
        }
        return Ok(format!("#!/bin/sh\n{}\n", options.text(OptionKey::Wrap).unwrap_or_default()));
    }
    match path {
        // The standard input cannot be opened again if it is a socket, or a pipe of another user.
        None | Some("/dev/stdin" | "-") => {
            read_text(std::io::stdin(), MAX_SCRIPT_BYTES).context("cannot read the script")
        }
        Some(path) => read_file(path, MAX_SCRIPT_BYTES),
    }
}

/// Prints when and where a job would start.
pub(super) fn test_only(call: &Invocation<'_>, client: &Client, request: SubmitRequest) -> Result<ExitCode> {
    let plan = client.plan_job(request).context("allocation failure")?;
    let clock = LocalClock::read();
    // A job far back in a long queue has no place.
    let unqueued = (plan.fits || !plan.placements.is_empty()).then(|| clock.now());
    let start = clock.format(plan.queue.map_or(unqueued, |place| place.estimated_start), "an unknown time");
    let names: Vec<String> = plan.placements.into_keys().collect();
    let place =
        if names.is_empty() { String::new() } else { format!(" on nodes {}", hosts::compress(&names)) };
    call.note(format!("Job 0 to start at {start}{place}"));
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn run(given: &Invocation<'_>) -> Result<ExitCode> {
    let text = read_script(&given.options)?;
    let script = BatchScript { text: &text, words: &given.options.operands };
    let call = Invocation { options: script.directives()?.overridden_by(given.options.clone()), ..*given };
    submit(&call, &script)
}

fn submit(call: &Invocation<'_>, script: &BatchScript<'_>) -> Result<ExitCode> {
    let mut job = script.job(&call.options)?;
    let default_output = if job.batch.array.is_some() { "slurm-%A_%a.out" } else { "slurm-%j.out" };
    job.batch.streams.get_or_insert_default().stdout.get_or_insert(default_output.parse()?);
    job.spec.task.env.insert("ENVIRONMENT".to_owned(), "BATCH".to_owned());
    // The default of `srun --export`. In an image, the steps would lose the image's own variables.
    if let Some(names) = job.export.as_ref().and_then(Export::restriction)
        && job.spec.task.image.is_none()
    {
        job.spec.task.env.insert("SLURM_EXPORT_ENV".to_owned(), names);
    }
    let client = call.frontend.connect()?;
    let request = job.into_request(call, &client)?;
    if call.options.has(OptionKey::TestOnly) {
        return test_only(call, &client, request);
    }
    let receipt = client.submit_job(request).context("Batch job submission failed")?;
    call.warn_all(receipt.warning.as_slice());
    if call.options.has(OptionKey::Parsable) {
        print(&format!("{}\n", receipt.number))?;
    } else if !call.options.has(OptionKey::Quiet) {
        print(&format!("Submitted batch job {}\n", receipt.number))?;
    }
    if !call.options.has(OptionKey::Wait) {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        match call.frontend.wait(&client, &JobSelector::from(receipt.number).to_id()) {
            // The job exists, and a failure would make the caller submit it again.
            Err(error) if outage::cause_of(&error).is_some() => client.pause(),
            result => return result,
        }
    }
}
