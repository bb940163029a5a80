//! `meseta down`: stops the jobs of an application in reverse order, and removes them.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use api::application::{
    ApplicationPart, ApplicationReceipt, ApplicationStatus, DownRequest, MemberEffect, start_order,
};
use api::jobs::{ChangeRequest, JobAction, JobId, JobState, JobSummary};
use clap::Args;
use client::{Client, if_found};

use super::source::{ApplicationFlags, ReadExtent, explain, is_application_file};
use super::up::change_line;
use crate::exit::{not_found, usage};
use crate::output::{Progress, print, print_progress};
use crate::tasks::job::{JobReportArgs, headline};

/// The arguments of `meseta down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    /// The name of an application to remove all its jobs, or a file to remove the jobs in it (default: the file in the
    /// current directory)
    #[arg(value_name = "APPLICATION|FILE")]
    target: Option<String>,
    /// Destroy the data in the persistent volumes of the application, or in those of the file
    #[arg(short, long)]
    volumes: bool,
    /// Also remove the jobs of the application that are not in the file
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    source: ApplicationFlags,
    #[command(flatten)]
    report: JobReportArgs,
}

/// Waits for the ends of an application's stopped jobs, except for those that depend on an agent which does not respond.
fn await_ends(client: &Client, application: &JobId, mut names: BTreeSet<JobId>) -> anyhow::Result<()> {
    let mut progress = Progress::transient();
    while let Some(status) = client.find_application(application)? {
        let is_awaited =
            |job: &JobSummary| job.state == JobState::Stopping && names.contains(&job.name.exact());
        let (blocked, ending): (Vec<_>, Vec<_>) =
            status.jobs.into_iter().filter(is_awaited).partition(|job| job.waiting.is_some());
        for job in &blocked {
            progress.erase();
            print_progress("down", &headline(job));
        }
        let Some(first) = ending.first() else { break };
        progress.update(&headline(first), 0, 0);
        names = ending.iter().map(|job| job.name.exact()).collect();
        client.pause();
    }
    Ok(())
}

/// Stops each job before those that it depends on.
fn stop_in_order(client: &Client, status: &ApplicationStatus) -> anyhow::Result<()> {
    let names = Vec::from_iter(status.jobs.iter().map(|job| job.name.exact()));
    let mut specs = Vec::new();
    for result in client.describe_jobs(&names, |job| job.spec.into_file())? {
        specs.extend(if_found(result)?);
    }
    for stage in start_order(&specs)?.iter().rev() {
        let names = stage.iter().map(|job| job.name.exact());
        let stops = names.clone().map(|name| ChangeRequest::new(name, JobAction::Stop));
        for result in client.change_jobs(stops.collect()) {
            if_found(result)?;
        }
        await_ends(client, &status.name.exact(), names.collect())?;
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
        let mut has_other_jobs = false;
        // An application that appears in the meantime is not the one that the user means.
        let mut request =
            DownRequest { name: name.clone(), volumes: self.volumes, only: Some(ApplicationPart::default()) };
        if let Some(mut status) = client.find_application(&name)? {
            request.only = self.part_in_files(&status)?;
            for job in status.jobs.iter().filter(|job| !request.removes(&job.name)) {
                has_other_jobs = true;
                let remedy = "add --remove_orphans to remove it";
                print_progress(
                    "down",
                    &format!(
                        "job {} stays, because it is not in this file or its enabled profiles; {remedy}",
                        job.name
                    ),
                );
            }
            status.jobs.retain(|job| request.removes(&job.name));
            if self.volumes {
                crate::tasks::volume::announce_loss(&client, status.name.team(), |volume| {
                    volume
                        .name
                        .as_ref()
                        .is_some_and(|name| status.volumes.contains(name) && request.destroys(name))
                        || status.jobs.iter().any(|job| volume.job.as_ref() == Some(&job.name))
                })?;
            }
            stop_in_order(&client, &status)?;
            volumes = status.volumes;
        } else if self.target.is_some() {
            let remedy = "write NAME@TEAM for another team, or use 'meseta stop' for a job";
            return Err(not_found(format!("there is no application '{name}'; {remedy}")));
        }
        let receipt = client.remove_application(&request)?;
        print(
            &self
                .report
                .format()
                .structured(&receipt)
                .unwrap_or_else(|| Self::describe(&request, &receipt, &volumes, has_other_jobs)),
        );
        for warning in &receipt.warnings {
            print_progress("down", warning);
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Returns the part of an application that the files describe, or nothing if the user has only given its name.
    fn part_in_files(&self, status: &ApplicationStatus) -> anyhow::Result<Option<ApplicationPart>> {
        if self.target.is_some() {
            return Ok(None);
        }
        let Some(names) = self.source.job_names()? else { return Ok(None) };
        let mut part = ApplicationPart::default();
        part.jobs.extend(names.iter().map(|short| format!("{}/{short}", status.name.base())));
        if self.remove_orphans {
            part.jobs.extend(status.jobs.iter().map(|job| job.name.base().to_owned()));
        }
        if self.volumes {
            let found = self.volumes_in_files();
            if status.volumes.is_empty() {
                // There is nothing to choose from, so the file may lack its variables.
                return Ok(Some(part));
            }
            part.volumes = found.with_context(|| {
                format!(
                    "cannot find the volumes of the file ('meseta down {} --volumes' needs no file)",
                    status.name
                )
            })?;
        }
        Ok(Some(part))
    }

    /// Returns the whole names of the volumes that the files mount, except for those that stand for directories.
    fn volumes_in_files(&self) -> anyhow::Result<BTreeSet<String>> {
        let application = self.source.load(ReadExtent::Whole)?.application;
        let of_images = application
            .jobs
            .iter()
            .map(|job| format!("{}{}", api::job_file::VolumeSpec::IMAGE_VOLUME_PREFIX, job.name));
        let mut names: BTreeSet<String> = of_images.map(|short| application.whole_name(&short)).collect();
        for job in application.qualified_jobs().map_err(explain)? {
            names.extend(job.draft().named_volumes().iter().map(|name| name.base().to_owned()));
        }
        for name in names.iter().filter(|name| !name.contains('/')) {
            print_progress(
                "down",
                &format!(
                    "volume {name} is kept, because it belongs to the team; 'meseta volume rm' destroys it"
                ),
            );
        }
        names.retain(|name| {
            name.split_once('/').is_some_and(|(_, short)| !compose::is_directory_volume(short))
        });
        Ok(names)
    }

    /// Describes the fate of the jobs, and of the named volumes that the application had.
    fn describe(
        request: &DownRequest,
        receipt: &ApplicationReceipt,
        volumes: &[JobId],
        has_other_jobs: bool,
    ) -> String {
        let name = &receipt.name;
        let mut lines: Vec<String> = receipt.jobs.iter().map(change_line).collect();
        for volume in volumes {
            let fate = if !receipt.volumes.contains(volume) {
                "is being destroyed"
            } else if request.destroys(volume) {
                "is kept, because another job mounts it"
            } else {
                "is kept"
            };
            lines.push(format!("volume {volume} {fate}\n"));
        }
        let has_data = volumes.iter().any(|volume| !request.destroys(volume))
            || receipt.jobs.iter().any(|job| job.effect == MemberEffect::Stopped);
        if lines.is_empty() {
            lines.push(format!("application {name} has no jobs to remove\n"));
        } else if has_data {
            let effect = if has_other_jobs {
                "removes the other jobs too, and destroys all data"
            } else {
                "destroys the data"
            };
            lines.push(format!("'meseta down {name} --volumes' {effect}\n"));
        }
        lines.concat()
    }
}
