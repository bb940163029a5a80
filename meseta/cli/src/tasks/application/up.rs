//! `meseta up`: creates or updates all jobs of an application.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use api::application::{ApplicationPlan, MemberChange, MemberEffect, UpRequest};
use clap::Args;
use client::Client;
use protocol::notation::ByteSize;

use super::secrets::LocalSecrets;
use super::source::{ApplicationFlags, LoadedApplication, ReadExtent, explain, request_name};
use super::wait::ApplicationWait;
use crate::commands::common::time_limit;
use crate::exit::{self, usage};
use crate::output::{print, print_note, print_progress, single_line};
use crate::tasks::file_sources::read_file_sources;
use crate::tasks::flags::{UploadMode, Uploader};
use crate::tasks::job::{JobReportArgs, plan_text};
use crate::tasks::project::ReadFlags;
use crate::tasks::scheduler::default_user;

/// The arguments of `meseta up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    /// Application file or Compose file, as with --file
    #[arg(value_name = "FILE")]
    path: Option<PathBuf>,
    /// Only show what would change, as 'meseta plan' does
    #[arg(long)]
    dry_run: bool,
    /// Wait until the services are ready and the batch jobs have succeeded
    #[arg(long, default_value_t = true)]
    wait: bool,
    /// Fail if the application is not ready after this time; its jobs continue
    #[arg(long, value_name = "DURATION", value_parser = time_limit)]
    wait_timeout: Option<Duration>,
    /// Refuse to upload a mounted directory that is larger than this (default: 500MB)
    #[arg(long, value_name = "SIZE")]
    upload_limit: Option<ByteSize>,
    /// Leave the application running in the background, as is always the case
    #[arg(id = "detach", short = 'd', long = "detach")]
    _detach: bool,
    /// Build the images of a Compose file, as is always the case
    #[arg(id = "build", long = "build", hide = true)]
    _build: bool,
    /// Remove the jobs that have left the file, as is always the case
    #[arg(id = "remove_orphans", long = "remove_orphans", hide = true)]
    _remove_orphans: bool,
    #[command(flatten)]
    reading: ReadFlags,
    #[command(flatten)]
    source: ApplicationFlags,
    #[command(flatten)]
    report: JobReportArgs,
}

/// Describes the effect of an accepted request on a job.
pub(super) fn change_line(change: &MemberChange) -> String {
    let effect = match change.effect {
        MemberEffect::Started => "is submitted",
        MemberEffect::Updated => "is being updated",
        MemberEffect::Unchanged => "is unchanged",
        MemberEffect::Stopped => "is stopped, and keeps its volumes",
        MemberEffect::Removed => "is removed",
    };
    format!("job {} {effect}\n", change.name)
}

fn preview(plan: &ApplicationPlan, of_secrets: &[String]) -> String {
    let mut parts: Vec<String> = plan.plans.iter().map(|job| plan_text(job) + "\n").collect();
    for job in &plan.jobs {
        let effect = match job.effect {
            MemberEffect::Started | MemberEffect::Updated => continue,
            MemberEffect::Unchanged => "is unchanged",
            MemberEffect::Stopped => "would be stopped, and keep its volumes",
            MemberEffect::Removed => "would be removed",
        };
        parts.push(format!("job {} {effect}\n", job.name));
    }
    parts.extend(of_secrets.iter().chain(&plan.missing_secrets).map(|line| single_line(line) + "\n"));
    format!("{}\n", parts.concat().trim_end())
}

impl UpArgs {
    pub(in crate::tasks) fn run(mut self) -> anyhow::Result<ExitCode> {
        if let Some(path) = self.path.take() {
            if path.extension().is_none() && !path.is_file() && path.as_os_str() != "-" {
                let shown = path.display();
                return Err(usage(format!(
                    "there is no file '{shown}'; 'meseta up' starts all jobs of a file"
                )));
            }
            self.source.file.insert(0, path);
        }
        let mut loaded = self.source.load(ReadExtent::Whole)?;
        for note in &loaded.application.notes {
            print_note(note);
        }
        let secrets = LocalSecrets::read(&mut loaded)?;
        let client = self.report.connect()?;
        self.prepare(&mut loaded, &client)?;
        let request = UpRequest {
            name: request_name(&loaded.application, self.report.scheduler.team_flag()),
            jobs: loaded.application.qualified_jobs().map_err(explain)?,
            // The jobs of disabled profiles have not left the file.
            keep: loaded.disabled.iter().map(|short| loaded.application.whole_name(short)).collect(),
            default_user: Some(default_user()),
            own_secrets: secrets.names().cloned().collect(),
        };
        // A new secret restarts services, so nothing is stored before the scheduler has checked all jobs.
        let plan = client.plan_application(&request).inspect_err(|refusal| {
            for hint in loaded.hints.explain(&refusal.to_string()) {
                print_note(&hint);
            }
        })?;
        if self.dry_run {
            let of_secrets = secrets.preview(&client, &plan.name.team())?;
            print(&self.report.format().structured(&plan).unwrap_or_else(|| preview(&plan, &of_secrets)));
            let can_start = plan.missing_secrets.is_empty() && plan.plans.iter().all(|job| job.fits);
            return Ok(if can_start { ExitCode::SUCCESS } else { exit::FAILED.into() });
        }
        ensure!(plan.missing_secrets.is_empty(), "{}", plan.missing_secrets.join("; "));
        secrets.store(&client, &plan.name.team())?;
        self.start(&client, &request)
    }

    /// Gets the local files of the jobs to the cluster. A dry run only computes their hashes.
    fn prepare(&self, loaded: &mut LoadedApplication, client: &Client) -> anyhow::Result<()> {
        for job in &mut loaded.application.jobs {
            read_file_sources(job, &loaded.directory, &mut loaded.reads)?;
        }
        let mut permission = self.reading.permission(&loaded.directory)?;
        self.source.extend_permission(&mut permission)?;
        permission.check(&loaded.reads, client)?;
        let named = self.report.scheduler.team_flag().or(loaded.application.team.as_ref()).cloned();
        let mode = if self.dry_run { UploadMode::Preview } else { UploadMode::Verbose };
        let mut uploader = Uploader::new(client, named.clone(), mode, self.upload_limit);
        if self.dry_run {
            loaded.assume_unchanged_images(client, named.as_ref())?;
        } else {
            loaded.build_images(&mut uploader)?;
        }
        for job in &mut loaded.application.jobs {
            uploader.send_mounts(job, &permission)?;
        }
        Ok(())
    }

    fn start(&self, client: &Client, request: &UpRequest) -> anyhow::Result<ExitCode> {
        let receipt = client.start_application(request)?;
        match self.report.format().structured(&receipt) {
            // Scripts expect one document, which is then the result.
            Some(_) if self.wait => {}
            Some(text) => print(&text),
            None => print(&receipt.jobs.iter().map(change_line).collect::<String>()),
        }
        for warning in &receipt.warnings {
            print_progress("up", warning);
        }
        if !self.wait {
            return Ok(ExitCode::SUCCESS);
        }
        ApplicationWait { client, receipt: &receipt, report: &self.report }.run(self.wait_timeout)
    }
}
