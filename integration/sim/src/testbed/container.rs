//! One container of a task, which executes a [`Program`].

use std::time::Duration;

use comparison::{
    Configuration, Ending, LoadedConfiguration, PROGRAM_VARIABLE, Program, ProgramPart, ProgramRun,
    SECRET_VARIABLE,
};
use libactor::sim::START_TIME;
use libactor::{Pid, Time};
use protocol::pod::Purpose;
use protocol::task_files::{FilesOrder, FilesReceipt};
use protocol::{CheckStatus, Reason, Source, TaskInfo, TaskState, TaskStatus};

use super::world::{PeerLink, ProgramProcess, SharedWorld, host_of};
use crate::agent_disk::{AgentDisk, volume_ids};

/// Time between two exchanges of data between ranks.
const EXCHANGE_INTERVAL: Duration = Duration::from_millis(500);
/// Exit status after SIGTERM.
const TERMINATED: i32 = 143;

/// The reason why the executor stops a container.
#[derive(Clone, Copy, Debug)]
pub(super) enum StopMotive {
    Kill,
    TimeLimit,
    /// The container is a sidecar that is no longer needed.
    MainEnded,
}

#[derive(Debug)]
pub(super) struct ProgramContainer {
    pub(super) info: TaskInfo,
    program: Program,
    world: SharedWorld,
    /// The number of the process in the world, once it has started.
    process: Option<usize>,
    started_at: Time,
    stopping: Option<StopMotive>,
    /// The time at which the program does something next.
    wakes_at: Option<Time>,
    paused_at: Option<Time>,
    /// The end of the common work of a gang, after which rank 1 continues on its own.
    parted_at: Option<Time>,
}

fn variable<'t>(task: &'t TaskInfo, name: &str) -> Option<&'t str> {
    let variables = &task.command.as_ref()?.environment.0;
    variables.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
}

impl ProgramContainer {
    pub(super) fn new(info: TaskInfo, world: SharedWorld) -> Self {
        let text = variable(&info, PROGRAM_VARIABLE).expect("a task must have a program");
        let program = serde_json::from_str(text).expect("the program must be valid");
        Self {
            info,
            program,
            world,
            process: None,
            started_at: Time::default(),
            stopping: None,
            wakes_at: None,
            paused_at: None,
            parted_at: None,
        }
    }

    pub(super) fn is(&self, purpose: Purpose) -> bool {
        self.info.supervision.member.purpose == purpose
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.process.is_none() && self.stopping.is_none()
    }

    pub(super) fn status(&self, state: TaskState) -> TaskStatus {
        TaskStatus::new(self.info.task_id.clone(), state, Source::Executor)
    }

    fn number(&self, name: &str) -> Option<u32> {
        variable(&self.info, name)?.parse().ok()
    }

    /// Starts the program, and returns the update that reports it as running and ready.
    pub(super) fn start(&mut self, now: Time, executor: &Pid, disk: &AgentDisk) -> TaskStatus {
        let is_main = self.program.part == ProgramPart::Main;
        let rank = self.number("RANK").or(self.number("SLURM_NODEID"));
        let borrowed = self.info.needs.borrowed_volumes.first().map(|volume| volume.id.clone());
        // A batch job only reads the volume that it borrows.
        let is_writer = is_main && self.program.work.is_none();
        let volume = volume_ids(&self.info.resources).pop_first().or(borrowed).filter(|_| is_writer);
        let run = ProgramRun {
            program: self.program.clone(),
            task: self.info.task_id.clone(),
            run_name: variable(&self.info, "MESETA_JOB").unwrap_or_default().to_owned(),
            scheduled_at: variable(&self.info, "MESETA_SCHEDULED_AT").map(str::to_owned),
            element: self
                .number(if rank.is_some() { "SLURM_ARRAY_TASK_ID" } else { "MESETA_INDEX" })
                .unwrap_or(0),
            rank: rank.unwrap_or(0),
            retries_used: self.number("MESETA_ATTEMPT").unwrap_or(0),
            host: host_of(executor),
            started_at: now.since(START_TIME),
            end: None,
            paused_at: None,
            rows_found: volume.map(|id| disk.append_row(&id)),
            loads: Vec::new(),
        };
        let launch =
            ["MESETA_JOB_NUMBER", "MESETA_HOSTS", "MASTER_PORT"].map(|name| variable(&self.info, name));
        let gang = (rank.is_some() && is_main).then(|| format!("{launch:?}"));
        let process = ProgramProcess { run, executor: executor.clone(), gang, peer: None, closed_at: None };
        self.process = Some(self.world.borrow().processes.len());
        self.world.borrow_mut().processes.push(process);
        self.started_at = now;
        self.wakes_at = Some(now + EXCHANGE_INTERVAL);
        self.load_configuration(now);

        let details = self.info.details();
        let status =
            TaskStatus { healthy: details.health_check.map(|_| true), ..self.status(TaskState::Running) };
        if details.check.is_some() { status.with_check(CheckStatus::Command(Some(0))) } else { status }
    }

    fn load_configuration(&self, now: Time) {
        let Some(number) = self.process else { return };
        let content = if let Some(files) = &self.info.files {
            let text = files.render(&files.files[0], &[]).expect("the template must have its inputs");
            serde_json::from_slice(&text).expect("the file must contain a configuration")
        } else {
            let mut secrets = self.info.command.iter().flat_map(|command| &command.secrets);
            let value = secrets
                .find(|secret| secret.name == SECRET_VARIABLE)
                .and_then(|secret| secret.value.as_ref());
            Configuration { text: 0, secret: value.and_then(|text| text.reveal().parse().ok()).unwrap_or(0) }
        };
        let loads = &mut self.world.borrow_mut().processes[number].run.loads;
        if loads.last().is_none_or(|last| last.content != content) {
            loads.push(LoadedConfiguration { at: now.since(START_TIME), content });
        }
    }

    /// Replaces the files of a running program. Secrets without a new value retain their old one.
    pub(super) fn rewrite(&mut self, now: Time, mut order: FilesOrder) -> Option<FilesReceipt> {
        let old = self.info.files.as_mut().filter(|_| self.process.is_some())?;
        for (name, value) in order.files.secrets.iter_mut().filter(|(_, value)| value.is_none()) {
            *value = old.secrets.remove(name).flatten();
        }
        **old = order.files;
        self.load_configuration(now);
        Some(FilesReceipt { files_digest: order.digest, failure: None })
    }

    /// Suspends or continues a program that has started.
    pub(super) fn pause(&mut self, now: Time, is_paused: bool) {
        let Some(number) = self.process.filter(|_| is_paused != self.paused_at.is_some()) else { return };
        if let Some(since) = self.paused_at {
            self.started_at = self.started_at + now.since(since);
            self.parted_at = self.parted_at.map(|at| at + now.since(since));
            self.wakes_at = self.wakes_at.map(|at| at.max(now));
        }
        self.paused_at = is_paused.then_some(now);
        self.world.borrow_mut().processes[number].run.paused_at =
            self.paused_at.map(|at| at.since(START_TIME));
    }

    /// Sends SIGTERM, and returns whether it was the first one. Further calls can only shorten the grace period.
    pub(super) fn stop(&mut self, now: Time, motive: StopMotive, grace: Option<Duration>) -> bool {
        let mut exit_at = now;
        if let Some(number) = self.process.filter(|_| self.paused_at.is_none()) {
            // All ranks reach their time limit at about the same time, so these programs save their state together.
            if !matches!(motive, StopMotive::TimeLimit) {
                self.world.borrow_mut().processes[number].closed_at.get_or_insert(now);
            }
            let grace = grace.unwrap_or(self.info.kill_policy.unwrap_or_default().grace());
            exit_at = now + self.program.time_to_stop.min(grace);
        }
        let is_first = self.stopping.is_none();
        self.stopping.get_or_insert(motive);
        self.wakes_at = if is_first { Some(exit_at) } else { self.wakes_at.min(Some(exit_at)) };
        is_first
    }

    fn limit_at(&self) -> Option<Time> {
        let limit =
            self.info.max_completion_time.filter(|_| self.process.is_some() && self.stopping.is_none());
        limit.map(|limit| self.started_at + limit)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        if self.paused_at.is_some() && self.stopping.is_none() {
            return None;
        }
        self.wakes_at.into_iter().chain(self.limit_at()).min()
    }

    /// Lets the program continue, and returns the terminal update if it exits.
    pub(super) fn tick(&mut self, now: Time) -> Option<TaskStatus> {
        self.deadline()?;
        if self.limit_at().is_some_and(|at| at <= now) {
            self.stop(now, StopMotive::TimeLimit, None);
        }
        self.wakes_at.take_if(|at| *at <= now)?;
        let Some(motive) = self.stopping else { return self.work(now) };
        let status = self.exit(now, Ending::Stopped, TERMINATED);
        Some(match motive {
            StopMotive::Kill => TaskStatus { state: TaskState::Killed, ..status },
            StopMotive::TimeLimit => TaskStatus { reason: Some(Reason::MaxCompletionTimeReached), ..status },
            StopMotive::MainEnded => {
                TaskStatus { state: TaskState::Finished, exit_status: Some(0), ..status }
            }
        })
    }

    fn work(&mut self, now: Time) -> Option<TaskStatus> {
        let number = self.process?;
        let ProgramRun { host, element, rank, .. } = self.world.borrow().processes[number].run;
        if self.program.unfit_host == Some(host) {
            return Some(self.exit(now, Ending::UnfitHost, 1));
        }
        let has_steps = self.info.execution.has_steps;
        if has_steps && rank > 0 {
            // Only the step server runs here, until the job ends.
            return None;
        }
        let mut working_since = self.started_at;
        if self.parted_at.is_none() && self.world.borrow().processes[number].gang.is_some() {
            self.wakes_at = Some(now + EXCHANGE_INTERVAL);
            let link = self.world.borrow_mut().contact_peer(number, now);
            match link {
                PeerLink::Waiting => return None,
                PeerLink::Working { since } => working_since = since,
                PeerLink::Broken => return Some(self.exit(now, Ending::PeerLost, i32::from(!has_steps))),
            }
        }
        let mut done_at = working_since + self.program.work?;
        if rank > 0 && (done_at <= now || self.parted_at.is_some()) {
            done_at = *self.parted_at.get_or_insert(now) + self.program.rank_1_delay;
        }
        if now < done_at {
            self.wakes_at = self.wakes_at.into_iter().chain([done_at]).min();
            return None;
        }
        Some(self.exit(now, Ending::Completed, if element == 0 { self.program.exit_status } else { 0 }))
    }

    pub(super) fn exit(&self, now: Time, how: Ending, status: i32) -> TaskStatus {
        if let Some(number) = self.process {
            self.world.borrow_mut().end(number, how, now);
        }
        TaskStatus {
            exit_status: self.process.map(|_| status),
            message: Some(format!("Command exited with status {status}")),
            ..self.status(if status == 0 { TaskState::Finished } else { TaskState::Failed })
        }
    }
}
