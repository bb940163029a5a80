//! Translates one service into a job. Each module reads a group of keys.

mod binds;
mod container;
mod databases;
mod extension;
mod files;
mod grants;
mod lifecycle;
mod mounts;
mod network;
mod ports;
mod process;
mod resources;

use std::collections::BTreeMap;

use api::application::SecretOrigin;
use api::job_file::{BatchSpec, JobFile, JobKind, JobSpec, ServiceSpec, Workload};

pub(crate) use binds::WrittenPaths;
pub use binds::is_directory_volume;
pub(crate) use container::ulimits;
pub(crate) use network::{check_networks, extra_hosts};
pub(crate) use process::passed_variables;

use crate::key::ComposeKey;
use crate::project::ComposeProject;

/// The network of the agent, as an application names it.
const HOST_NETWORK: &str = "host";

/// A service, with the part of its job that is translated so far.
pub(crate) struct ComposeService<'a> {
    project: &'a ComposeProject<'a>,
    name: &'a str,
    key: ComposeKey<'a>,
    job: JobSpec,
}

impl<'a> ComposeService<'a> {
    pub(crate) fn new(project: &'a ComposeProject<'a>, name: &'a str, key: ComposeKey<'a>) -> Self {
        let workload = match lifecycle::kind(project, name, &key) {
            JobKind::Service => Workload::Service(ServiceSpec::default()),
            JobKind::Batch => Workload::Batch(BatchSpec::default()),
            JobKind::Scheduled => Workload::Scheduled { schedule: Box::default(), run: BatchSpec::default() },
        };
        let mut job = JobSpec { name: name.into(), workload, ..JobSpec::default() };
        job.task.runtime.docker_defaults = true;
        Self { project, name, key, job }
    }

    /// Returns the job, and adds the secrets that it needs to those of the application.
    pub(crate) fn translate(
        mut self,
        written: &WrittenPaths,
        secrets: &mut BTreeMap<String, SecretOrigin>,
    ) -> JobFile {
        let earlier_problems = self.key.log.problem_count();
        self.read_process();
        self.read_lifecycle();
        self.read_resources();
        self.read_network();
        self.read_ports();
        self.read_container();
        self.hint_at_grants();
        self.read_mounts(written);
        self.read_files(secrets);
        self.read_update();
        let mut file = self.job.to_file();
        self.read_extension(&mut file);
        self.read_further_secrets(&file.draft().task, secrets);
        self.check_other_keys();
        file.network.take_if(|name| name == HOST_NETWORK);
        if self.key.log.problem_count() == earlier_problems {
            self.validate(&file);
        }
        file.network.get_or_insert_with(|| HOST_NETWORK.to_owned());
        file
    }

    fn is_service(&self) -> bool {
        self.job.kind() == JobKind::Service
    }

    /// Reports whether `x-meseta` sets a field of the job.
    fn overrides(&self, field: &str) -> bool {
        self.key.get("x-meseta").entry(field).is_some_and(|key| key.is_used())
    }

    fn has_several_instances(&self) -> bool {
        self.is_service() && self.job.size() > 1
    }

    fn is_replicated(&self) -> bool {
        self.has_several_instances() || self.job.is_on_every_agent() || self.overrides("autoscale")
    }

    /// Reports whether the file chooses the hosts of the service.
    fn is_placed(&self) -> bool {
        self.job.is_on_every_agent()
            || !self.job.placement.constraints.is_empty()
            || self.overrides("constraints")
    }

    fn check_other_keys(&self) {
        let key = &self.key;
        key.without_effect(&["logging"], "agents store and rotate the output, and 'meseta logs' shows it");
        key.without_effect(&["attach"], "'meseta up' shows no output of the services");
        key.without_effect(&["develop"], "run 'meseta up' again after a change");
        key.without_effect(
            &["isolation", "credential_spec", "cpu_percent", "cpu_count"],
            "it is for Windows",
        );
        key.unsupported(&["post_start", "pre_stop"], "run the command from the entrypoint of the service");
        key.unsupported(&["pre_start"], "use 'before_update' in 'x-meseta'");
        key.unsupported(&["models", "provider"], "run that program as a service with an image");
        key.unsupported(&["use_api_socket"], "mount /var/run/docker.sock of an agent that has Docker");
    }

    /// Applies the rules of job files, and reports a violation at the key of the same name if there is one.
    fn validate(&self, file: &JobFile) {
        let Err(error) = file.validate_new() else { return };
        let extension = self.key.get("x-meseta");
        let capabilities = self.key.get("cap_add");
        let administers_network = capabilities
            .strings()
            .iter()
            .any(|name| name.ends_with("NET_ADMIN") || name.ends_with("NET_RAW"));
        if administers_network && file.network.is_none() && !file.runtime.privileged {
            return capabilities.refuse("cannot have NET_ADMIN or NET_RAW with 'network_mode: host': remove them, or add 'privileged: true'");
        }
        let key =
            error.field.split('.').find_map(|name| extension.entry(name).or_else(|| self.key.entry(name)));
        key.as_ref().unwrap_or(&self.key).refuse(&format!("cannot run, because the job's {error}"));
    }
}
