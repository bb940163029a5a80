//! Services on every agent, the task before an update, limits for restarts, and membership in an application.

use std::collections::BTreeMap;

use protocol::JobClass;
use protocol::notation::Span;
use serde::{Deserialize, Serialize};

use super::limits::{MAX_LIMITED_INSTANCES, MAX_RESTART_ATTEMPTS};
use super::validate::{NOT_ON_EVERY_AGENT, Validity, require};
use super::{
    BatchSpec, CommandLine, JobKind, JobSpec, RetryPolicy, Rule, TaskLimits, TaskSize, TaskTemplate,
    UpdatePolicy, Workload, Written,
};

/// A task that must succeed before a new version of a service starts, such as a database migration. It has the image,
/// the environment, the secrets, the files and the network of the new version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct BeforeUpdate {
    /// Required. A shell command, or a program and its arguments as a list.
    pub command: Option<CommandLine>,
    /// Environment variables to set in addition to those of the service.
    pub env: BTreeMap<String, String>,
    /// Resources to allocate to the task. Default: those of one instance.
    pub resources: Option<TaskSize>,
    /// Kill the task once it has run for this long. Default: the deadline of the update.
    pub time_limit: Option<Written<Span>>,
    /// How many times to retry the task if it fails.
    pub retries: u32,
}

impl BeforeUpdate {
    /// Returns the batch job that runs this task for a service. It gets no traffic, and none of the volumes that belong
    /// to single instances.
    pub fn job_for(&self, service: &JobSpec, update: &UpdatePolicy) -> JobSpec {
        let mut job = service.task_fields();
        job.workload = Workload::Batch(BatchSpec {
            retry: RetryPolicy { retries: self.retries, retry_on: Vec::new() },
            time_limit: self.time_limit.clone().or_else(|| Some(update.deadline.clone())),
            ..BatchSpec::default()
        });
        job.placement.class = service.placement.class.filter(|class| *class != JobClass::Service);
        job.lifecycle.single = true;
        job.task = TaskTemplate {
            command: self.command.clone(),
            args: Vec::new(),
            ports: Vec::new(),
            health: None,
            ready: None,
            files: service.task.files.clone(),
            ..job.task
        };
        if let Some(size) = &self.resources {
            job.task.resources = size.clone();
            *job.task.limits = TaskLimits::default();
        }
        job.task.secrets.retain(|name, _| !self.env.contains_key(name));
        // The templates of the service may name its ports, which this task does not have.
        for variable in
            service.task.files.iter().flat_map(super::JobFileEntry::needs).flat_map(|needs| needs.variables)
        {
            if let Some(name) = variable.strip_prefix("env.").filter(|name| name.starts_with("PORT")) {
                job.task.env.entry(name.to_owned()).or_insert_with(|| "0".to_owned());
            }
        }
        job.task.env.extend(self.env.clone());
        job.task.volumes.retain(|volume| volume.size.is_none() || volume.name.is_some() || volume.tmpfs);
        for sidecar in &mut job.task.sidecars {
            sidecar.health = None;
            sidecar.ready.take_if(|check| check.command.is_none());
        }
        job
    }
}

/// The exits after which an instance of a service starts again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// Restart after every exit.
    #[default]
    Exit,
    /// Restart only after a failure. An instance that exits with status 0 has finished its work.
    Failure,
}

impl JobSpec {
    /// Returns the name without the application and the team, such as `db` for `shop/db@ml`.
    pub fn short_name(&self) -> &str {
        let name = self.name.base();
        let application = self.application.as_deref();
        application.and_then(|prefix| name.strip_prefix(prefix)?.strip_prefix('/')).unwrap_or(name)
    }

    pub(super) fn validate_lifecycle(&self) -> Validity {
        require(
            self.application.is_none() || self.short_name() != self.name.base(),
            "application",
            "must be the first part of the job's name, as \"shop\" is in \"shop/db\": remove it",
        )?;
        let is_service = self.kind() == JobKind::Service;
        for (field, is_set) in [
            ("restart.attempts", self.lifecycle.restart.attempts.is_some()),
            ("restart.on", self.lifecycle.restart.on != RestartCondition::default()),
        ] {
            require(is_service || !is_set, field, "is only for services: use 'retries' for other jobs")?;
            require(
                !is_set || self.size() <= MAX_LIMITED_INSTANCES,
                field,
                &format!("works for at most {MAX_LIMITED_INSTANCES} instances: remove it"),
            )?;
        }
        require(
            self.lifecycle.restart.attempts <= Some(MAX_RESTART_ATTEMPTS),
            "restart.attempts",
            &format!("can be at most {MAX_RESTART_ATTEMPTS}: remove it to restart without a limit"),
        )?;
        require(
            self.lifecycle.restart.window.is_none() || self.lifecycle.restart.attempts > Some(0),
            "restart.window",
            "has no effect without attempts: remove it, or set 'restart.attempts'",
        )?;
        let Some(service) = self.service() else { return Ok(()) };
        self.validate_every_agent(&service.update)?;
        service.before_update.as_deref().map_or(Ok(()), |task| self.validate_before_update(task))
    }

    fn validate_every_agent(&self, update: &UpdatePolicy) -> Validity {
        if !self.is_on_every_agent() {
            return Ok(());
        }
        for (field, is_set) in [
            ("single", self.lifecycle.single),
            ("prefer", !self.placement.prefer.is_empty()),
            ("replace_after", self.lifecycle.replace_after.is_some()),
            ("update.canaries", update.canaries > 0),
            ("update.max_surge", update.max_surge != UpdatePolicy::default().max_surge),
        ] {
            require(!is_set, field, NOT_ON_EVERY_AGENT)?;
        }
        require(
            !self.task.is_stateful() && !self.task.is_bound(),
            "volumes",
            "cannot be persistent with 'every_agent': use 'host_path' for data that belongs to each agent",
        )?;
        for constraint in &self.placement.constraints {
            require(
                matches!(
                    constraint.rule,
                    Rule::Is(_) | Rule::IsNot(_) | Rule::Like(_) | Rule::Unlike(_) | Rule::Has(_)
                ),
                "constraints",
                &format!("allow only ==, !=, HAS, LIKE and UNLIKE with 'every_agent': remove '{constraint}'"),
            )?;
        }
        Ok(())
    }

    fn validate_before_update(&self, task: &BeforeUpdate) -> Validity {
        let size = task.resources.as_ref().unwrap_or(&self.task.resources);
        require(task.command.is_some(), "before_update.command", "is missing: set the command to run")?;
        super::validate::validate_container("before_update.", task.command.as_ref(), false, size)
    }
}
