//! The parent of the tasks of one step on one node. No process of the step outlives it.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};
use std::process::Command;

use linux::cpus::{allowed_cpus, locate_cpus};
use nix::sys::signal::Signal;
use nix::sys::stat::{Mode, umask};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::sleep_until;

use super::memory::MemoryGauge;
use super::pmi::PmiService;
use super::pmix::PmixService;
use super::process::{self, ReapedChild};
use super::tasks::TaskStreams;
use crate::core::variables::{NodeView, set};
use crate::error::print_notice;
use crate::limits::{QUEUE_LENGTH, RETRY_DELAY};
use crate::link::{allocation, post, receive, send};
use crate::messages::{Event, FenceKind, Launch, NodeShare, Order, StepProgress, TaskInput};
use crate::{CpuBinding, MpiInterface, StepError, VariableMap};

#[derive(Clone, Copy, PartialEq, Eq)]
enum SupervisorPhase {
    Running,
    /// All processes have got SIGTERM, and each may finish, even if its task has exited.
    Terminating,
    Killing,
}

struct Supervisor {
    /// The rank of each running task, by process ID.
    ranks: BTreeMap<i32, u32>,
    streams: TaskStreams,
    pmi: Option<PmiService>,
    pmix: Option<PmixService>,
    /// The files of Open MPI, which are removed with the step.
    mpi_files: Option<tempfile::TempDir>,
    phase: SupervisorPhase,
    memory: MemoryGauge,
}

pub(super) async fn run() -> Result<(), StepError> {
    let mut exits = process::become_parent()?;
    let (mut reader, mut writer) =
        server_socket().map_err(StepError::system("reach the step server"))?.into_split();
    let share: NodeShare = receive(&mut reader).await.map_err(StepError::system("read the step"))?;
    let launch: Launch = receive(&mut reader).await.map_err(StepError::system("read the step"))?;
    let (received, mut orders) = mpsc::channel(QUEUE_LENGTH);
    spawn_local(async move {
        while let Ok(order) = receive(&mut reader).await {
            post(&received, order).await;
        }
        post(&received, Order::Kill).await;
    });
    let (events, mut queue) = mpsc::channel::<Event>(QUEUE_LENGTH);
    let sending = spawn_local(async move {
        while let Some(event) = queue.recv().await {
            if send(&mut writer, &event).await.is_err() || event == Event::Done {
                return;
            }
        }
    });
    let mut supervisor = Supervisor {
        ranks: BTreeMap::new(),
        streams: TaskStreams::new(events.clone(), launch.buffers_lines),
        pmi: None,
        pmix: None,
        mpi_files: None,
        phase: SupervisorPhase::Running,
        memory: MemoryGauge::new(share.mem_limit_mb),
    };
    let view =
        NodeView { job: &allocation()?, launch: &launch, share: &share, own: &std::env::vars_os().collect() };
    if let Err(error) = supervisor.start(view, &events).await {
        supervisor.fail(&error);
    }
    while supervisor.reap() || !supervisor.streams.unsent.is_empty() {
        tokio::select! {
            biased;
            () = sleep_until(supervisor.memory.next_sample()), if supervisor.phase != SupervisorPhase::Killing => {
                supervisor.check_memory();
            }
            Some(order) = orders.recv() => supervisor.obey(order),
            _ = exits.recv() => {}
            Some(_) = supervisor.streams.unsent.join_next() => {}
            // A process that was just being created can have escaped the last round.
            () = tokio::time::sleep(RETRY_DELAY), if supervisor.phase == SupervisorPhase::Killing => {}
        }
    }
    if let Err(error) = supervisor.streams.check_files() {
        supervisor.fail(&error);
        supervisor.streams.unsent.join_next().await;
    }
    post(&events, Event::Progress(StepProgress::Measured(supervisor.memory.usage()))).await;
    // The job may end right after the step, so temporary files are removed first.
    drop(supervisor);
    post(&events, Event::Done).await;
    sending.await.map_err(StepError::system("report the end of the step"))
}

/// Returns the CPUs of each task, or nothing if the tasks are not bound.
fn cpus_of_tasks(view: NodeView<'_>) -> Result<Vec<Vec<u32>>, StepError> {
    let node = &view.job.own;
    if !view.share.wants_binding(node.cpus) {
        return Ok(Vec::new());
    }
    let allowed = allowed_cpus().map_err(StepError::system("read the CPUs of the job"))?;
    let container: Vec<u32> = locate_cpus(&allowed).iter().map(|place| place.cpu).collect();
    let bound = view.share.bind(&container, node.cpus, view.launch.cpus_per_task.unwrap_or(1));
    if let Err(reason) = &bound
        && view.share.binding == CpuBinding::Always
    {
        print_notice(super::CALLER, format!("the tasks on {} are not bound to CPUs: {reason}", node.host));
    }
    Ok(bound.unwrap_or_default())
}

fn server_socket() -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

impl Supervisor {
    async fn start(&mut self, view: NodeView<'_>, events: &mpsc::Sender<Event>) -> Result<(), StepError> {
        let launch = view.launch;
        let directory = PathBuf::from(view.localize(launch.directory.as_os_str()));
        std::env::set_current_dir(&directory).map_err(StepError::file(&directory))?;
        umask(Mode::from_bits_truncate(launch.umask));
        let limits = launch
            .limits
            .settings(|warning| self.streams.report(Event::Progress(StepProgress::Warning(warning))));
        let mut common = view.step_variables();
        self.mpi_files = super::shared_host::separate(view, &mut common);
        // A single rank of MPICH needs no PMI, and would fail if a wrapper closed the socket.
        if launch.mpi == MpiInterface::Pmi || (launch.mpi == MpiInterface::All && launch.ranks.tasks() > 1) {
            self.pmi = Some(PmiService::new(view, events.clone()));
            set(&mut common, "PMI_SIZE", launch.ranks.tasks());
        }
        if matches!(launch.mpi, MpiInterface::All | MpiInterface::Pmix) {
            let service = PmixService::start(view, events.clone(), &mut common).await;
            self.pmix = Some(service.map_err(StepError::system("open a port for PMIx"))?);
        }
        let mut bindings = cpus_of_tasks(view)?.into_iter();
        for (local, task) in view.share.tasks.iter().enumerate() {
            let mut command = Command::new(locate(view.localize(&task.program), &common));
            command.args(task.arguments.iter().map(|word| view.localize(word)));
            command.env_clear().envs(&common).envs(view.task_variables(local));
            if let Some(cpus) = bindings.next() {
                process::bind_to(&mut command, &cpus);
            }
            if self.pmix.is_some() {
                command.env("PMIX_RANK", task.rank.to_string());
            }
            let socket = self.pmi.as_ref().map(|pmi| pmi.connect(task.rank)).transpose();
            let socket = socket.map_err(StepError::system("create a socket for PMI"))?;
            if let Some(socket) = &socket {
                command.env("PMI_RANK", task.rank.to_string()).env("PMI_FD", socket.as_raw_fd().to_string());
            }
            self.streams.connect(&mut command, task, view)?;
            let has_terminal = matches!(task.input, TaskInput::Terminal(_));
            process::prepare_task(&mut command, has_terminal, socket);
            self.ranks.insert(process::spawn_program(&mut command, limits.clone())?, task.rank);
        }
        Ok(())
    }

    fn fail(&mut self, error: &StepError) {
        let failure = StepProgress::Failed { message: error.to_string(), status: error.exit_status() };
        self.streams.report(Event::Progress(failure));
    }

    fn check_memory(&mut self) {
        if let Some(excess) = self.memory.sample(&self.ranks, |_| false) {
            self.streams.report(Event::Progress(excess));
            self.phase = SupervisorPhase::Killing;
        }
    }

    /// Reports the tasks that have exited, and kills what they leave behind. Returns whether any process remains.
    fn reap(&mut self) -> bool {
        let reaped = process::reap();
        for (pid, ReapedChild { exit, peak_bytes }) in reaped.exits {
            if let Some(rank) = self.ranks.remove(&pid) {
                self.memory.raise_peak(rank, peak_bytes);
                self.streams.report(Event::Progress(StepProgress::Exited { rank, exit }));
            }
        }
        if self.ranks.is_empty() && self.phase == SupervisorPhase::Running {
            self.phase = SupervisorPhase::Killing;
        }
        if self.phase == SupervisorPhase::Killing && reaped.has_children {
            signal_all(Signal::SIGKILL);
        }
        reaped.has_children
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Signal(name) => process::send_named(self.ranks.keys().copied().collect(), &name),
            Order::Interrupt => {
                for pid in self.ranks.keys() {
                    process::signal(-pid, Signal::SIGINT);
                }
            }
            Order::Terminate => self.terminate(),
            Order::Kill => self.phase = SupervisorPhase::Killing,
            Order::Input(piece) => self.streams.distribute(piece),
            Order::Resize(size) => {
                if let Err(error) =
                    self.streams.resize(size).map_err(StepError::system("resize the terminal"))
                {
                    self.fail(&error);
                }
            }
            Order::Fence(fence) => match (&fence.kind, &self.pmi, &self.pmix) {
                (FenceKind::Pmi, Some(pmi), _) => pmi.complete(fence),
                (FenceKind::Pmix(_), _, Some(pmix)) => pmix.complete(&fence),
                _ => {}
            },
        }
    }

    fn terminate(&mut self) {
        if self.phase != SupervisorPhase::Running {
            return;
        }
        self.phase = SupervisorPhase::Terminating;
        self.streams.report(Event::Progress(StepProgress::Terminating));
        signal_all(Signal::SIGTERM);
    }
}

fn signal_all(signal: Signal) {
    for pid in process::descendants(|_| false) {
        process::signal(pid, signal);
    }
}

/// Chooses a program in the working directory if the `PATH` has none of that name. Source: Slurm.
fn locate(program: OsString, variables: &VariableMap) -> PathBuf {
    let mut directories = variables.get(OsStr::new("PATH")).into_iter().flat_map(std::env::split_paths);
    let program = PathBuf::from(program);
    let is_local = program.components().count() == 1 && program.is_file();
    if is_local && !directories.any(|directory| directory.join(&program).is_file()) {
        Path::new(".").join(program)
    } else {
        program
    }
}
