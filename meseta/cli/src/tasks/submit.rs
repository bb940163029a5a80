//! `meseta submit` and `meseta job plan`.

use std::path::PathBuf;
use std::process::ExitCode;

use api::jobs::SubmitRequest;
use clap::Args;
use client::Client;

use super::flags::{Attendance, LifetimeFlags, TaskFlags, UploadMode};
use super::job::{self, JobReportArgs};
use super::project::{RESULTS_INCOMPLETE, fetch_results};
use crate::exit;
use crate::output::{Format, print, print_progress};

/// The arguments of `meseta job plan`, which `meseta submit` has too.
#[derive(Debug, Args)]
pub struct PlanArgs {
    /// Job file in TOML or JSON, or a script, which may have #SBATCH lines; '-' reads a job file from standard input. An
    /// application file or a Compose file takes the flags of 'meseta up' instead of those below
    #[arg(value_name = "FILE")]
    path: Option<PathBuf>,
    /// Program to run, and its arguments
    #[arg(value_name = "PROGRAM", last = true)]
    program: Vec<String>,
    #[command(flatten)]
    task: TaskFlags,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    report: JobReportArgs,
}

const FILE_HELP: &str = r#"'meseta job init' writes a job file to start from. In a job file, 'files' gives
each task a copy of a local text file, at a path in its sandbox or its image:

  files = [{ path = "/etc/nginx/nginx.conf", source = "nginx.conf" }]"#;

/// The arguments of `meseta submit`.
#[derive(Debug, Args)]
#[command(after_help = FILE_HELP)]
pub struct SubmitArgs {
    /// Wait for the result, as 'meseta wait' does
    #[arg(long)]
    wait: bool,
    /// Start no tasks until 'meseta job release'
    #[arg(long)]
    hold: bool,
    /// Refuse the job if it could not start even on idle hosts
    #[arg(long)]
    require_fit: bool,
    #[command(flatten)]
    job: PlanArgs,
}

impl PlanArgs {
    /// Reads the job, and then connects, so that mistakes are reported without a cluster.
    fn prepare(&self, attendance: Attendance) -> anyhow::Result<(Client, SubmitRequest)> {
        let mut task = self.task.clone();
        task.job_file.clone_from(&self.path);
        let program = task.read_script(&self.program)?;
        let mut request = self.report.scheduler.submission(task.job(&self.lifetime, &program)?);
        let client = self.report.connect()?;
        task.complete(&mut request, &client, &program, attendance)?;
        let mode = if attendance == Attendance::Preview { UploadMode::Preview } else { UploadMode::Verbose };
        task.upload(&mut request.job, &client, mode)?;
        Ok((client, request))
    }

    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let (client, request) = self.prepare(Attendance::Preview)?;
        let plan = client.plan_job(request)?;
        print(&self.report.format().structured(&plan).unwrap_or_else(|| job::plan_text(&plan)));
        Ok(if plan.fits { ExitCode::SUCCESS } else { exit::FAILED.into() })
    }
}

impl SubmitArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let (client, request) = self.job.prepare(Attendance::Detached)?;
        let request = SubmitRequest {
            hold: request.hold || self.hold,
            require_fit: request.require_fit || self.require_fit,
            ..request
        };
        submit(&client, request, self.wait, self.job.report.format())
    }
}

/// Submits a job and prints its name. With `wait`, it returns the result of the job.
pub(super) fn submit(
    client: &Client,
    request: SubmitRequest,
    wait: bool,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let has_results = !request.job.results.is_empty();
    let pulls = request.job.force_pull && request.job.kind() == api::job_file::JobKind::Service;
    let is_service = request.job.kind() == api::job_file::JobKind::Service;
    let receipt = client.submit_job(request)?;
    match format.structured(&receipt) {
        // Scripts expect one document, which is then the result.
        Some(_) if wait => {}
        Some(text) => print(&text),
        None => print(&format!("{}\n", receipt.name)),
    }
    if !receipt.changed {
        print_progress("submit", "the job is unchanged");
        if pulls {
            print_progress(
                "submit",
                &format!("it keeps its build; 'meseta restart {}' pulls the image again", receipt.name),
            );
        }
    }
    if let Some(warning) = &receipt.warning {
        print_progress("submit", warning);
    }
    if !wait {
        if has_results {
            print_progress(
                "submit",
                &format!(
                    "when the job has ended, get its results with 'meseta job results {}'",
                    receipt.name
                ),
            );
        }
        return Ok(ExitCode::SUCCESS);
    }
    let awaited = job::AwaitedJob { name: receipt.name.exact(), version: Some(receipt.version) };
    let status = job::wait_for_all(client, &[awaited], format)?;
    // The result stands even if the job has been removed since.
    if is_service
        && status == ExitCode::SUCCESS
        && format.is_table()
        && let Ok(details) = client.without_retries().job(&receipt.name.exact())
    {
        for line in job::reach_lines(&details) {
            print(&(line + "\n"));
        }
    }
    let lacks_results = has_results && !fetch_results(client, &receipt.name.exact());
    Ok(if lacks_results && status == ExitCode::SUCCESS { RESULTS_INCOMPLETE.into() } else { status })
}
