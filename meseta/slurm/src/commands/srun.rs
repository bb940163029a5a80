//! `srun` starts a step. Only a process inside the job can do that, so elsewhere it has another `srun` run there.

use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use api::job_file::CommandLine;
use api::jobs::{JobSelector, is_cluster_variable};
use protocol::CommandInfo;
use protocol::steps::STEP_LIMIT_PREFIX;

use super::sbatch::test_only;
use super::selection::parse_job;
use crate::ForegroundJob;
use crate::invocation::{Invocation, print, variable};
use crate::job::{SlurmJob, current_directory, propagated_limits};
use crate::options::{MEMORY_KEYS, OptionKey};
use crate::step::{self, OF_STEP_ONLY, OF_STEP_OR_JOB};

/// Starts `srun` in a container, whatever PATH the user has.
const INNER_SRUN: &str = r#"PATH=${MESETA_PROGRAM%/*}:$PATH; exec "$MESETA_PROGRAM" srun "$@""#;

/// Resets the options that a new job has taken over. Its step would read their variables again, although an option may have
/// overridden those.
const OF_NEW_JOB: [&str; 4] = ["--chdir=", "--cpus-per-task=", "--gres=", "--time="];

fn is_of_step(key: OptionKey) -> bool {
    OF_STEP_ONLY.contains(&key) || OF_STEP_OR_JOB.contains(&key)
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let options = &call.options;
    if options.text(OptionKey::Mpi) == Some("list") {
        print("MPI plugin types are...\n\tnone\n\tpmi2\n\tpmix\n")?;
        return Ok(ExitCode::SUCCESS);
    }
    let is_test = options.has(OptionKey::TestOnly);
    ensure!(is_test || !options.operands.is_empty(), "No command given to execute.");
    // This also finds mistakes before a new job waits in the queue.
    let request = step::request(options)?;
    let own = variable("SLURM_JOB_ID").filter(|id| !id.is_empty()).map(|id| parse_job(&id)).transpose()?;
    let Some(job) = options.read(OptionKey::Jobs, parse_job)?.or(own.clone()).filter(|_| !is_test) else {
        return run_in_new_job(call);
    };
    ensure!(
        options.last_of(&[OptionKey::Image, OptionKey::Mounts]).is_none(),
        "a step runs in the containers of its job: pass the --container options to sbatch or salloc instead"
    );
    for word in options.to_words(|key| !is_of_step(key) && key != OptionKey::Jobs) {
        call.warn(format!("{word} has no effect on a step, which shares the settings of its job"));
    }
    if steps::is_inside_job() && own.as_ref() == Some(&job) {
        return Ok(steps::run(&request)?.into());
    }
    enter(call, &job)
}

fn run_in_new_job(call: &Invocation<'_>) -> Result<ExitCode> {
    let options = &call.options;
    let mut job = SlurmJob::of(options, options.operands.first().map_or("srun", String::as_str))?;
    let mut words = vec!["srun".to_owned()];
    words.extend(options.to_words(|key| OF_STEP_ONLY.contains(&key) || key == OptionKey::JobName));
    words.extend(OF_NEW_JOB.map(str::to_owned));
    words.extend(variable("SLURM_STEP_GRES").map(|resources| format!("--gres={resources}")));
    words.push("--".to_owned());
    words.extend_from_slice(&options.operands);
    job.spec.task.command = Some(CommandLine::Words(words));
    let client = call.frontend.connect()?;
    let request = job.into_request(call, &client)?;
    if options.has(OptionKey::TestOnly) {
        return test_only(call, &client, request);
    }
    let on_queued = |number: u64| call.note(format!("job {number} queued and waiting for resources"));
    let job = ForegroundJob { request, patience: step::patience(options)?, on_queued: &on_queued };
    call.frontend.run_attached(&client, job, options.has(OptionKey::Terminal))
}

fn enter(call: &Invocation<'_>, job: &JobSelector) -> Result<ExitCode> {
    let options = &call.options;
    let client = call.frontend.connect()?;
    let details =
        client.job(&job.to_id()).with_context(|| format!("Unable to confirm allocation for job {job}"))?;
    ensure!(!details.summary.state.has_ended(), "job {job} has ended; check --jobid and SLURM_JOB_ID");
    ensure!(details.spec.steps().is_some(), "job {job} cannot run steps; use 'meseta exec {job}'");
    // Otherwise, the paths of this host mean nothing in the container.
    let shares_files = details.spec.task.is_shared() && details.spec.task.image.is_none();
    let mut words = ["/bin/sh", "-c", INNER_SRUN, "srun"].map(str::to_owned).to_vec();
    // One command line cannot have two sizes of memory, as a variable and an option can.
    let is_overridden = |key| MEMORY_KEYS.contains(&key) && key != options.memory_key();
    words.extend(options.to_words(|key| is_of_step(key) && !is_overridden(key)));
    if shares_files {
        let directory = match options.text(OptionKey::Directory) {
            Some(given) => std::path::absolute(given)?.display().to_string(),
            None => current_directory()?,
        };
        words.push(format!("--chdir={directory}"));
    }
    words.push("--".to_owned());
    words.extend_from_slice(&options.operands);
    let mut command = CommandInfo::argv(&words[0], &words);
    let export = step::exported_variables(options)?.unwrap_or_default();
    let own = std::env::vars_os().filter(|(name, _)| !export.withholds_login(&name.to_string_lossy()));
    for (name, value) in own.filter(|(name, _)| shares_files || name == "TERM") {
        match name.to_str().zip(value.to_str()) {
            Some((name, _)) if is_cluster_variable(name) => {}
            Some((name, value)) => command = command.env(name, value),
            None => call
                .warn(format!("the step does not get the variable {}, which is not UTF-8", name.display())),
        }
    }
    for (name, value) in propagated_limits(options, STEP_LIMIT_PREFIX)? {
        command = command.env(&name, &value);
    }
    call.frontend.enter(&client, &job.to_id(), &command, options.has(OptionKey::Terminal))
}
