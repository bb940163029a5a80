//! Carries out the calls of clients on containers.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use libactor::sync::lock;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use protocol::task::ContainerResult;
use protocol::{Carried, ContainerId, ExecutorInfo, Resource, Resources, TeamName};

use super::console;
use super::inherit::{check_parent, command_group, command_process};
use super::relative::{Relative, Stage};
use super::table::{Relatives, delegated, descendants};
use super::{descriptions, directories, lifecycle};
use crate::containers::control::Control;
use crate::containers::message::ContainerMessage;
use crate::containers::records::ContainerRecord;
use crate::containers::shared::{ContainerParts, run_blocking};
use crate::host::process_tree::pause::ContainerPause;
use crate::interface::{
    Container, ContainerApi, ContainerCallError, ContainerInput, ContainerKind, ContainerOrigin,
    ContainerRequest, OutputStream, PendingCall,
};
use crate::plan::ContainerSpec;
use crate::provisioner::state::STANDALONE_FRAMEWORK;

/// Maximum number of running containers within one outermost container, and of standalone ones. Not in Mesos.
const MAX_LIVE_CONTAINERS: usize = 2048;

/// The containers of a containerizer, which this does not keep alive.
#[derive(Clone)]
pub(in crate::containers) struct FamilyApi(pub(in crate::containers) Weak<ContainerParts>);

use ContainerCallError::{Conflict, Exists, Failed, Invalid, NotFound, Unavailable};

impl FamilyApi {
    fn parts(&self) -> Result<Arc<ContainerParts>, ContainerCallError> {
        self.0.upgrade().filter(|parts| parts.family.recovered.load(Ordering::Acquire)).ok_or(Unavailable)
    }

    fn handle(&self, relative: Arc<Relative>) -> Arc<dyn Container> {
        Arc::new(RelativeHandle { api: self.clone(), relative })
    }

    fn relative(&self, id: &ContainerId) -> Result<Arc<Relative>, ContainerCallError> {
        self.parts()?.family.find(id).ok_or_else(|| NotFound(id.clone()))
    }

    async fn launch_container(
        &self,
        request: ContainerRequest,
    ) -> Result<Option<OutputStream>, ContainerCallError> {
        let parts = self.parts()?;
        let parent = request.id.parent().map(|parent| self.relative(&parent)).transpose()?;
        let mut neighbor = None;
        if let Some(parent) = &parent {
            neighbor = Some(check_parent(&parts, &*running(parent).await?, &request)?);
        }
        let terminal = request.info.as_ref().and_then(|info| info.tty_info).map(Into::into);
        let (relative, spec) = describe(&parts, request, parent.as_deref())?;
        let is_session = relative.origin.kind == ContainerKind::Session;
        let ports = is_session.then(|| console::open_session(&relative, terminal, neighbor)).transpose();
        let ports =
            ports.map_err(|error| Failed(format!("Failed to create the streams of the session: {error}")))?;
        let control = Arc::new(Control::default());
        let description = (&spec.executor, &spec.environment, &spec.container, &spec.resources, &spec.needs);
        let bytes = descriptions::cost(&description, &spec.environment);
        {
            let mut all = lock(&parts.family.relatives);
            admit(&all, &relative, parent.as_deref())?;
            descriptions::charge(&all, &relative, bytes).map_err(|error| Invalid(error.to_string()))?;
            all.insert(relative.id.clone(), relative.clone());
            // A client that finds the container in the family can request its end. That request must arrive later.
            parts
                .actor
                .tell(ContainerMessage::LaunchForClient { spec: Box::new(spec), control: control.clone() });
        }
        let output = ports.map(|ports| console::serve_session(relative.clone(), ports, control));
        match relative.started().await {
            Stage::NotStarted(_) if parent.is_some_and(|parent| parent.pid().is_none()) => {
                Err(NotFound(relative.id.clone()))
            }
            Stage::NotStarted(error) => Err(ContainerCallError::Launch(error)),
            _ => Ok(output),
        }
    }
}

impl ContainerApi for FamilyApi {
    fn find(&self, id: &ContainerId) -> Result<Arc<dyn Container>, ContainerCallError> {
        Ok(self.handle(self.relative(id)?))
    }

    fn list(&self) -> Vec<Arc<dyn Container>> {
        let Ok(parts) = self.parts() else { return Vec::new() };
        lock(&parts.family.relatives).values().map(|relative| self.handle(relative.clone())).collect()
    }

    fn default_executor(&self, pid: i32) -> Option<Arc<dyn Container>> {
        let parts = self.parts().ok()?;
        let with_main_process = |main| {
            let id = lock(&parts.family.default_executors).get(&main).cloned()?;
            parts.family.find(&id)
        };
        let below_init = || with_main_process(linux::procfs::Stat::read(pid)?.parent);
        let container = with_main_process(pid).or_else(below_init)?;
        (command_process(&*container.record()?) == Some(pid)).then(|| self.handle(container))
    }

    fn launch(&self, request: ContainerRequest) -> PendingCall<'_, Option<OutputStream>> {
        Box::pin(self.launch_container(request))
    }

    fn first_image_id(&self) -> Result<u32, ContainerCallError> {
        Ok(self.parts()?.config.provisioner.first_id)
    }

    fn first_image_id_of(&self, team: &TeamName) -> io::Result<u32> {
        self.parts().map_err(io::Error::other)?.provisioner.first_id_of_team(team)
    }

    fn pause(&self, executors: &[ContainerId]) -> io::Result<ContainerPause> {
        let mut containers: Vec<_> = self.list().iter().map(|container| container.id().clone()).collect();
        containers.retain(|id| executors.contains(&id.root()));
        self.parts().map_err(io::Error::other)?.tree.pause(&containers)
    }
}

/// A container as clients see it.
struct RelativeHandle {
    api: FamilyApi,
    relative: Arc<Relative>,
}

impl Container for RelativeHandle {
    fn id(&self) -> &ContainerId {
        &self.relative.id
    }

    fn origin(&self) -> &ContainerOrigin {
        &self.relative.origin
    }

    fn resources(&self) -> Resources {
        self.relative.resources()
    }

    fn pid(&self) -> Option<u32> {
        self.relative.pid()
    }

    fn has_ended(&self) -> bool {
        self.relative.has_ended()
    }

    fn ended(&self) -> BoxFuture<'_, ContainerResult> {
        Box::pin(self.relative.ended())
    }

    fn sandbox_without_links(&self) -> io::Result<PathBuf> {
        self.relative.sandbox_without_links()
    }

    fn signal(&self, signal: Option<i32>) -> Result<(), ContainerCallError> {
        let relative = &self.relative;
        if relative.origin.kind == ContainerKind::Executor {
            return Err(Invalid("The container belongs to an executor: kill its tasks instead".into()));
        }
        let signal = signal.map_or(Ok(Signal::SIGKILL), Signal::try_from);
        let signal = signal.map_err(|_| Invalid("Expecting 'signal' to be between 1 and 31".into()))?;
        let gone = || NotFound(relative.id.clone());
        let parts = self.api.parts()?;
        if relative.has_ended() {
            return Err(gone());
        }
        match relative.record().filter(|_| signal != Signal::SIGKILL) {
            Some(record) => {
                let group = command_group(&record).ok_or_else(gone)?;
                killpg(Pid::from_raw(group), signal).map_err(|_| gone())?;
            }
            None => parts.actor.tell(ContainerMessage::Destroy(relative.id.clone())),
        }
        Ok(())
    }

    fn remove(&self) -> PendingCall<'_, ()> {
        Box::pin(async {
            let relative = self.relative.clone();
            if !relative.has_ended() || relative.origin.kind == ContainerKind::Executor {
                // Source: Mesos.
                return Err(Failed("Nested container has not terminated yet".into()));
            }
            let parts = self.api.parts()?;
            let removed = run_blocking(move || {
                directories::remove(&relative).map(|()| lifecycle::forget(&parts, &relative))
            });
            removed.await.map_err(|error| Failed(format!("Failed to remove the sandbox: {error}")))
        })
    }

    fn attach_output(&self) -> PendingCall<'_, Option<OutputStream>> {
        Box::pin(async {
            let relative = self.relative.clone();
            let record = running(&relative).await?;
            if relative.origin.kind == ContainerKind::Session {
                return console::watch_session(&relative).map(Some);
            }
            let files = lifecycle::terminal_files(&*self.api.parts()?, &record);
            files.map(|files| console::watch_terminal(relative, files)).transpose()
        })
    }

    fn attach_input(&self) -> PendingCall<'_, Box<dyn ContainerInput + '_>> {
        Box::pin(async {
            let relative = &self.relative;
            let record = running(relative).await?;
            if relative.origin.kind == ContainerKind::Session {
                return console::attach_input(relative, None).await;
            }
            let files = lifecycle::terminal_files(&*self.api.parts()?, &record);
            let files = files
                .ok_or(Conflict("The container has no input: launch it with 'tty_info', or use a session"))?;
            console::attach_input(relative, Some(&files.terminal_socket())).await
        })
    }
}

/// Waits until a container has started, and returns its record.
async fn running(relative: &Relative) -> Result<Arc<ContainerRecord>, ContainerCallError> {
    match relative.started().await {
        Stage::Running(record) => Ok(record),
        _ => Err(NotFound(relative.id.clone())),
    }
}

/// Describes a requested container like that of a custom executor, or of a lone command if it runs a task.
fn describe(
    parts: &ContainerParts,
    request: ContainerRequest,
    parent: Option<&Relative>,
) -> Result<(Arc<Relative>, ContainerSpec), ContainerCallError> {
    let ContainerRequest { id, kind, is_elevated, mut command, info, resources, limits, member } = request;
    let variables = command.variables().map_err(|_| {
        Invalid("Only masters resolve references to secrets: pass the value of the secret instead".into())
    })?;
    let mut environment = match &member {
        // The supervisor adds the variables of the command.
        Some(member) => member.launch.environment.clone(),
        None => variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    };
    environment.push(("MESOS_CONTAINER_ID".to_owned(), id.to_string()));
    // Downloads find their credentials among the secrets.
    if command.uris.is_empty() {
        command.remove_secret_values();
    }
    let work_dir = &parts.config.work_dir;
    let sandbox = directories::path(parent.map_or(work_dir, |parent| &parent.sandbox), &id, kind);
    let executor = parent.and_then(|parent| parent.origin.executor.clone());
    let is_elevated = is_elevated || parent.is_some_and(|parent| parent.origin.is_elevated);
    let user = command.user.clone().or_else(|| parent?.origin.user.clone());
    let team = parent.map(|parent| parent.origin.team.clone()).unwrap_or_default();
    let mut spec = ContainerSpec {
        container_id: id.clone(),
        framework_id: executor
            .as_ref()
            .map_or(STANDALONE_FRAMEWORK.into(), |(framework_id, _)| framework_id.clone()),
        team: team.clone(),
        executor: ExecutorInfo::new(id.as_str(), command),
        command_executor: false,
        needs: Box::default(),
        gpus: None,
        command_paths: Vec::new(),
        job_owner: None,
        sandbox: sandbox.strip_prefix(work_dir).unwrap_or(&sandbox).to_owned(),
        user: user.clone(),
        environment,
        resources: resources.clone(),
        limits,
        container: info.as_ref().and_then(Carried::new),
    };
    let relative =
        Relative::new(id, ContainerOrigin { kind, executor, team, user, is_elevated }, sandbox, resources);
    if let Some(member) = member {
        spec.command_executor = true;
        spec.executor.executor_id = member.launch.task_id.as_str().into();
        spec.needs = member.launch.needs;
        spec.resources += member.borrowed;
        lock(&relative.streams).push(member.link);
    }
    Ok((relative, spec))
}

/// Checks that there is room for a new container.
fn admit(all: &Relatives, new: &Relative, parent: Option<&Relative>) -> Result<(), ContainerCallError> {
    if all.contains_key(&new.id) {
        return Err(Exists(new.id.clone()));
    }
    let live = match parent {
        Some(_) => descendants(all, &new.id.root()).filter(|one| !one.has_ended()).count(),
        None => all
            .values()
            .filter(|one| one.origin.kind == ContainerKind::Standalone && !one.has_ended())
            .count(),
    };
    if live >= MAX_LIVE_CONTAINERS {
        return Err(Invalid(format!("The limit of {MAX_LIVE_CONTAINERS} containers is reached: end some")));
    }
    let Some(parent) = parent else { return Ok(()) };
    if parent.pid().is_none() {
        return Err(NotFound(parent.id.clone()));
    }
    let is_limited = new.origin.kind == ContainerKind::Limited;
    let needed = new.resources().filtered(|one| is_limited || one.volume().is_some());
    let available = parent.resources() - delegated(all, &parent.id);
    // The parent has a volume with its present size, and the task names the original one.
    let is_parents_volume = |wanted: &Resource| {
        let resized = |own: &Resource| Resource { value: own.value.clone(), ..wanted.clone() };
        wanted.volume().is_some() && available.iter().any(|own| *own == resized(own))
    };
    if !available.contains(&needed.filtered(|one| !is_parents_volume(one))) {
        return Err(Invalid(format!(
            "The container requests {needed}, but its parent has only {available} left"
        )));
    }
    Ok(())
}
