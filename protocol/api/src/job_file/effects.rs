//! Rejects fields that would have no effect beside the other fields of a job.
//!
//! These rules apply to new job files only. Stored jobs that break them can still be scaled and rolled back.

use std::collections::BTreeMap;

use super::validate::{NEEDS_SECOND_COPY, Validity, require, require_at_most};
use super::{
    CheckSpec, FetchSpec, JobFile, JobKind, JobSpec, Missed, RestartPolicy, SpecError, UpdatePolicy,
};
use crate::events::EventKind;
use crate::notifications::MAX_RULES;

impl JobFile {
    /// Checks that a new job is [valid](Self::validate), and that each of its fields is applied.
    ///
    /// # Errors
    /// The first field that is invalid or has no effect.
    pub fn validate_new(&self) -> Result<(), SpecError> {
        self.to_spec().map(drop)
    }

    /// Converts the file of a new job.
    ///
    /// # Errors
    /// As for [`Self::validate_new`].
    pub fn to_spec(&self) -> Result<JobSpec, SpecError> {
        let job = self.convert()?;
        check_notifications(self)?;
        check_host_paths(self)?;
        job.validate_vips()?;
        job.validate_balancer_labels()?;
        check_container("", &self.env, &self.secrets, &self.fetch)?;
        check_probe("health", self.health.as_deref())?;
        check_probe("readiness", self.readiness.as_deref())?;
        check_probe("ready", self.ready.as_deref())?;
        for sidecar in &self.sidecars {
            check_container("sidecars.", &sidecar.env, &sidecar.secrets, &sidecar.fetch)?;
            check_probe("sidecars.health", sidecar.health.as_deref())?;
            check_probe("sidecars.ready", sidecar.ready.as_deref())?;
        }
        require(
            *self.restart == RestartPolicy::default() || self.kind() == JobKind::Service || self.retries > 0,
            "restart",
            "has no effect without retries: remove it, or set 'retries'",
        )?;
        require(
            self.update.max_surge == UpdatePolicy::default().max_surge
                || self.update.max_surge.at_most(job.size() as usize) == 0
                || !job.is_exclusive(),
            "update.max_surge",
            NEEDS_SECOND_COPY,
        )?;
        if let Some(schedule) = self.schedule.as_ref().filter(|schedule| !schedule.parents.is_empty()) {
            let problem = "has no effect with parents, which have times of their own: remove it";
            require(schedule.time_zone.is_none(), "schedule.time_zone", problem)?;
            require(schedule.missed == Missed::default(), "schedule.missed", problem)?;
        }
        for parameter in self.docker.iter().flat_map(|docker| &docker.parameters) {
            let (key, _) = parameter.split_once('=').unwrap_or((parameter, ""));
            let (field, is_set) = match key {
                "entrypoint" => ("command", self.command.is_some()),
                "net" | "network" => ("network", job.task.network.is_some()),
                "user" => ("user", !["", "root"].contains(&self.user.as_str())),
                "hostname" => ("hostname", self.hostname.is_some()),
                "workdir" => ("cwd", self.cwd.is_some()),
                _ => continue,
            };
            require(
                !is_set,
                field,
                &format!("and the Docker parameter '{key}' replace each other: remove one"),
            )?;
        }
        Ok(job)
    }
}

/// Rejects a `host_path` that looks like the name of a volume, but lies in the sandbox, so that each restart would lose its data.
fn check_host_paths(spec: &JobFile) -> Validity {
    // Such a path can also place a downloaded file.
    if spec.kind() != JobKind::Service || !spec.fetch.is_empty() {
        return Ok(());
    }
    let writable = spec.volumes.iter().filter(|volume| !volume.read_only);
    for source in writable.filter_map(|volume| volume.host_path.as_deref()) {
        let is_in_volume =
            spec.volumes.iter().any(|other| other.host_path.is_none() && source.starts_with(&other.path));
        require(
            source.starts_with('/') || is_in_volume,
            "volumes.host_path",
            "is relative, so each restart would lose its data: use 'name' to keep the data, or 'scratch' to discard it",
        )?;
    }
    Ok(())
}

fn check_notifications(spec: &JobFile) -> Validity {
    require_at_most(spec.notify.len(), MAX_RULES, "notify")?;
    for rule in spec.notify.iter() {
        for event in &rule.on {
            let problem = format!("has '{event}', which never happens to this type of job: remove it");
            require(can_happen(*event, spec), "notify.on", &problem)?;
        }
    }
    Ok(())
}

fn can_happen(event: EventKind, spec: &JobFile) -> bool {
    let job = spec.kind();
    match event {
        EventKind::Stopped | EventKind::TaskFailed | EventKind::RolledBack | EventKind::Info => true,
        EventKind::Submitted => job != JobKind::Batch,
        EventKind::Started => job != JobKind::Service,
        EventKind::Succeeded => {
            job != JobKind::Service || spec.restart.on == super::RestartCondition::Failure
        }
        EventKind::Failed => job != JobKind::Service || spec.restart.attempts.is_some(),
        // A job of any type can be set aside.
        EventKind::Degraded | EventKind::Recovered => true,
        EventKind::Ready | EventKind::UpdateFailed => job == JobKind::Service,
        EventKind::RunMissed => job == JobKind::Scheduled,
        EventKind::Quarantined | EventKind::AgentLost | EventKind::Undelivered => false,
    }
}

fn check_container(
    prefix: &str,
    env: &BTreeMap<String, String>,
    secrets: &BTreeMap<String, String>,
    fetch: &[FetchSpec],
) -> Validity {
    for name in env.keys() {
        let problem = format!("sets '{name}', which 'secrets' replaces: remove one of them");
        require(!secrets.contains_key(name), &format!("{prefix}env"), &problem)?;
    }
    require(
        fetch.iter().all(|file| !file.executable || file.extract != Some(true)),
        &format!("{prefix}fetch.extract"),
        "has no effect on an executable file: remove one of the two",
    )
}

fn check_probe(field: &str, check: Option<&CheckSpec>) -> Validity {
    let Some(check) = check else { return Ok(()) };
    require(
        !check.starts_process() || check.optional || check.port.is_none(),
        &format!("{field}.port"),
        "has no effect on a command: remove it, and use $PORT in the command",
    )?;
    require(
        check.statuses.is_empty() || check.http.is_some(),
        &format!("{field}.statuses"),
        "has no effect without 'http': remove it",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_cannot_write_to_a_relative_host_path_outside_of_its_volumes() {
        for (volumes, is_valid) in [
            ("{path='/d',host_path='data'}", false),
            ("{path='/d',host_path='data',read_only=true}", true),
            ("{path='/d',host_path='data/a'},{path='data',size=1}", true),
            ("{path='/d',host_path='/data'}", true),
        ] {
            let text = format!("name='a'\ntype='service'\ncommand='x'\nvolumes=[{volumes}]");
            assert_eq!(JobSpec::parse(&text).is_ok(), is_valid, "{volumes}");
        }
    }
}
