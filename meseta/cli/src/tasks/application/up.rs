//! `meseta up`: creates or updates all jobs of an application.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use api::application::{ApplicationPlan, MemberChange, MemberEffect, UpRequest};
use api::job_file::{JobFile, JobId, JobKind, JobSpec};
use api::jobs::{JobState, JobSummary};
use clap::Args;
use client::Client;
use protocol::notation::ByteSize;
use protocol::sealed_upload::UploadKeys;

use super::pull::{PullChoice, TagLookup};
use super::secrets::LocalSecrets;
use super::source::{ApplicationFlags, LoadedApplication, ReadExtent, explain, request_name};
use super::wait::ApplicationWait;
use crate::commands::common::time_limit;
use crate::exit::{self, usage};
use crate::output::{print, print_note, print_progress, single_line};
use crate::tasks::changes::{DetachFlag, difference};
use crate::tasks::file_sources::read_file_sources;
use crate::tasks::flags::{UploadMode, Uploader};
use crate::tasks::job::{JobReportArgs, plan_text};
use crate::tasks::project::ReadFlags;
use crate::tasks::scheduler::default_user;

const FILE_HELP: &str = r#"An application file has a table for each job, with the fields that
'meseta job init' shows. In containers, jobs reach each other by these names:

  name = "shop"

  [jobs.db]
  image = "redis:7"
  volumes = [{ path = "/data", name = "data" }]

  [jobs.web]
  image = "nginx"
  ports = [{ container_port = 80, service_port = 8080 }]
  after = ["db"]"#;

/// The arguments of `meseta up`.
#[derive(Debug, Args)]
#[command(after_help = FILE_HELP)]
pub struct UpArgs {
    /// Application file or Compose file, as with --file
    #[arg(value_name = "FILE")]
    path: Option<PathBuf>,
    /// Only show what would change, as 'meseta job plan' does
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
    /// Remove the jobs of the application that are not in the file; their data remains
    #[arg(long)]
    remove_orphans: bool,
    /// Choose the jobs that are updated if the tag of their image names a new build
    #[arg(long, value_enum, value_name = "WHEN", default_value = "policy")]
    pull: PullChoice,
    #[command(flatten)]
    detach: DetachFlag,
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
    format!("job {} {effect}\n{}", change.name, difference(&change.changes))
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
        parts.push(format!("job {} {effect}\n{}", job.name, difference(&job.changes)));
    }
    parts.extend(of_secrets.iter().chain(&plan.missing_secrets).map(|line| single_line(line) + "\n"));
    format!("{}\n", parts.concat().trim_end())
}

/// Warns if a new service writes to the volume of a service that stays, as it does after a database was renamed.
fn warn_of_shared_data(client: &Client, request: &UpRequest, present: &[JobSummary]) -> anyhow::Result<()> {
    let new =
        request.jobs.iter().filter(|job| present.iter().all(|old| old.name.base() != job.name.as_str()));
    let writers = new.map(JobFile::draft).filter(JobSpec::serves_named_volume);
    let volumes: Vec<JobId> = writers.flat_map(|spec| spec.named_volumes()).collect();
    for old in present.iter().filter(|old| {
        !matches!(old.state, JobState::Succeeded | JobState::Failed | JobState::Stopped)
            && !volumes.is_empty()
    }) {
        let name = old.name.base();
        if request.remove.contains(name) || request.jobs.iter().any(|job| job.name.as_str() == name) {
            continue;
        }
        for volume in client.job(&old.name.exact())?.spec.named_volumes() {
            if volumes.iter().any(|other| other.base() == volume.base()) {
                print_note(&format!(
                    "job {name} and a new service both use the volume {volume}; two servers can damage its data, so if you have renamed the service, add --remove_orphans"
                ));
            }
        }
    }
    Ok(())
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
        let is_private = self.source.has_private_file(&loaded.reads)?;
        for note in &loaded.application.notes {
            print_note(note);
        }
        let mut secrets = LocalSecrets::read(&mut loaded)?;
        let client = self.report.connect()?;
        let upload_keys = self.prepare(&mut loaded, &client)?;
        let mut request = UpRequest {
            name: request_name(&loaded.application, self.report.scheduler.team_flag()),
            jobs: loaded.application.qualified_jobs().map_err(explain)?,
            remove: BTreeSet::new(),
            pulled: BTreeMap::new(),
            default_user: Some(default_user()),
            own_secrets: secrets.names().cloned().collect(),
            detach_volumes: self.detach.detach_volume.clone(),
            upload_keys,
        };
        let present = client.find_application(&request.name)?.map(|status| status.jobs).unwrap_or_default();
        request.remove = self.choose_removals(&loaded, &present);
        warn_of_shared_data(&client, &request, &present)?;
        if is_private {
            request.jobs.iter_mut().for_each(JobFile::mark_as_private);
        }
        // A new secret restarts services, so nothing is stored before the scheduler has checked all jobs.
        let plan = client.plan_application(&request).inspect_err(|refusal| {
            for hint in loaded.hints.explain(&refusal.to_string()) {
                print_note(&hint);
            }
        })?;
        let pulling = self.pull.select(&request.jobs, &plan);
        if self.dry_run {
            if !pulling.is_empty() {
                print_note("a plan pulls no images; 'meseta up' also updates the jobs whose tags have moved");
            }
            let of_secrets = secrets.preview(&client, &plan.name.team())?;
            print(&self.report.format().structured(&plan).unwrap_or_else(|| preview(&plan, &of_secrets)));
            let can_start = plan.missing_secrets.is_empty() && plan.plans.iter().all(|job| job.fits);
            return Ok(if can_start { ExitCode::SUCCESS } else { exit::FAILED.into() });
        }
        ensure!(plan.missing_secrets.is_empty(), "{}", plan.missing_secrets.join("; "));
        if pulling.iter().any(|job| !job.force_pull) {
            print_note(
                "agents may retain older builds, so use --pull=always again after 'meseta down' or 'meseta stop'",
            );
        }
        let team = plan.name.team();
        secrets.take_logins(&pulling).store(&client, &team)?;
        let mut lookup = TagLookup::new(&client, team.clone());
        for job in &pulling {
            request.pulled.insert(job.name.to_string(), lookup.digests(job)?);
        }
        if !request.pulled.is_empty() {
            client.plan_application(&request)?;
        }
        secrets.store(&client, &team)?;
        self.start(&client, &request, &present)
    }

    /// Returns the present jobs to remove, and warns about those that stay although the file lacks them.
    fn choose_removals(&self, loaded: &LoadedApplication, present: &[JobSummary]) -> BTreeSet<String> {
        let application = &loaded.application;
        let enabled = application.jobs.iter().map(|job| job.name.as_str());
        let short_names = enabled.chain(loaded.disabled.iter().map(String::as_str));
        let described: BTreeSet<String> = short_names.map(|short| application.whole_name(short)).collect();
        let orphans = present.iter().filter(|job| !described.contains(job.name.base()));
        if self.remove_orphans {
            return orphans.map(|job| job.name.base().to_owned()).collect();
        }
        for job in orphans.filter(|job| !matches!(job.state, JobState::Stopping | JobState::Stopped)) {
            print_note(&format!(
                "job {} is not in this file, and stays; add --remove_orphans to remove it, or --name for a separate application",
                job.name
            ));
        }
        BTreeSet::new()
    }

    /// Gets the local files of the jobs to the cluster. A dry run only computes their hashes.
    fn prepare(&self, loaded: &mut LoadedApplication, client: &Client) -> anyhow::Result<UploadKeys> {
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
        Ok(uploader.into_keys())
    }

    fn start(
        &self,
        client: &Client,
        request: &UpRequest,
        present: &[JobSummary],
    ) -> anyhow::Result<ExitCode> {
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
        for job in present.iter().filter(|job| job.kind == JobKind::Batch && job.state == JobState::Succeeded)
        {
            let name = &job.name;
            if receipt
                .jobs
                .iter()
                .any(|change| change.name == *name && change.effect == MemberEffect::Unchanged)
            {
                print_progress(
                    "up",
                    &format!(
                        "{name} has succeeded before, and does not run again; 'meseta restart {name}' repeats it"
                    ),
                );
            }
        }
        if !self.wait {
            return Ok(ExitCode::SUCCESS);
        }
        ApplicationWait { client, receipt: &receipt, report: &self.report }.run(self.wait_timeout)
    }
}
