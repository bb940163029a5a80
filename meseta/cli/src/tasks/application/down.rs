//! `meseta down`: stops the jobs of an application in reverse order, and removes them.

use std::path::Path;
use std::process::ExitCode;

use api::application::{ApplicationReceipt, ApplicationStatus, MemberEffect, start_order};
use api::jobs::{JobAction, JobId, JobState};
use clap::Args;
use client::{Client, if_found};

use super::source::{ApplicationFlags, is_application_file};
use super::up::change_line;
use crate::exit::{not_found, usage};
use crate::output::{Progress, print, print_progress};
use crate::tasks::job::{JobReportArgs, headline};

/// The arguments of `meseta down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    /// The name or the file of the application (default: the file in the current directory)
    #[arg(value_name = "APPLICATION|FILE")]
    target: Option<String>,
    /// Destroy the data in the application's persistent volumes
    #[arg(short, long)]
    volumes: bool,
    /// Remove the jobs that have left the file, as is always the case
    #[arg(id = "remove_orphans", long = "remove_orphans", hide = true)]
    _remove_orphans: bool,
    #[command(flatten)]
    source: ApplicationFlags,
    #[command(flatten)]
    report: JobReportArgs,
}

/// Waits for the end of a stopped job, unless that depends on an agent which does not respond.
fn await_end(client: &Client, name: &JobId) -> anyhow::Result<()> {
    let mut progress = Progress::transient();
    while let Some(job) = client.find_job(name)?.filter(|job| job.state == JobState::Stopping) {
        if job.waiting.is_some() {
            progress.erase();
            print_progress("down", &headline(&job));
            break;
        }
        progress.update(&headline(&job), 0, 0);
        client.pause();
    }
    Ok(())
}

/// Stops each job before those that it depends on.
fn stop_in_order(client: &Client, status: &ApplicationStatus) -> anyhow::Result<()> {
    let mut specs = Vec::new();
    for job in &status.jobs {
        specs.extend(if_found(client.job(&job.name.exact()))?.map(|details| details.spec.into_file()));
    }
    for stage in start_order(&specs)?.iter().rev() {
        for job in stage {
            if_found(client.change_job(&job.name.exact(), JobAction::Stop))?;
        }
        for job in stage {
            await_end(client, &job.name.exact())?;
        }
    }
    Ok(())
}

impl DownArgs {
    pub(in crate::tasks) fn run(mut self) -> anyhow::Result<ExitCode> {
        if let Some(path) = self.target.take_if(|target| is_application_file(Path::new(target))) {
            self.source.file.insert(0, path.into());
        }
        let name: JobId = match self.target.as_deref() {
            Some(_) if self.source.name.is_some() || !self.source.file.is_empty() => {
                return Err(usage("name the application or its file, but not both"));
            }
            Some(name) => name.into(),
            None => self.source.identify(self.report.scheduler.team_flag())?,
        };
        let client = self.report.connect()?;
        let mut volumes = Vec::new();
        if let Some(status) = client.find_application(&name)? {
            if self.volumes {
                crate::tasks::volume::announce_loss(&client, status.name.team(), |volume| {
                    volume.name.as_ref().is_some_and(|name| status.volumes.contains(name))
                        || status.jobs.iter().any(|job| volume.job.as_ref() == Some(&job.name))
                })?;
            }
            stop_in_order(&client, &status)?;
            volumes = status.volumes;
        } else if self.target.is_some() {
            let remedy = "write NAME@TEAM for another team, or use 'meseta stop' for a job";
            return Err(not_found(format!("there is no application '{name}'; {remedy}")));
        }
        let receipt = client.remove_application(&name, self.volumes)?;
        print(
            &self.report.format().structured(&receipt).unwrap_or_else(|| self.describe(&receipt, &volumes)),
        );
        for warning in &receipt.warnings {
            print_progress("down", warning);
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Describes the fate of the jobs, and of the named volumes that the application had.
    fn describe(&self, receipt: &ApplicationReceipt, volumes: &[JobId]) -> String {
        let name = &receipt.name;
        let mut lines: Vec<String> = receipt.jobs.iter().map(change_line).collect();
        for volume in volumes {
            let fate = if !receipt.volumes.contains(volume) {
                "is being destroyed"
            } else if self.volumes {
                "is kept, because another job mounts it"
            } else {
                "is kept"
            };
            lines.push(format!("volume {volume} {fate}\n"));
        }
        let has_data =
            !volumes.is_empty() || receipt.jobs.iter().any(|job| job.effect == MemberEffect::Stopped);
        if lines.is_empty() {
            lines.push(format!("application {name} has no jobs\n"));
        } else if has_data && !self.volumes {
            lines.push(format!("'meseta down {name} --volumes' destroys the data\n"));
        }
        lines.concat()
    }
}
