//! The files of a task, with the addresses of the services that their templates name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use access::AccessPolicy;
use api::job_file::{ALL_TEAMS, ChangeReaction, JobFileEntry, JobId, JobKind, JobSpec, PortSpec};
use protocol::AgentId;
use protocol::directory::instance_name;
use protocol::features::HostFeature;
use protocol::limits::MAX_TASK_BYTES;
use protocol::private_text::digest_of;
use protocol::task_files::{
    ConfiguredFile, FileBody, TaskFiles, TemplateInstance, TemplateNeeds, TemplateService,
};

use crate::answers::Refusal;
use crate::fleet::Fleet;
use crate::routing::{ClusterNetwork, full_name, group_of};
use crate::store::{Attempt, JobVersion, Tables};

/// Returns the service that a job's template names: one of its own group, unless the name has a slash.
pub(super) fn resolve(job: &JobId, written: &str) -> JobId {
    let path =
        if written.contains('/') { written.to_owned() } else { format!("{}/{written}", group_of(job)) };
    JobId::from(path.trim_start_matches('/')).in_team(&job.team())
}

fn configured(file: &JobFileEntry) -> ConfiguredFile {
    let text = file.content.clone().unwrap_or_default();
    let body = match &file.secret {
        Some(name) => FileBody::Secret(name.clone()),
        None if file.template => FileBody::Template(text),
        None => FileBody::Literal(text),
    };
    let mode = file.mode_bits().unwrap_or_default();
    ConfiguredFile {
        path: file.path.clone(),
        body,
        variables: file.variables.clone(),
        mode,
        uid: file.uid,
        gid: file.gid,
    }
}

fn inner_numbers(ports: &[PortSpec]) -> Vec<u16> {
    ports.iter().map(|port| port.inner_number().unwrap_or_default()).collect()
}

fn by_name(ports: &[PortSpec], numbers: &[u16]) -> BTreeMap<String, u16> {
    let reachable = ports.iter().zip(numbers).filter(|(_, number)| **number != 0);
    reachable.filter_map(|(port, number)| Some((port.name.clone()?, *number))).collect()
}

/// Returns a lower bound for the size of a service or an instance as JSON, in bytes.
fn entry_bytes(host: &str, ports: &BTreeMap<String, u16>) -> usize {
    let port_bytes: usize = ports.keys().map(|name| name.len() + r#""":0"#.len()).sum();
    r#"{"host":"","port":0,"ports":{}}"#.len() + host.len() + port_bytes
}

/// Returns a lower bound for the size of the addresses in the inputs of templates, in bytes.
pub(crate) fn address_bytes(files: &TaskFiles) -> usize {
    let services = files.services.values().map(|one| entry_bytes(&one.host, &one.ports));
    let instances = files.instances.values().flatten().map(|one| entry_bytes(&one.host, &one.ports));
    services.chain(instances).sum()
}

/// Returns the services whose instances cause updates of a job.
fn update_triggers(spec: &JobSpec, needs: impl FnOnce() -> Arc<TemplateNeeds>) -> BTreeSet<JobId> {
    if spec.service().is_none_or(|service| service.on_change != ChangeReaction::Update) {
        return BTreeSet::new();
    }
    needs().instances.iter().map(|written| resolve(&spec.name, written)).collect()
}

/// Finds the addresses that templates name.
pub(crate) struct TemplateView<'v> {
    pub(crate) tables: &'v Tables,
    pub(crate) fleet: &'v Fleet,
    pub(crate) network: &'v ClusterNetwork,
    /// The addresses of the masters, from which virtual addresses are derived.
    pub(crate) masters: &'v str,
}

impl TemplateView<'_> {
    /// Returns the files for a new task on an agent. The agent stores them, so they have only references to their private
    /// texts, which travel as secret variables.
    pub(crate) fn files_on(&self, version: &JobVersion, agent: &AgentId) -> Option<Box<TaskFiles>> {
        let spec = &version.spec;
        if spec.task.files.is_empty() {
            return None;
        }
        let can_mount =
            self.fleet.agent(agent).is_some_and(|own| !own.missing_features.contains(HostFeature::HostPaths));
        let are_mounted = can_mount || spec.task.image.is_some();
        let files = spec.task.files.iter().map(configured).collect();
        Some(Box::new(TaskFiles { files, are_mounted, ..self.template_inputs(spec, version.file_needs()) }))
    }

    /// Returns the files for a running task, with their private texts.
    pub(crate) fn task_files(&self, spec: &JobSpec, needs: &TemplateNeeds) -> TaskFiles {
        let mut files = Vec::from_iter(spec.task.files.iter().map(configured));
        for file in &mut files {
            file.reveal_private_texts(|text| {
                self.tables.environments.private_text(&spec.name, digest_of(text)?)
            });
        }
        TaskFiles { files, ..self.template_inputs(spec, needs) }
    }

    /// Collects addresses until they exceed the maximum size of a task. No task gets such an incomplete list: the master
    /// rejects the launch for its size, and a rewrite reports a failure.
    pub(super) fn template_inputs(&self, spec: &JobSpec, needs: &TemplateNeeds) -> TaskFiles {
        let mut inputs = TaskFiles::default();
        inputs.secrets.extend(needs.secrets.iter().map(|name| (name.clone(), None)));
        let mut bytes = 0;
        for written in &needs.services {
            if bytes > MAX_TASK_BYTES {
                break;
            }
            let service = self.template_service(&resolve(&spec.name, written));
            bytes += entry_bytes(&service.host, &service.ports);
            inputs.services.insert(written.clone(), service);
        }
        for written in &needs.instances {
            let name = resolve(&spec.name, written);
            let mut instances = BTreeSet::new();
            for task in self.tables.tasks(&name).filter(|task| task.is_serving()) {
                if bytes > MAX_TASK_BYTES {
                    break;
                }
                let instance = self.template_instance(spec, &name, task);
                let size = entry_bytes(&instance.host, &instance.ports);
                if instances.insert(instance) {
                    bytes += size;
                }
            }
            inputs.instances.insert(written.clone(), instances.into_iter().collect());
        }
        inputs
    }

    fn template_service(&self, name: &JobId) -> TemplateService {
        let current = self.tables.find_current(name);
        let ports = current.map(|version| version.spec.task.ports.as_slice()).unwrap_or_default();
        let numbers = inner_numbers(ports);
        TemplateService {
            host: full_name(name),
            ip: self
                .network
                .virtual_address(self.tables, self.masters, name)
                .map(|address| address.to_string())
                .unwrap_or_default(),
            port: numbers.first().copied(),
            ports: by_name(ports, &numbers),
        }
    }

    fn template_instance(&self, reader: &JobSpec, name: &JobId, task: &Attempt) -> TemplateInstance {
        let spec = &self.tables.version(name, task.version).spec;
        let is_direct = reader.task.joins_cluster_network() && spec.task.joins_cluster_network();
        let numbers = if is_direct { inner_numbers(&spec.task.ports) } else { task.ports.clone() };
        TemplateInstance {
            index: task.position,
            host: if is_direct { instance_name(&full_name(name), task.position) } else { task.ip.clone() },
            port: numbers.iter().copied().find(|number| *number != 0),
            ports: by_name(&spec.task.ports, &numbers),
        }
    }
}

impl Tables {
    /// Checks that the services in the templates of new jobs exist, and that their updates cannot chase each other.
    pub(crate) fn check_template_services(
        &self,
        submitted: &BTreeMap<&JobId, &JobSpec>,
        policy: &AccessPolicy,
    ) -> Result<(), Refusal> {
        let find =
            |name: &JobId| submitted.get(name).copied().or_else(|| Some(&self.find_current(name)?.spec));
        let triggers_of = |name: &JobId| match (submitted.get(name), self.find_current(name)) {
            (Some(spec), _) => update_triggers(spec, || Arc::new(spec.task.file_needs())),
            (None, Some(stored)) => update_triggers(&stored.spec, || stored.file_needs().clone()),
            (None, None) => BTreeSet::new(),
        };
        let mut triggers: BTreeMap<JobId, BTreeSet<JobId>> = BTreeMap::new();
        for spec in submitted.values().filter(|spec| !spec.task.files.is_empty()) {
            let needs = spec.task.file_needs();
            let invalid = |written: &str, problem: &str| {
                Err(Refusal::Invalid(format!(
                    "a template of '{}' names the service '{written:.200}', {problem}",
                    spec.name
                )))
            };
            // A service that has left the history must not prevent scaling or a restart.
            let has_same_files =
                self.find_current(&spec.name).is_some_and(|old| old.spec.task.files == spec.task.files);
            for written in needs.services.union(&needs.instances).filter(|_| !has_same_files) {
                let other = find(&resolve(&spec.name, written)).filter(|_| !written.contains('@'));
                if let Some(problem) = problem_with(spec, other, needs.services.contains(written), policy) {
                    return invalid(written, problem);
                }
            }
            let mut reached = BTreeSet::new();
            let mut open = vec![spec.name.clone()];
            while let Some(name) = open.pop() {
                let next = triggers.entry(name).or_insert_with_key(triggers_of);
                open.extend(next.iter().filter(|other| reached.insert((*other).clone())).cloned());
            }
            if reached.contains(&spec.name) {
                return invalid(
                    &spec.name,
                    "directly or through other services, so each update would cause another one; set 'on_change' to a signal",
                );
            }
        }
        submitted.values().try_for_each(|spec| self.check_readers(spec, submitted, policy))
    }

    /// Refuses an update that closes a service to a job outside the network `cluster`, whose template lists its instances.
    fn check_readers(
        &self,
        service: &JobSpec,
        submitted: &BTreeMap<&JobId, &JobSpec>,
        policy: &AccessPolicy,
    ) -> Result<(), Refusal> {
        let was_open = self.active_spec(&service.name).is_some_and(|old| !is_closed_to_hosts(old, policy));
        if service.kind() != JobKind::Service || !was_open || !is_closed_to_hosts(service, policy) {
            return Ok(());
        }
        let team = service.name.team();
        for name in self.jobs.keys_in(&team) {
            let Some(reader) = submitted.get(name).copied().or_else(|| self.active_spec(name)) else {
                continue;
            };
            if !reader.task.joins_cluster_network()
                && reader
                    .task
                    .file_needs()
                    .instances
                    .iter()
                    .any(|written| resolve(name, written) == service.name)
            {
                return Err(Refusal::Invalid(format!(
                    "a template of '{name}' reaches '{}' through the ports of its hosts; add on_host = true to the \
                     port that it uses, or first give '{name}' network = \"cluster\"",
                    service.name
                )));
            }
        }
        Ok(())
    }
}

/// Reports whether a service in the network `cluster` accepts the containers of a job of its own team.
fn admits(service: &JobSpec, reader: &JobSpec) -> bool {
    let team = reader.name.team();
    let mut open_to = service.service().into_iter().flat_map(|own| &own.discovery.open_to);
    open_to.any(|name| name == ALL_TEAMS || name == team.as_str())
        || !service.segments().is_disjoint(&reader.segments())
}

/// Reports whether only the jobs in the network `cluster` can reach the instances of a service.
fn is_closed_to_hosts(service: &JobSpec, policy: &AccessPolicy) -> bool {
    let task = &service.task;
    let is_mapped =
        |index| task.needs_host_port(index) || (!policy.separates_teams() && task.is_routed(index));
    task.joins_cluster_network() && !(0..task.ports.len()).any(is_mapped)
}

fn problem_with(
    reader: &JobSpec,
    other: Option<&JobSpec>,
    needs_address: bool,
    policy: &AccessPolicy,
) -> Option<&'static str> {
    let Some(other) = other.filter(|other| other.kind() == JobKind::Service) else {
        return Some("which its team does not have; submit that service first");
    };
    if needs_address && !other.task.joins_cluster_network() {
        Some("which is not in the network 'cluster'; use instances() instead of service()")
    } else if !reader.task.joins_cluster_network() && is_closed_to_hosts(other, policy) {
        Some("which is reachable only in the network 'cluster'; add network = \"cluster\"")
    } else if other.task.joins_cluster_network()
        && reader.task.joins_cluster_network()
        && !admits(other, reader)
    {
        Some(
            "which shares no segment with it; give both a segment such as \"/shared\" in network_access.segments",
        )
    } else {
        None
    }
}
