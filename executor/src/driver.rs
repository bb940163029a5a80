//! The handle through which an executor calls its agent.

use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use driver::program::EXECUTOR_ARGUMENT;
use driver::{Calls, DriverEvent, DriverHandle, TellError, TypedMessage, seed, spawn_thread};
use libactor::sync::lock;
use libactor::{Behavior, Message};
use protocol::messages::ExecutorCallKind;
use protocol::{Source, TaskId, TaskState, TaskStatus};

use crate::core::{Input, SessionConfig};
use crate::edge::{self, Watchdog};
use crate::environment::EnvironmentError;
use crate::limits::MAX_CALLS;
use crate::{ExecutorSubscriber, Status};

/// The handle through which an executor calls its agent. Clones refer to the same driver.
///
/// All methods return the driver's [`Status`], and may be called from any thread, also from callbacks. Only
/// [`join`](Self::join) and [`run`](Self::run) block. A driver that is not running ignores calls. A driver that has more
/// than [`MAX_CALLS`] calls queued ends with an error.
#[derive(Clone)]
pub struct ExecutorDriver {
    handle: DriverHandle<Input>,
    /// Taken by the first call of [`ExecutorDriver::start`].
    startup: Arc<Mutex<Option<Startup>>>,
    sandbox: Arc<Path>,
}

/// Everything that a driver needs when it is started.
struct Startup {
    executor: ExecutorSubscriber,
    config: SessionConfig,
    calls: Calls<Input>,
    watchdog: Watchdog,
}

impl ExecutorDriver {
    /// Creates a driver for a process that an agent has started. The agent passes its configuration in environment
    /// variables, which [`SessionConfig`] lists.
    ///
    /// # Errors
    /// If a variable is missing or invalid.
    pub fn new(executor: impl Into<ExecutorSubscriber>) -> Result<Self, EnvironmentError> {
        let config = SessionConfig::from_environment(seed())?;
        Ok(Self::with_startup(executor.into(), config, Watchdog::Enabled))
    }

    /// Creates a driver as [`new`](Self::new) does, for the actor that `make` returns. See [`ExecutorSubscriber::actor`].
    ///
    /// # Errors
    /// If a variable is missing or invalid.
    pub fn with_actor<A: Behavior>(
        make: impl FnOnce(Self) -> A + Send + 'static,
    ) -> Result<Self, EnvironmentError> {
        Self::new(ExecutorSubscriber::actor(make))
    }

    /// Runs the actor that `make` returns and exits, if an agent has started this program as the executor that
    /// `SchedulerDriver::own_executor` describes. Otherwise it returns at once. Call it first in `main`.
    #[allow(clippy::print_stderr, reason = "users look for errors in the sandbox's stderr")]
    pub fn run_if_requested<A: Behavior>(make: impl FnOnce(Self) -> A + Send + 'static) {
        if std::env::args_os().nth(1).is_none_or(|first| first != EXECUTOR_ARGUMENT) {
            return;
        }
        let error = match Self::with_actor(make) {
            Ok(driver) => {
                driver.run();
                driver.error()
            }
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = &error {
            eprintln!("executor failed: {error}");
        }
        std::process::exit(error.is_some().into())
    }

    /// Returns the directory of the executor's files. Each volume is in it, at its `container_path`. In a test cluster, this
    /// is not the working directory, because all executors share the process of the test.
    pub fn sandbox(&self) -> &Path {
        &self.sandbox
    }

    /// Creates a driver with this configuration, for a process that has other work too.
    ///
    /// A driver made by [`new`](Self::new) kills its process if a shutdown takes too long; this one does not.
    pub fn with_config(executor: impl Into<ExecutorSubscriber>, config: SessionConfig) -> Self {
        Self::with_startup(executor.into(), config, Watchdog::Disabled)
    }

    fn with_startup(executor: ExecutorSubscriber, config: SessionConfig, watchdog: Watchdog) -> Self {
        let (mut driver, calls) = Self::without_thread();
        driver.sandbox = config.sandbox.as_path().into();
        *lock(&driver.startup) = Some(Startup { executor, config, calls, watchdog });
        driver
    }

    /// Creates a driver whose session the caller runs, and returns the receiver of its calls.
    pub(crate) fn without_thread() -> (Self, Calls<Input>) {
        let (handle, calls) = DriverHandle::new(MAX_CALLS);
        (Self { handle, startup: Arc::new(Mutex::new(None)), sandbox: Path::new(".").into() }, calls)
    }

    pub(crate) fn handle(&self) -> &DriverHandle<Input> {
        &self.handle
    }

    /// Reports that a callback has returned which runs on the session's thread.
    pub(crate) fn callback_returned(&self) {
        self.handle.try_report(DriverEvent::CallbackReturned);
    }

    /// Starts the driver on a thread of its own: it subscribes with the agent.
    pub fn start(&self) -> Status {
        let startup = lock(&self.startup).take();
        if let Some(Startup { executor, config, calls, watchdog }) = startup
            && self.handle.start()
        {
            let driver = self.clone();
            spawn_thread("executor-driver", self.handle.clone(), async move || {
                edge::run_driver(driver, executor, config, calls, watchdog).await
            });
        }
        self.handle.status()
    }

    /// Stops the driver. The session ends when the agent has acknowledged all updates, or after a timeout.
    pub fn stop(&self) -> Status {
        self.handle.finish(Input::Stop, Status::Stopped)
    }

    /// Aborts the driver. Unacknowledged updates may be lost.
    pub fn abort(&self) -> Status {
        self.handle.finish(Input::Abort, Status::Aborted)
    }

    /// Aborts the driver of a cluster inside a test. Its actor runs neither `stopped` nor destructors.
    #[doc(hidden)]
    pub fn simulate_kill(&self) {
        self.handle.kill_subscriber();
        self.abort();
    }

    /// Shuts the executor down as if the agent had requested it.
    pub(crate) fn shut_down(&self) {
        // A driver that has stopped may still wait for its agent.
        self.handle.queue(Input::ShutDown);
    }

    /// Blocks until the driver has ended. Returns at once if a callback calls it.
    ///
    /// Do not call it on the thread of a node that was set with [`ExecutorSubscriber::named`]: use [`ended`](Self::ended).
    pub fn join(&self) -> Status {
        self.handle.join()
    }

    /// Waits until the driver has ended, without blocking the thread.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn ended(&self) -> Status {
        self.handle.ended().await
    }

    /// Starts the driver and blocks until it has ended. The restriction of [`join`](Self::join) applies.
    pub fn run(&self) -> Status {
        self.start();
        self.join()
    }

    /// Returns the driver's status.
    pub fn status(&self) -> Status {
        self.handle.status()
    }

    /// Returns the error that ended the driver, if an error did.
    pub fn error(&self) -> Option<String> {
        self.handle.error()
    }

    /// Reports the state of a task.
    ///
    /// The driver sets `uuid`, `source`, `executor_id` and, if it is absent, `timestamp`. It stores the update until the
    /// agent acknowledges it, and sends it again after the agent was restarted.
    pub fn send_status_update(&self, status: TaskStatus) -> Status {
        self.handle.call(Input::Call(ExecutorCallKind::Update(status)))
    }

    /// Sends a [status update](Self::send_status_update) that contains only the state of a task.
    pub fn report(&self, task_id: &TaskId, state: TaskState) -> Status {
        self.send_status_update(TaskStatus::new(task_id.clone(), state, Source::Executor))
    }

    /// Sends a message to the handler for its type in the scheduler's actor. It is delivered at most once.
    ///
    /// # Errors
    /// The type has no usable name, or the value is too large or cannot be encoded.
    pub fn tell<M: Message>(&self, message: M) -> Result<Status, TellError> {
        Ok(self.send_framework_message(TypedMessage::encode(&message)?))
    }

    /// Sends bytes to the scheduler. They are delivered at most once.
    pub fn send_framework_message(&self, data: impl Into<Bytes>) -> Status {
        self.handle.call(Input::Call(ExecutorCallKind::Message(data.into())))
    }
}

impl std::fmt::Debug for ExecutorDriver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExecutorDriver").field("status", &self.status()).finish()
    }
}
