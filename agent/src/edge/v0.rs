//! Responses of the older, read-only endpoints, with the fields of Mesos.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use libactor::Time;
use protocol::wire::common::{AGENT_CAPABILITIES, VersionInfo};
use protocol::wire::v0::{
    V0Attributes, V0Full, V0Labels, V0Reserved, V0ReservedFull, V0Resources, V0Task, unreserved,
};
use protocol::{Capability, Resources, Role, TaskInfo};
use serde::Serialize;

use super::snapshot::{ExecutorRun, FrameworkView, Snapshot};
use crate::core::RegistrationPhase;

/// Information about the process that is not part of the machine's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AgentMetadata<'a> {
    pub(crate) version: &'a VersionInfo,
    /// Absent if the client may not see them.
    pub(crate) flags: Option<&'a BTreeMap<String, String>>,
    /// `--work_dir`, which sandbox paths are relative to.
    pub(crate) work_dir: &'a Path,
    /// The log file, if there is one.
    pub(crate) log_file: Option<&'a Path>,
}

/// Response of `/state`.
#[derive(Serialize)]
pub(crate) struct State<'a> {
    #[serde(flatten)]
    version: &'a VersionInfo,
    start_time: f64,
    id: &'a str,
    pid: String,
    hostname: &'a str,
    capabilities: [&'static str; 7],
    resources: V0Resources<&'a Resources>,
    reserved_resources: V0Reserved<&'a Resources>,
    unreserved_resources: V0Resources<Resources>,
    reserved_resources_full: V0ReservedFull<&'a Resources>,
    unreserved_resources_full: V0Full<Resources>,
    reserved_resources_allocated: V0Reserved<Resources>,
    unreserved_resources_allocated: V0Resources<Resources>,
    resource_providers: [(); 0],
    attributes: V0Attributes<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    master_hostname: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    external_log_file: Option<&'a Path>,
    /// Not in Mesos.
    registered: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<&'a BTreeMap<String, String>>,
    frameworks: Vec<Framework<'a>>,
    completed_frameworks: Vec<Framework<'a>>,
}

impl<'a> State<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, metadata: AgentMetadata<'a>) -> Self {
        let info = &snapshot.config.info;
        let views = snapshot.framework_views();
        let allocated: Resources =
            views.iter().flat_map(|view| &view.runs).fold(Resources::new(), |sum, run| sum + run.resources());
        let unreserved_resources = unreserved(&info.resources);
        Self {
            version: metadata.version,
            start_time: seconds(snapshot.started_at),
            id: snapshot.id.as_ref().map_or("", |id| id.as_str()),
            pid: snapshot.config.pid.to_string(),
            hostname: &info.hostname,
            capabilities: AGENT_CAPABILITIES,
            resources: V0Resources(&info.resources),
            reserved_resources: V0Reserved(&info.resources),
            unreserved_resources: V0Resources(unreserved_resources.clone()),
            reserved_resources_full: V0ReservedFull(&info.resources),
            unreserved_resources_full: V0Full::of(unreserved_resources),
            unreserved_resources_allocated: V0Resources(unreserved(&allocated)),
            reserved_resources_allocated: V0Reserved(allocated),
            resource_providers: [],
            attributes: V0Attributes(&info.attributes),
            master_hostname: snapshot.master.as_ref().map(|master| master.address().ip().to_string()),
            external_log_file: metadata.log_file,
            registered: snapshot.phase == RegistrationPhase::Running,
            flags: metadata.flags,
            frameworks: views.into_iter().map(|view| Framework::new(view, metadata.work_dir)).collect(),
            completed_frameworks: snapshot
                .completed_framework_views()
                .into_iter()
                .map(|view| Framework::new(view, metadata.work_dir))
                .collect(),
        }
    }
}

#[derive(Serialize)]
struct Framework<'a> {
    id: &'a str,
    name: &'a str,
    user: &'a str,
    failover_timeout: f64,
    checkpoint: bool,
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<Vec<&'a str>>,
    executors: Vec<Executor<'a>>,
    completed_executors: Vec<Executor<'a>>,
}

impl<'a> Framework<'a> {
    fn new(view: FrameworkView<'a>, work_dir: &Path) -> Self {
        let info = view.info;
        let mut roles = info.roles.iter().map(Role::as_str);
        let (role, roles) = if info.can(Capability::MultiRole) {
            (None, Some(roles.collect()))
        } else {
            (roles.next(), None)
        };
        let only_role = view.only_role();
        let executor = |run| Executor::new(run, only_role, work_dir);
        Self {
            id: view.id(),
            name: &info.name,
            user: &info.user,
            failover_timeout: info.failover_timeout.as_secs_f64(),
            checkpoint: info.checkpoint,
            hostname: info.hostname.as_deref().unwrap_or_default(),
            principal: info.principal.as_deref(),
            role,
            roles,
            executors: view.runs.into_iter().map(executor).collect(),
            completed_executors: view.completed_runs.into_iter().map(executor).collect(),
        }
    }
}

#[derive(Serialize)]
struct Executor<'a> {
    id: &'a str,
    name: &'a str,
    source: String,
    container: &'a str,
    directory: String,
    resources: V0Resources<Resources>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'a str>,
    #[serde(skip_serializing_if = "V0Labels::is_empty")]
    labels: V0Labels<'a>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    tasks: Vec<V0Task<'a>>,
    queued_tasks: Vec<QueuedTask<'a>>,
    completed_tasks: Vec<V0Task<'a>>,
}

impl<'a> Executor<'a> {
    fn new(run: ExecutorRun<'a>, role: Option<&'a Role>, work_dir: &Path) -> Self {
        let role = run.role().or(role);
        let task = |task: &'a protocol::Task| V0Task { task, role: task.allocated_to.as_ref().or(role) };
        Self {
            id: run.info.executor_id.as_str(),
            name: run.info.name.as_deref().unwrap_or_default(),
            source: run.source(),
            container: run.container_id.as_str(),
            directory: work_dir.join(run.sandbox).display().to_string(),
            resources: V0Resources(run.resources()),
            role: role.map(Role::as_str),
            labels: V0Labels(&run.info.labels),
            kind: kind(&run),
            tasks: run.launched.into_iter().map(task).collect(),
            queued_tasks: run.queued.into_iter().map(|task| QueuedTask::new(task, role)).collect(),
            completed_tasks: run.completed.into_iter().chain(run.terminated).map(task).collect(),
        }
    }
}

/// Returns the type of an executor; `None` for a command executor.
fn kind(run: &ExecutorRun<'_>) -> Option<&'static str> {
    use protocol::wire::v1::executor_info::Type;
    if run.command_executor {
        return None;
    }
    let configured = run.info.details.as_ref().and_then(|details| details.read().r#type);
    let configured = configured.and_then(|number| Type::try_from(number).ok());
    Some(configured.filter(|kind| *kind != Type::Unknown).unwrap_or(Type::Custom).as_str_name())
}

#[derive(Serialize)]
struct QueuedTask<'a> {
    id: &'a str,
    name: &'a str,
    slave_id: &'a str,
    resources: V0Resources<&'a Resources>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'a str>,
    #[serde(skip_serializing_if = "V0Labels::is_empty")]
    labels: V0Labels<'a>,
}

impl<'a> QueuedTask<'a> {
    fn new(task: &'a TaskInfo, role: Option<&'a Role>) -> Self {
        Self {
            id: task.task_id.as_str(),
            name: &task.name,
            slave_id: task.agent_id.as_str(),
            resources: V0Resources(&task.resources),
            role: task.allocated_to.as_ref().or(role).map(Role::as_str),
            labels: V0Labels(&task.labels),
        }
    }
}

/// Converts a time to seconds since the Unix epoch.
pub(crate) fn seconds(time: Time) -> f64 {
    Duration::from_nanos(time.as_nanos()).as_secs_f64()
}
