//! Starts a container: creates the sandbox, fetches URIs, prepares the isolators, and forks the executor.

use std::io;
use std::os::unix::net::UnixStream as StdStream;
use std::path::Path;
use std::sync::Arc;

use libactor::pipe;
use libactor::sync::lock;
use protocol::ContainerId;
use protocol::conditions::LaunchFault;
use protocol::container::TaskRuntime;
use protocol::interactive::SessionStart;
use protocol::output::{ATTACHED, MODE_VARIABLE};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::control::Control;
use super::error::StartError;
use super::family::inherit::{inherit, share_cgroups};
use super::family::{descriptions, lifecycle};
use super::idle::{self, ReusableSupervisor};
use super::main_process::MainProcess;
use super::provision::{ProvidedContainer, provision};
use super::records::ContainerRecord;
use super::reuse_terms::{ContainerShape, ReuseKey};
use super::sandbox::{self, SandboxError};
use super::shared::{ContainerParts, run_blocking, run_in_turn};
use super::steps::ContainerStep;
use super::teardown::{MainState, tear_down};
use super::waiting_process::{WaitingProcess, fork_process, reuse};
use super::{disk_users, full_disk};
use crate::host::account::{Account, AccountEntry, PinnedAccount};
use crate::host::process_tree::session;
use crate::host::threads::on_thread;
use crate::host::{crash_points, os, sandbox_mounts};
use crate::interface::ContainerKind;
use crate::isolation::isolator::NewContainer;
use crate::isolation::requirements;
use crate::launch::child::COMMAND_EXECUTOR_READY;
use crate::launch::end_signal::KillCause;
use crate::launch::logger::settings::{OutputMode, OutputSpec};
use crate::plan::{ContainerSpec, DEFAULT_PATH, LaunchPlan, LaunchSpec};
use crate::provisioner::admit::Provision;
use crate::provisioner::error::ProvisionError;
use crate::provisioner::rdma::MemoryBounds;

/// Maximum length of an error message from the launcher, in bytes.
const MAX_MESSAGE_BYTES: u64 = 16 << 10;

/// Starts the executor and waits until it runs. Also returns the socket through which the agent communicates
/// with it, if it is a command executor. On an error nothing is left of the container.
pub(super) async fn start(
    parts: &Arc<ContainerParts>,
    spec: ContainerSpec,
    control: &Control,
) -> Result<(MainProcess, Option<StdStream>), StartError> {
    let container_id = spec.container_id.clone();
    let mut process = None;
    let error = match try_start(parts, spec, control, &mut process).await {
        Ok(pipe) => return Ok((process.expect("a started container has a main process"), pipe)),
        Err(error) => error,
    };
    match process {
        Some(MainProcess { record, process, .. }) => {
            // A supervisor that has reported an error is about to record the end of the output. That of a session must reap
            // its command, which could otherwise block the end of a PID namespace.
            let is_responsive = record.heritage.origin.kind == ContainerKind::Session
                || matches!(error, StartError::Launcher(_));
            let cause = is_responsive.then_some(KillCause::Request);
            tear_down(parts, &container_id, MainState::Running { process, cause }).await;
            lifecycle::remove_supervisor_files(parts, &record);
        }
        None => {
            tear_down(parts, &container_id, MainState::Absent).await;
        }
    }
    Err(error)
}

/// Checks that the host and its servers are ready for a container. The result must be held until the end of the launch.
async fn admit(
    parts: &Arc<ContainerParts>,
    spec: &ContainerSpec,
    control: &Control,
) -> Result<Option<PinnedAccount>, StartError> {
    if !parts.config.switches_user && !spec.team.is_default() && os::is_root() {
        return Err(StartError::TeamAsRoot);
    }
    parts.reclaimer.ledger.note_team(&spec.team);
    if spec.container_id.parent().is_none() && lock(&parts.overdrawn_teams).contains(&spec.team) {
        return Err(StartError::Overdrawn(spec.team.clone()));
    }
    let lookups = parts.lookups(spec, control);
    let account = lookups.pin_user().await?;
    let has_found_all = lookups.inspect_paths().await?;
    if !has_found_all
        && parts.runs_tasks(spec)
        && let Some(mark) = lookups.find_missing_path(account.as_ref()).await?
    {
        parts.report_fault(&spec.container_id, LaunchFault::MissingPath(mark)).await;
    }
    parts.steps.enter(&spec.container_id, ContainerStep::Admit);
    if full_disk::is_low(&parts.config.work_dir) {
        let _preparation = parts.making_room.acquire(&spec.team, &spec.container_id, control).await?;
        let parts = parts.clone();
        // Many launches may wait here, so they must not occupy the threads that fork containers.
        on_thread(move || Ok::<_, ProvisionError>(full_disk::make_room(&parts))).await?;
    }
    Ok(account)
}

/// Sets `process` as soon as the main process exists, also if a later step fails.
async fn try_start(
    parts: &Arc<ContainerParts>,
    spec: ContainerSpec,
    control: &Control,
    process: &mut Option<MainProcess>,
) -> Result<Option<StdStream>, StartError> {
    let _account = Box::pin(admit(parts, &spec, control)).await?;
    let ProvidedContainer { spec, provision, preparation } =
        Box::pin(provision(parts, spec, control)).await?;
    parts.steps.enter(&spec.container_id, ContainerStep::AwaitTurn);
    let queue = if spec.container_id.parent().is_some() { &parts.starting_nested } else { &parts.starting };
    let turn = tokio::select! {
        turn = queue.acquire(spec.team.clone()) => turn,
        () = control.must_kill() => return Err(StartError::Killed),
    };
    parts.steps.enter(&spec.container_id, ContainerStep::PrepareIsolators);
    let last_step = ContainerStep::of_executor(&spec);
    let executor_id = spec.executor.executor_id.clone();
    let ForkedContainer { record, registered, instructions, stream, reusable } = {
        let parts = parts.clone();
        run_in_turn(turn, move |_turn| fork(&parts, spec, provision)).await?
    };
    drop(preparation);
    let container_id = record.container_id.clone();
    let pid = record.pid;
    match MainProcess::open(record) {
        Ok(opened) => *process = Some(MainProcess { reusable, ..opened }),
        Err(error) => {
            // The process still waits for its specification, and so does the child of a session's supervisor, which then exits.
            os::kill(pid);
            run_blocking(move || os::reap_exiting(pid)).await;
            session::remove_awaited(pid);
            return Err(StartError::Monitor(error));
        }
    }
    registered?;
    let instruct = async {
        let main = Instructed::send(stream, &instructions).await?;
        crash_points::reached("executing");
        main.ready().await
    };
    parts.steps.run(&container_id, last_step, executor_id.as_str(), control, instruct).await
}

/// A container whose main process exists and waits for its launch specification.
struct ForkedContainer {
    record: ContainerRecord,
    /// Whether the container has been recorded and its isolators have accepted the process.
    registered: Result<(), StartError>,
    /// The encoded [`LaunchSpec`]. For a new process, the container's user follows, so that it need not load the name service.
    instructions: Vec<u8>,
    /// Socket to the main process.
    stream: StdStream,
    reusable: Option<ReusableSupervisor>,
}

/// Creates the sandbox and the cgroups, prepares the isolators, and forks the main process or takes an idle one.
/// May block.
fn fork(
    parts: &ContainerParts,
    mut spec: ContainerSpec,
    mut provision: Option<Provision>,
) -> Result<ForkedContainer, StartError> {
    // The launches that were ahead in the queue may have used up the space.
    full_disk::make_room(parts);
    if let Some(provision) = provision.as_mut().filter(|provision| provision.is_local) {
        parts.provisioner.provide(provision, &mut spec)?;
    }
    let sandbox = lifecycle::create_sandbox(parts, &spec)?;
    crash_points::reached("sandbox-created");
    disk_users::label_volumes(parts, &spec.container_id, &spec.resources)?;
    let key = ReuseKey::of(parts, &spec);
    let idle = key.as_ref().and_then(|key| idle::take(parts, &spec.container_id, key)?.furnish(&sandbox));
    let cgroup = parts.tree.prepare(&spec.container_id).map_err(StartError::Cgroup)?;
    let container = NewContainer {
        spec: &spec,
        sandbox: &sandbox,
        shares_network: parts.provisioner.uses_host_network(&spec),
    };
    if parts.config.must_enforce_limits {
        requirements::check_limits(&container, &parts.isolators)?;
    }
    requirements::check(&container, &parts.isolators)?;
    lifecycle::take_share(parts, &spec.container_id)?;
    let (plan, states) = parts.isolators.prepare(&container)?;
    crash_points::reached("prepared");
    let mut launch = describe_launch(parts, &container, plan, cgroup.is_some());
    expose_domain_socket(parts, &container, &mut launch);
    super::program::expose(parts, &container, &mut launch)?;
    share_cgroups(parts, &spec, &mut launch.plan);
    add_rdma(parts, &spec, &mut launch)?;
    if let Some(provision) = provision {
        parts.provisioner.finish(provision, &mut launch)?;
    }
    parts.provisioner.add_listener(&spec.container_id, &mut launch)?;
    let heritage = inherit(parts, &spec, &mut launch)?;
    // Added last: the variables of the framework or of a parent container may contain another container's mark.
    launch.environment.push(parts.owner.mark(&spec.container_id));
    record_mounts(parts, &launch);
    protect_sandbox(parts, &spec.container_id, &launch)?;
    let user = launch.user.as_deref().map_or(Ok(None), Account::find)?;
    let terms = key
        .and_then(|key| Some((key, ContainerShape::of(&parts.config.work_dir, &mut launch, user.as_ref())?)));
    let mut instructions = encode(&launch)?;
    let images = parts.provisioner.images(&spec.container_id);
    // The image and the parent may have added much to the description.
    let bytes = instructions.len() + descriptions::cost(&(&spec.resources, &images), &launch.environment);
    parts.family.charge(&spec.container_id, bytes)?;
    let WaitingProcess { id, stream, reusable } = match reuse(idle, terms.as_ref(), &launch, user.as_ref())? {
        Some(process) => process,
        None => {
            instructions.extend(encode(&user.map(AccountEntry::from))?);
            let kind = lifecycle::supervisor_kind(parts, &spec.container_id, &heritage)?;
            fork_process(parts, &launch, kind, terms, cgroup.as_deref())?
        }
    };
    crash_points::reached("forked");
    record_guest(parts, &spec, id.pid);
    let record = ContainerRecord {
        images,
        used_cgroups: parts.tree.names().earlier_use(&spec.container_id),
        container_id: spec.container_id,
        boot_id: parts.records.boot_id.clone(),
        pid: id.pid,
        start_time: id.start_time,
        sandbox: launch.sandbox.clone(),
        resources: spec.resources,
        states,
        heritage,
        result: None,
    };
    let registered = register(parts, &record);
    Ok(ForkedContainer { record, registered, instructions, stream, reusable })
}

/// Returns the launch of a container with the plan of its isolators.
fn describe_launch(
    parts: &ContainerParts,
    container: &NewContainer<'_>,
    plan: LaunchPlan,
    has_cgroup: bool,
) -> LaunchSpec {
    let NewContainer { spec, sandbox, .. } = *container;
    let is_default = spec.executor.is_default();
    let mut launch = LaunchSpec {
        sandbox: sandbox.to_owned(),
        user: spec.user.clone(),
        command: (!spec.command_executor && !is_default).then(|| spec.executor.command.command.clone()),
        environment: [default_variables(sandbox), spec.environment.clone(), plan.environment.clone()]
            .concat(),
        plan,
        pipe: spec.pod().is_none().then_some(pipe::VERSION),
        adopts_orphans: !has_cgroup,
        session_directory: None,
        session_start: if is_default { SessionStart::default() } else { spec.needs.session_start.clone() },
        task_runtime: TaskRuntime::Host,
        first_id: 0,
        agent_directory: is_default.then(|| parts.config.work_dir.clone()),
        output: (parts.family.kind(&spec.container_id) != ContainerKind::Session)
            .then(|| OutputSpec { settings: parts.config.logger, mode: output_mode(spec) }),
    };
    // The kernel may kill a custom executor for lack of memory while no agent runs.
    launch.adopts_orphans |= launch.command.is_some();
    launch.plan.primary_group = spec.needs.primary_group;
    launch
}

fn output_mode(spec: &ContainerSpec) -> OutputMode {
    let variables = &spec.executor.command.environment.0;
    let mode = variables.iter().rfind(|(name, _)| name == MODE_VARIABLE);
    match spec.needs.kept_output {
        _ if mode.is_some_and(|(_, value)| value == ATTACHED) => OutputMode::Attached,
        Some(kept) => OutputMode::Whole { max_bytes: kept.max_bytes },
        None => OutputMode::Log,
    }
}

fn add_rdma(parts: &ContainerParts, spec: &ContainerSpec, launch: &mut LaunchSpec) -> Result<(), StartError> {
    let parent = spec.container_id.parent().and_then(|parent| parts.family.find(&parent)?.record());
    let bounds = MemoryBounds {
        has_cgroup: parts.isolators.names().contains(&"cgroups/mem"),
        parent: parent.as_ref().map(|parent| &parent.heritage.plan),
    };
    Ok(parts.provisioner.add_rdma(spec, bounds, &mut launch.plan)?)
}

fn default_variables(sandbox: &Path) -> Vec<(String, String)> {
    let path = &*sandbox.to_string_lossy();
    // Programs such as git, and `~` in shells, need a home directory that the task's user can write to.
    let all = [("PATH", DEFAULT_PATH), ("MESOS_DIRECTORY", path), ("MESOS_SANDBOX", path), ("HOME", path)];
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Makes a local cluster ask for a login if a task with an image, or a session in one, connects from the host's network.
fn record_guest(parts: &ContainerParts, spec: &ContainerSpec, pid: i32) {
    let Some(guests) = &parts.config.provisioner.networks.guests else { return };
    let is_guest = (spec.has_image() && parts.provisioner.uses_host_network(spec))
        || spec.container_id.parent().is_some_and(|parent| guests.includes(&parent));
    if is_guest {
        guests.add(pid, Some(spec.container_id.clone()));
    }
}

/// Gives a custom executor the agent's Unix socket, if there is one.
fn expose_domain_socket(parts: &ContainerParts, container: &NewContainer<'_>, launch: &mut LaunchSpec) {
    if let Some(socket) = &parts.config.domain_socket
        && launch.command.is_some()
        && parts.family.kind(&container.spec.container_id) == ContainerKind::Executor
    {
        socket.expose(launch, container.has_image());
    }
}

/// Closes the sandbox of an executor in a user namespace. A nested one is protected by its parent's.
fn protect_sandbox(
    parts: &ContainerParts,
    id: &ContainerId,
    launch: &LaunchSpec,
) -> Result<(), SandboxError> {
    if launch.first_id == 0 || parts.family.kind(id) != ContainerKind::Executor {
        return Ok(());
    }
    sandbox::close(&launch.sandbox)
        .map_err(|source| SandboxError::Create { path: launch.sandbox.clone(), source })
}

/// Lets clients read the volumes in a sandbox. The container also works without that.
fn record_mounts(parts: &ContainerParts, LaunchSpec { sandbox, plan, .. }: &LaunchSpec) {
    let inside = if plan.root.is_some() { &parts.config.provisioner.sandbox_directory } else { sandbox };
    if let Err(error) = sandbox_mounts::record(sandbox, inside, &plan.mounts) {
        tracing::warn!(sandbox = %sandbox.display(), %error, "cannot record the volumes of a sandbox: they will appear empty");
    }
}

/// Records the container and informs its isolators, before the first instruction of its executor.
fn register(parts: &ContainerParts, record: &ContainerRecord) -> Result<(), StartError> {
    parts.records.write(record).map_err(StartError::Record)?;
    crash_points::reached("recorded");
    Ok(parts.isolators.started(&record.container_id, record.pid.cast_unsigned())?)
}

/// Encodes a message as the launcher expects it: a length of four bytes, then JSON.
fn encode(message: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, message)?;
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// A new process that has received its specification.
struct Instructed {
    stream: UnixStream,
    /// A process that fails early does not read all of it. Its reply has the reason.
    sent: io::Result<()>,
}

impl Instructed {
    async fn send(stream: StdStream, instructions: &[u8]) -> Result<Self, StartError> {
        let mut stream = UnixStream::from_std(stream).map_err(StartError::Socket)?;
        let sent = stream.write_all(instructions).await;
        Ok(Self { stream, sent })
    }

    /// Waits until the process has started the executor. A command executor keeps the socket.
    async fn ready(self) -> Result<Option<StdStream>, StartError> {
        let Self { mut stream, sent } = self;
        let mut first = [0];
        match stream.read(&mut first).await.map_err(StartError::Socket)? {
            0 => sent.map(|()| None).map_err(StartError::Socket),
            1 if first[0] == COMMAND_EXECUTOR_READY => {
                stream.into_std().map(Some).map_err(StartError::Socket)
            }
            read => Err(read_error(stream, &first[..read]).await),
        }
    }
}

/// Reads the rest of the launcher's error message.
async fn read_error(stream: UnixStream, beginning: &[u8]) -> StartError {
    let mut message = beginning.to_vec();
    match stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut message).await {
        Ok(_) if message.is_empty() => StartError::Socket(io::ErrorKind::UnexpectedEof.into()),
        Ok(_) => StartError::Launcher(String::from_utf8_lossy(&message).into_owned()),
        Err(error) => StartError::Socket(error),
    }
}
