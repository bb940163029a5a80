//! Turns the jobs of an application into ordinary ones, with whole names and with the defaults of applications.

use std::collections::BTreeSet;

use protocol::container::CLUSTER_NETWORK;

use super::{Application, ApplicationError, MAX_APPLICATION_JOBS};
use crate::job_file::limits::MAX_NAME_BYTES;
use crate::job_file::{
    CertificateSource, JobFile, JobId, JobKind, SpecError, ValueError, number_container_ports,
};

/// Checks that a text can be the first part of the names of jobs.
///
/// # Errors
/// The text is empty or too long, or has other characters.
pub fn check_application_name(name: &str) -> Result<(), ApplicationError> {
    let is_valid = name.len() < MAX_NAME_BYTES
        && name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    if is_valid { Ok(()) } else { Err(ApplicationError::Name(name.to_owned())) }
}

/// Groups jobs into stages, each of which depends only on the earlier ones.
///
/// # Errors
/// The dependencies have a cycle.
pub fn start_order(jobs: &[JobFile]) -> Result<Vec<Vec<&JobFile>>, ApplicationError> {
    let mut remaining: Vec<&JobFile> = jobs.iter().collect();
    let mut stages = Vec::new();
    while !remaining.is_empty() {
        let names: BTreeSet<JobId> = remaining.iter().map(|job| job.name.clone()).collect();
        let can_start =
            |job: &mut &JobFile| job.after.iter().all(|dependency| !names.contains(&dependency.job));
        let stage: Vec<&JobFile> = remaining.extract_if(.., can_start).collect();
        if stage.is_empty() {
            return Err(ApplicationError::Cycle(names.iter().map(ToString::to_string).collect()));
        }
        stages.push(stage);
    }
    Ok(stages)
}

/// The containers of an application cannot work without their names, so they get no other network as a substitute.
fn require_network(job: &mut JobFile) {
    let can_join = job.image.is_some() && job.docker.is_none() && job.nodes.is_none();
    if job.network.is_some() || !can_join {
        return;
    }
    job.network = Some(CLUSTER_NETWORK.to_owned());
    number_container_ports(&mut job.ports);
}

/// Reports whether a template has `var.NAME`, and not merely a longer name.
fn reads_variable(template: &str, name: &str) -> bool {
    let reference = format!("var.{name}");
    let mut continuations = template.split(reference.as_str()).skip(1);
    continuations.any(|rest| !rest.starts_with(|letter: char| letter.is_alphanumeric() || letter == '_'))
}

impl Application {
    /// Returns the name under which the cluster knows one of the application's jobs or secrets.
    pub fn whole_name(&self, short: &str) -> String {
        format!("{}/{short}", self.name)
    }

    /// Returns the valid jobs for the scheduler, in the order of their start.
    ///
    /// # Errors
    /// The name or a job is invalid, or the dependencies have a cycle.
    pub fn qualified_jobs(&self) -> Result<Vec<JobFile>, ApplicationError> {
        check_application_name(&self.name)?;
        if !(1..=MAX_APPLICATION_JOBS).contains(&self.jobs.len()) {
            return Err(ApplicationError::Size);
        }
        let qualify = |job: &JobFile| {
            self.qualify(job.clone())
                .map_err(|error| ApplicationError::Job { job: job.name.to_string(), error })
        };
        start_order(&self.jobs)?.into_iter().flatten().map(qualify).collect()
    }

    fn qualify(&self, mut job: JobFile) -> Result<JobFile, SpecError> {
        let invalid = |error: ValueError| SpecError {
            field: "name".to_owned(),
            problem: format!("is invalid: {error}"),
        };
        job.name = self.whole_name(&job.name).into();
        job.application = Some(self.name.clone());
        job.kind.get_or_insert(if job.schedule.is_some() { JobKind::Scheduled } else { JobKind::Service });
        require_network(&mut job);
        self.qualify_siblings(&mut job).map_err(invalid)?;
        self.qualify_secrets(&mut job).map_err(invalid)?;
        self.share_variables(&mut job);
        job.validate_new()?;
        Ok(job)
    }

    /// Other names stay as they are, and mean jobs outside of the application.
    fn qualify_siblings(&self, job: &mut JobFile) -> Result<(), ValueError> {
        let is_member = |name: &str| self.jobs.iter().any(|member| member.name == name);
        let parents = job.schedule.iter_mut().flat_map(|schedule| &mut schedule.parents);
        for dependency in job.after.iter_mut().chain(parents).filter(|dependency| is_member(&dependency.job))
        {
            *dependency = dependency.with_job(&self.whole_name(&dependency.job).into(), None)?;
        }
        let lenders = job.volumes.iter_mut().filter_map(|volume| volume.from.as_mut());
        for lender in lenders.filter(|lender| is_member(&lender.job)) {
            lender.job = self.whole_name(&lender.job);
        }
        Ok(())
    }

    fn qualify_secrets(&self, job: &mut JobFile) -> Result<(), ValueError> {
        let mut names: Vec<&mut String> = job.secrets.values_mut().chain(&mut job.pull_secret).collect();
        names.extend(job.volumes.iter_mut().filter_map(|volume| volume.secret.as_mut()));
        for sidecar in &mut job.sidecars {
            names.extend(sidecar.secrets.values_mut());
            names.extend(sidecar.volumes.iter_mut().filter_map(|volume| volume.secret.as_mut()));
        }
        let rename = |name: &mut String| {
            if self.secrets.contains_key(name.as_str()) {
                *name = self.whole_name(name);
            }
        };
        for name in names {
            rename(name);
        }
        for file in job.files.iter_mut() {
            file.rename_secrets(rename);
        }
        for route in job.ports.iter_mut().filter_map(|port| port.route.as_deref_mut()) {
            if let Some(CertificateSource::Secret(name)) = route.certificate.as_deref()
                && self.secrets.contains_key(name)
            {
                route.certificate = Some(format!("secret:{}", self.whole_name(name)).parse()?);
            }
        }
        Ok(())
    }

    /// A template gets only the variables that it names. The others would restart its tasks, and may be passwords.
    fn share_variables(&self, job: &mut JobFile) {
        for file in job.files.iter_mut().filter(|file| file.template) {
            let text = file.content.as_deref().unwrap_or_default();
            for (name, value) in self.variables.iter().filter(|(name, _)| reads_variable(text, name)) {
                file.variables.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }
}
