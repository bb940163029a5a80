//! Finds out which builds the tags of images name now, so that `meseta up` replaces only outdated tasks.
//!
//! Only agents have the logins, the mirrors and a route to the registries, and they report the digest of each task's
//! image. So a lookup is a tiny batch job with that image, but without the command, the volumes and the variables.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use api::application::{ApplicationPlan, MemberEffect};
use api::job_file::{ALL_AGENTS, CommandLine, JobFile, JobId, JobKind};
use api::jobs::{JobAction, JobDetails, SubmitRequest};
use clap::ValueEnum;
use client::{Client, if_found};
use protocol::container::{HOST_NETWORK, NO_NETWORK};
use protocol::{Reason, TeamName};

use crate::output::{print_progress, single_line};
use crate::tasks::job::headline;
use crate::tasks::scheduler::default_user;

/// Time for which a lookup may wait for an agent with room.
const QUEUE_LIMIT: Duration = Duration::from_secs(60);
/// Time after which the scheduler stops a lookup, also if this command was killed.
const LOOKUP_LEASE: Duration = Duration::from_secs(1800);
/// Partitions with a `max_time` admit no job without a time limit. The download does not count.
const LOOKUP_TIME_LIMIT: &str = "10s";

/// The jobs whose tags are looked up.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum PullChoice {
    /// The jobs with 'pull_policy: always' or 'force_pull'
    Policy,
    /// Every job whose image has a tag
    Always,
    /// No job; hosts pull only for new tasks
    Missing,
}

impl PullChoice {
    /// Returns the jobs that need a lookup.
    pub(super) fn select(self, jobs: &[JobFile], plan: &ApplicationPlan) -> Vec<JobFile> {
        let needs_lookup = |job: &&JobFile| {
            if !job.force_pull || matches!(self, Self::Missing) {
                return matches!(self, Self::Always);
            }
            // A job that starts, and each run of a schedule, checks its tags itself.
            let change = plan.jobs.iter().find(|change| change.name.base() == job.name.as_str());
            job.kind() != JobKind::Scheduled
                && change.is_some_and(|change| change.effect != MemberEffect::Started)
        };
        let tagged = jobs.iter().filter(|job| job.draft().task.tagged_images().next().is_some());
        tagged.filter(needs_lookup).cloned().collect()
    }
}

/// Returns a job that pulls an image on one of the agents where another job can run.
fn lookup_job(job: &JobFile, image: &str, team: &TeamName) -> JobFile {
    let network =
        if job.network.as_ref().is_none_or(|name| name == HOST_NETWORK) { HOST_NETWORK } else { NO_NETWORK };
    let mut file = JobFile {
        title: Some("pull".to_owned()),
        team: Some(team.clone()),
        kind: Some(JobKind::Batch),
        command: Some(CommandLine::Words(vec!["true".to_owned()])),
        image: Some(image.to_owned()),
        force_pull: true,
        pull_secret: job.pull_secret.clone(),
        docker: job.docker.as_ref().map(|_| Default::default()),
        // The image must not reach more than it does in its own job.
        network: Some(network.to_owned()),
        user: job.user.clone(),
        role: job.role.clone(),
        constraints: job.constraints.clone(),
        time_limit: Some(LOOKUP_TIME_LIMIT.parse().expect("the constant must be a duration")),
        ..JobFile::default()
    };
    file.resources.cpus = "0.01".parse().expect("the constant must be a number");
    file.resources.mem = "32MB".parse().expect("the constant must be a size");
    file.queue.partitions.clone_from(&job.queue.partitions);
    if file.queue.partitions.is_empty() && (job.kind() == JobKind::Service || job.draft().task.is_bound()) {
        // These jobs ignore the default partition, which may not admit their team.
        file.queue.partitions.push(ALL_AGENTS.to_owned());
    }
    file
}

/// Looks up each tag once, so that the jobs with one image get the same build.
pub(super) struct TagLookup<'a> {
    client: &'a Client,
    team: TeamName,
    /// The digest of each image, unless its source has none.
    answers: BTreeMap<String, Option<String>>,
}

impl<'a> TagLookup<'a> {
    pub(super) fn new(client: &'a Client, team: TeamName) -> Self {
        Self { client, team, answers: BTreeMap::new() }
    }

    /// Returns the digests of a job's images by their names, and warns about those that remain unknown.
    pub(super) fn digests(&mut self, job: &JobFile) -> anyhow::Result<BTreeMap<String, String>> {
        let mut digests = BTreeMap::new();
        for image in job.draft().task.tagged_images() {
            if !self.answers.contains_key(image) {
                print_progress("up", &format!("checking {image} for a new build"));
                let answer = self.look_up(job, image).with_context(|| {
                    format!("cannot pull {image}, so no job was changed (--pull=missing skips the check)")
                })?;
                self.answers.insert(image.to_owned(), answer);
            }
            if let Some(digest) = &self.answers[image] {
                digests.insert(image.to_owned(), digest.clone());
            } else {
                print_progress(
                    "up",
                    &format!("{} gets new tasks, because {image} has no digest to compare", job.name),
                );
            }
        }
        Ok(digests)
    }

    fn look_up(&self, job: &JobFile, image: &str) -> anyhow::Result<Option<String>> {
        let details = ImageLookup::start(self.client, lookup_job(job, image, &self.team))?.await_image()?;
        let pinned = details.images.first().and_then(|image| image.rsplit_once('@'));
        Ok(pinned.map(|(_, digest)| digest.to_owned()))
    }
}

/// A submitted [`lookup_job`], which is removed together with this value.
struct ImageLookup<'a> {
    client: &'a Client,
    name: JobId,
}

impl<'a> ImageLookup<'a> {
    fn start(client: &'a Client, file: JobFile) -> anyhow::Result<Self> {
        let request = SubmitRequest {
            require_fit: true,
            default_user: Some(default_user()),
            ..SubmitRequest::new(file)
        };
        let name = client.submit_job(request.with_lease(LOOKUP_LEASE))?.name.exact();
        Ok(Self { client, name })
    }

    /// Waits for the whole download, so that no task is stopped for a build whose layers cannot be had.
    fn await_image(&self) -> anyhow::Result<JobDetails> {
        let start = self.client.clock().now();
        loop {
            let details = self.client.job(&self.name)?;
            if let Some(task) = details.tasks.iter().find(|task| task.started_at.or(task.ended_at).is_some())
            {
                // The image need not contain the command.
                let has_image =
                    task.started_at.is_some() || task.reason == Some(Reason::CommandExecutorFailed);
                ensure!(has_image, "{}", single_line(&task.message));
                return Ok(details);
            }
            let limit = if details.tasks.is_empty() { QUEUE_LIMIT } else { LOOKUP_LEASE };
            ensure!(self.client.clock().now().since(start) < limit, "{}", headline(&details.summary));
            self.client.pause();
        }
    }
}

impl Drop for ImageLookup<'_> {
    fn drop(&mut self) {
        if let Err(error) = if_found(self.client.change_job(&self.name, JobAction::Remove { volumes: false }))
        {
            print_progress("up", &format!("cannot remove the job {}: {error}", self.name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_may_use_the_partitions_of_its_service() {
        let mut service = JobFile { kind: Some(JobKind::Service), ..JobFile::default() };
        let lookup = lookup_job(&service, "app", &TeamName::default());
        assert_eq!(lookup.queue.partitions, [ALL_AGENTS]);
        assert!(lookup.time_limit.is_some());
        service.queue.partitions.push("web".to_owned());
        assert_eq!(lookup_job(&service, "app", &TeamName::default()).queue.partitions, ["web"]);
    }
}
