//! Simulated executor process: the executor session, and tasks with random durations and results.

use std::collections::BTreeMap;
use std::time::Duration;

use driver::DriverEvent;
use executor::core::{Callback, Input, Output, Session, SessionConfig};
use libactor::sim::{Context, Host};
use libactor::{Machine, Pid, Random, Time, Timers};
use protocol::messages::{ExecutorCall, ExecutorCallKind};
use protocol::{Command, KillPolicy, Source, TaskId, TaskInfo, TaskState, TaskStatus};

use super::Message;
use super::history::SharedHistory;

/// Exit status of an executor that crashes: 128 + SIGSEGV.
const CRASHED: i32 = 139;

/// A simulated executor and its tasks.
#[derive(Debug)]
pub struct ExecutorHost {
    session: Session,
    random: Random,
    timers: Timers<Timer>,
    /// Whether this is the command executor, which runs a single task and then exits.
    is_command: bool,
    tasks: BTreeMap<TaskId, Task>,
    agent: Pid,
    /// For executors that use the HTTP API: number of the newest stream. Older streams are ignored.
    http: Option<u64>,
    history: SharedHistory,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    CallbackReturns,
    Crash,
    Watchdog,
    /// The connection of the stream with this number breaks.
    BreakStream(u64),
    TaskStarted(TaskId),
    TaskCompleted(TaskId),
    /// The task exits after SIGTERM, or is killed when its grace period ends.
    TaskKilled(TaskId),
    /// The command executor exits, since its task has terminated.
    Stop,
}

#[derive(Debug)]
struct Task {
    info: TaskInfo,
    final_state: TaskState,
}

impl ExecutorHost {
    /// Starts an executor process.
    pub fn new(config: SessionConfig, is_command: bool, http: bool, history: SharedHistory) -> Self {
        let agent = config.agent.clone();
        let random = Random::new(!config.seed);
        Self {
            session: Session::new(config),
            random,
            timers: Timers::default(),
            is_command,
            tasks: BTreeMap::new(),
            agent,
            http: http.then_some(0),
            history,
        }
    }

    /// Returns the tasks that run in this process.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.tasks.keys()
    }

    /// Returns the settings that the agent has passed to the executor.
    pub fn config(&self) -> &SessionConfig {
        self.session.config()
    }

    fn feed(&mut self, now: Time, input: Input, cx: &mut Context<Message>) {
        let mut out = Vec::new();
        self.session.handle(now, input, &mut out);
        self.execute(now, out, cx);
    }

    fn execute(&mut self, now: Time, out: Vec<Output>, cx: &mut Context<Message>) {
        self.session.check();
        for output in out {
            match output {
                Output::Link { pid } => cx.link(&pid),
                Output::Unlink { pid } => cx.unlink(&pid),
                Output::Send { to, call } if self.http.is_some() => self.send_http(now, &to, call, cx),
                Output::Send { to, call } => cx.send(&to, Message::Executor(call)),
                Output::Callback(callback) => self.handle_callback(now, callback, cx),
                Output::Watchdog { after } => self.timers.set(Timer::Watchdog, now + after),
                Output::Terminate(_) => cx.exit(0),
            }
        }
    }

    fn send_http(&mut self, now: Time, to: &Pid, call: ExecutorCall, cx: &mut Context<Message>) {
        let mut number = None;
        if let ExecutorCallKind::Subscribe { .. } = call.call {
            let stream = self.http.map_or(1, |last| last + 1);
            self.http = Some(stream);
            number = Some(stream);
            if self.random.chance(500) {
                let at = now + self.random.delay(40_000);
                self.timers.set(Timer::BreakStream(stream), at);
            }
        }
        cx.send(to, Message::ExecutorHttpCall { call, number });
    }

    /// Handles the end of a stream. The session is disconnected if this was the newest one.
    fn stream_closed(&mut self, now: Time, number: u64, cx: &mut Context<Message>) {
        if self.http == Some(number) {
            self.feed(now, Input::Exited { pid: self.agent.clone() }, cx);
        }
    }

    fn handle_callback(&mut self, now: Time, callback: Callback, cx: &mut Context<Message>) {
        let delay = self.random.delay(20);
        self.timers.set(Timer::CallbackReturns, now + delay);
        match callback {
            Callback::Launch(info) => self.launch(now, info, cx),
            Callback::LaunchGroup(tasks) => tasks.into_iter().for_each(|info| self.launch(now, info, cx)),
            Callback::Kill { task_id, kill_policy } => self.kill(now, &task_id, kill_policy),
            Callback::Shutdown | Callback::Error(_) => {
                for task_id in self.tasks.keys().cloned().collect::<Vec<_>>() {
                    self.end(now, &task_id, TaskState::Killed, cx);
                }
            }
            Callback::Registered { .. }
            | Callback::Reregistered { .. }
            | Callback::Disconnected
            | Callback::Message(_) => {}
        }
    }

    fn launch(&mut self, now: Time, info: TaskInfo, cx: &mut Context<Message>) {
        let task_id = info.task_id.clone();
        assert!(!self.tasks.contains_key(&task_id), "{task_id} is launched twice");
        let started_at = now + self.random.delay(500);
        if let Some(duration) = sleep_duration(&info) {
            self.tasks.insert(task_id.clone(), Task { info, final_state: TaskState::Finished });
            self.report(now, &task_id, TaskState::Starting, cx);
            self.timers.set(Timer::TaskStarted(task_id.clone()), started_at);
            return self.timers.set(Timer::TaskCompleted(task_id), started_at + duration);
        }
        let command = info.command.as_ref().map(|own| &own.command);
        let always_fails = matches!(command, Some(Command::Shell(text)) if text == "exit 1");
        let (final_state, max_millis) = match self.random.below(100) {
            _ if always_fails => (TaskState::Failed, 2_000),
            0..40 => (TaskState::Finished, 2_000),
            40..65 => (TaskState::Finished, 120_000),
            65..80 => (TaskState::Failed, 30_000),
            80..84 => {
                let at = now + self.random.delay(60_000);
                self.timers.set(Timer::Crash, at);
                (TaskState::Finished, 120_000)
            }
            _ => (TaskState::Finished, 100_000_000),
        };
        self.tasks.insert(task_id.clone(), Task { info, final_state });
        self.report(now, &task_id, TaskState::Starting, cx);
        let completed_at = started_at + self.random.delay(max_millis);
        self.timers.set(Timer::TaskStarted(task_id.clone()), started_at);
        self.timers.set(Timer::TaskCompleted(task_id), completed_at);
    }

    fn kill(&mut self, now: Time, task_id: &TaskId, policy: Option<KillPolicy>) {
        let Some(task) = self.tasks.get(task_id) else { return };
        let grace = policy.or(task.info.kill_policy).unwrap_or_default().grace();
        let ignores_term = self.random.chance(200);
        let exit_delay = self.random.delay(50);
        self.timers
            .set(Timer::TaskKilled(task_id.clone()), now + if ignores_term { grace } else { exit_delay });
    }

    fn end(&mut self, now: Time, task_id: &TaskId, state: TaskState, cx: &mut Context<Message>) {
        if self.tasks.remove(task_id).is_none() {
            return;
        }
        for timer in [
            Timer::TaskStarted(task_id.clone()),
            Timer::TaskCompleted(task_id.clone()),
            Timer::TaskKilled(task_id.clone()),
        ] {
            self.timers.cancel(&timer);
        }
        self.report(now, task_id, state, cx);
        if self.is_command {
            self.timers.set(Timer::Stop, now);
        }
    }

    fn report(&mut self, now: Time, task_id: &TaskId, state: TaskState, cx: &mut Context<Message>) {
        let status = TaskStatus::new(task_id.clone(), state, Source::Executor);
        self.feed(now, Input::Call(ExecutorCallKind::Update(status)), cx);
    }

    fn handle_timer(&mut self, now: Time, timer: Timer, cx: &mut Context<Message>) {
        match timer {
            Timer::CallbackReturns => self.feed(now, DriverEvent::CallbackReturned.into(), cx),
            Timer::Crash => {
                let config = self.session.config();
                let executor = (self.agent.clone(), config.framework_id.clone(), config.executor_id.clone());
                self.history.borrow_mut().executor_crashed(executor, cx.me().address());
                cx.exit(CRASHED);
            }
            Timer::Watchdog => cx.exit(137),
            Timer::BreakStream(number) => {
                cx.send(&self.agent, Message::ExecutorStreamBroken(number));
                self.stream_closed(now, number, cx);
            }
            Timer::TaskStarted(task_id) => self.report(now, &task_id, TaskState::Running, cx),
            Timer::TaskCompleted(task_id) => {
                let state = self.tasks.get(&task_id).map(|task| task.final_state);
                self.end(now, &task_id, state.expect("a task that completes must exist"), cx);
            }
            Timer::TaskKilled(task_id) => self.end(now, &task_id, TaskState::Killed, cx),
            Timer::Stop => self.feed(now, Input::Stop, cx),
        }
    }
}

/// Returns the duration of a task whose command is `sleep SECONDS`. Others take a random time.
fn sleep_duration(info: &TaskInfo) -> Option<Duration> {
    let Command::Shell(command) = &info.command.as_ref()?.command else { return None };
    command.strip_prefix("sleep ")?.parse().ok().map(Duration::from_secs)
}

impl Host for ExecutorHost {
    type Message = Message;

    fn start(&mut self, now: Time, _me: &Pid, cx: &mut Context<Message>) {
        self.feed(now, Input::Start, cx);
    }

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        match message {
            Message::ExecutorEvent(event) => self.feed(now, Input::Agent { from, event }, cx),
            Message::ExecutorStream { number, event: None } => self.stream_closed(now, number, cx),
            Message::ExecutorStream { number, event: Some(event) } => {
                if self.http == Some(number) {
                    self.feed(now, Input::Agent { from, event }, cx);
                }
            }
            // Sent by a later agent process that does not know this executor and kills it.
            Message::ExecutorCallRejected(why) => {
                cx.note(format!("rejected: {why}"));
                cx.exit(1);
            }
            other => panic!("executors of {} do not accept {other:?}", self.agent),
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        self.feed(now, Input::Exited { pid }, cx);
    }

    fn unresponsive(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        self.feed(now, Input::Unresponsive { pid }, cx);
    }

    fn deadline(&self) -> Option<Time> {
        [self.timers.next(), self.session.deadline()].into_iter().flatten().min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        let mut out = Vec::new();
        self.session.tick(now, &mut out);
        self.execute(now, out, cx);
        while let Some(timer) = self.timers.pop(now) {
            self.handle_timer(now, timer, cx);
        }
    }
}
