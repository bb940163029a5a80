//! Turns the options of `sbatch`, `srun` and `salloc` into a job.

mod gres;
mod mail;
mod queueing;
mod script;
mod size;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use api::job_file::{BatchSpec, Gang, JobSpec, VolumeSpec, Workload, Written};
use api::jobs::{Export, SubmitRequest, TaskSignal, TaskSpread};
use client::Client;
use protocol::steps::JOB_LIMIT_PREFIX;
use protocol::time_limit::WarningSignal;
use steps::LimitSelection;

pub(crate) use self::gres::{GpuScope, requested_gpus};
pub use self::mail::drop_undeliverable_mail;
pub(crate) use self::queueing::requested_hosts;
pub use self::script::is_private_description;
pub(crate) use self::script::{BatchScript, SCRIPT_LABEL, parse_open_mode};
pub(crate) use self::size::NodeRange;
use crate::invocation::Invocation;
use crate::options::{GivenOptions, OptionKey};
use crate::values::duration;

/// The label of a job with the value of `--wckey`.
pub(crate) const WCKEY_LABEL: &str = "slurm.wckey";

/// A job as Slurm's options describe it.
#[derive(Clone, Debug, Default)]
pub struct SlurmJob {
    /// The job, apart from its workload.
    pub(crate) spec: JobSpec,
    pub(crate) batch: BatchSpec,
    /// The tasks for which the scheduler chooses a number of nodes.
    pub spread: Option<TaskSpread>,
    /// Whether the job waits until it is released.
    pub hold: bool,
    /// The variables that the job inherits, if an option selects them.
    pub export: Option<Export>,
    /// A sentence for each option that has no effect.
    pub warnings: Vec<String>,
}

impl SlurmJob {
    /// Returns a job without a command. By default, it is named after `program`.
    pub(crate) fn of(options: &GivenOptions, program: &str) -> Result<Self> {
        // By itself, `--export=ALL` passes no variables into an image.
        let names_variables = options.has(OptionKey::Image)
            && options.has(OptionKey::ContainerEnv)
            && options.text(OptionKey::Export) == Some("ALL");
        let export = if names_variables {
            options.parse(OptionKey::ContainerEnv)?
        } else {
            crate::step::exported_variables(options)?
        };
        let mut job = Self {
            hold: options.has(OptionKey::Hold),
            export,
            warnings: options.warnings.clone(),
            ..Self::default()
        };
        let text = |key| options.text(key).map(str::to_owned);
        job.spec.title = text(OptionKey::JobName).or_else(|| program.rsplit('/').next().map(str::to_owned));
        job.spec.task.cwd = text(OptionKey::Directory);
        job.spec.task.labels.extend(text(OptionKey::Wckey).map(|key| (WCKEY_LABEL.to_owned(), key)));
        job.spec.placement.queue.comment = text(OptionKey::Comment);
        job.spec.placement.queue.submit_host =
            Some(nix::unistd::gethostname()?.to_string_lossy().into_owned());
        job.spec.placement.queue.submit_dir = Some(current_directory()?);
        job.spec.task.image = options.read(OptionKey::Image, parse_image)?;
        job.spec.task.volumes = options.list(OptionKey::Mounts, parse_mount)?;
        job.spec.task.read_only = options.has(OptionKey::ReadOnly);
        job.set_size(options)?;
        let has_one_node = job.batch.gang.as_ref().is_none_or(|gang| gang.nodes <= 1) && job.spread.is_none();
        queueing::apply(&mut job, options, has_one_node)?;
        job.set_time_limit(options)?;
        job.set_mail(options)?;
        Ok(job)
    }

    /// Returns the job, without the submitter's directory.
    pub fn to_spec(&self) -> JobSpec {
        JobSpec { workload: Workload::Batch(self.batch.clone()), ..self.spec.clone() }
    }

    fn set_time_limit(&mut self, options: &GivenOptions) -> Result<()> {
        if let Some(seconds) = options.read(OptionKey::Time, duration::parse_limit)?.flatten() {
            self.batch.time_limit = Some(format!("{}m", seconds / 60).parse()?);
        }
        self.batch.signal = options.read(OptionKey::Signal, parse_signal)?;
        let flags = options.text(OptionKey::Signal).and_then(|text| text.rsplit_once(':'));
        if let Some(Gang { steps: Some(steps), .. }) = &mut self.batch.gang {
            steps.signal_script = flags.is_some_and(|(flags, _)| flags.contains(['B', 'b']));
        }
        Ok(())
    }

    /// Prints the warnings, and returns the request that runs the job in the directory of this process.
    pub(crate) fn into_request(self, call: &Invocation<'_>, client: &Client) -> Result<SubmitRequest> {
        call.warn_all(&self.warnings);
        let mut request = call.frontend.submission(self.to_spec(), &self.export.unwrap_or_default())?;
        let limits = propagated_limits(&call.options, JOB_LIMIT_PREFIX)?;
        request.environment.get_or_insert_default().variables.extend(limits);
        request.hold = self.hold;
        request.spread = self.spread;
        request.require_fit = true;
        call.warn_all(drop_undeliverable_mail(client, &mut request).as_slice());
        Ok(request)
    }
}

/// Returns the variables that carry the limits of this process into a job.
pub(crate) fn propagated_limits(options: &GivenOptions, prefix: &str) -> Result<BTreeMap<String, String>> {
    if !options.has(OptionKey::Propagate) {
        return Ok(LimitSelection::default_variables(prefix));
    }
    let selection: LimitSelection = options.parse(OptionKey::Propagate)?.unwrap_or_default();
    Ok(selection.variables(prefix))
}

pub(crate) fn current_directory() -> Result<String> {
    Ok(std::env::current_dir().context("cannot find the current directory")?.display().to_string())
}

fn parse_signal(text: &str) -> Result<Written<WarningSignal>> {
    let text = text.rsplit(':').next().unwrap_or(text);
    let (signal, notice) = text.split_at(text.find('@').unwrap_or(text.len()));
    Ok(format!("{}{notice}", signal.parse::<TaskSignal>()?).parse()?)
}

/// Reads an image in the notation of pyxis, where `#` ends the name of the registry.
fn parse_image(text: &str) -> Result<String> {
    let is_file =
        text.starts_with(['/', '.']) || Path::new(text).extension().is_some_and(|ending| ending == "sqsh");
    ensure!(!is_file, "files are not supported; push the image to a registry");
    Ok(text.trim_start_matches("docker://").replace('#', "/"))
}

fn parse_mount(text: &str) -> Result<VolumeSpec> {
    let parts: Vec<&str> = text.split(':').collect();
    let ([path] | [_, path] | [_, path, "ro" | "rw"]) = parts[..] else {
        bail!("expected SOURCE[:PATH[:ro]]")
    };
    Ok(VolumeSpec {
        path: path.to_owned(),
        host_path: Some(std::path::absolute(parts[0])?.display().to_string()),
        read_only: parts.get(2) == Some(&"ro"),
        ..VolumeSpec::default()
    })
}
