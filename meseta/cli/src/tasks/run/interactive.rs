//! Connects the terminal or the input of `meseta run -it` to the first task of its job.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{self, IsTerminal as _};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use api::job_file::{JobFile, SessionSpec};
use clap::Args;
use client::session::{CHUNK_BYTES, InputSender, RemoteOutput, RemoteStreams};
use client::{Client, TaskSandbox};
use protocol::interactive::SessionTool;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Stdin};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, spawn_blocking};

use crate::exit::{self, usage};
use crate::output::print_note;
use crate::tasks::console::{RawMode, terminal_type, window_size};
use crate::tasks::container::ReachedContainer;
use crate::tasks::lookup::NamedTasks;

/// Time for which an interactive job survives its command, unless `--lease` is set.
pub(super) const SESSION_LEASE: Duration = Duration::from_secs(30);
/// The default grace period with a terminal. Interactive shells ignore SIGTERM, so they use all of it.
const TERMINAL_KILL_GRACE: &str = "2s";
/// Interval between attempts to reach a terminal again.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
const INPUT_INCOMPLETE: &str = "the input of the task is incomplete";

/// The flags that make a job interactive.
#[derive(Debug, Args)]
pub(super) struct InteractiveFlags {
    /// Pass the standard input to the task
    #[arg(short, long)]
    pub(super) interactive: bool,
    /// Give the task a terminal; use -it for a shell
    #[arg(short, long)]
    pub(super) tty: bool,
}

impl InteractiveFlags {
    pub(super) fn apply(&self, spec: &mut JobFile, is_detached: bool) -> anyhow::Result<()> {
        if !self.interactive && !self.tty {
            return Ok(());
        }
        spec.tty |= self.tty;
        if spec.tty {
            // A script for Slurm sets a mode even if it names no file, and a terminal allows no `streams`.
            spec.streams
                .take_if(|files| files.stdin.is_none() && files.stdout.is_none() && files.stderr.is_none());
            spec.env.entry("TERM".to_owned()).or_insert_with(terminal_type);
            spec.kill_grace
                .get_or_insert_with(|| TERMINAL_KILL_GRACE.parse().expect("the constant must be valid"));
        } else if is_detached {
            return Err(usage(
                "a detached job cannot read this input; use --input=FILE, or add -t for 'meseta task attach'",
            ));
        }
        if !is_detached {
            let size = window_size().filter(|_| spec.tty);
            spec.session = Some(Box::new(SessionSpec {
                input: self.interactive,
                rows: size.and_then(|size| size.rows.try_into().ok()),
                columns: size.and_then(|size| size.columns.try_into().ok()),
            }));
            // Only rank 0 has a user who could leave its shell.
            spec.end_with_rank_0 |= spec.tty && spec.nodes > Some(1) && spec.steps.is_none();
            // Nobody could repeat the input.
            spec.queue.no_requeue = true;
        }
        spec.validate_new().map_err(usage)
    }
}

/// The connection between this command and the first task of an interactive job.
pub(super) struct TaskConnection {
    settings: ConnectionSettings,
    task: Option<TaskSandbox>,
    copying: JoinSet<anyhow::Result<()>>,
}

#[derive(Clone)]
struct ConnectionSettings {
    client: Client,
    has_terminal: bool,
    has_input: bool,
    /// Whether any output of the terminal has arrived.
    has_shown_output: Rc<Cell<bool>>,
}

impl TaskConnection {
    /// Creates the connection of a job. It does nothing unless the job is interactive.
    pub(super) fn new(client: &Client, spec: &JobFile) -> Self {
        let settings = ConnectionSettings {
            client: client.without_retries(),
            has_terminal: spec.tty && spec.session.is_some(),
            has_input: spec.session.as_ref().is_some_and(|session| session.input),
            has_shown_output: Rc::default(),
        };
        Self { settings, task: None, copying: JoinSet::new() }
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.settings.has_terminal
    }

    /// Connects to a task that has started. Only the first call has an effect.
    pub(super) fn start(&mut self, task: &TaskSandbox) {
        if self.task.replace(task.clone()).is_some() {
            return;
        }
        if self.settings.has_terminal {
            self.copying.spawn_local(self.settings.clone().serve_terminal(task.clone()));
        } else if self.settings.has_input {
            self.copying.spawn_local(self.settings.clone().send_input(task.clone()));
        }
    }

    /// Waits for the end of the connection. Returns `None` at once if there is none. Cancel safe.
    pub(super) async fn ended(&mut self) -> Option<anyhow::Result<()>> {
        Some(self.copying.join_next().await?.unwrap_or_else(|error| Err(error.into())))
    }

    /// Disconnects, and restores the local terminal.
    pub(super) async fn close(&mut self) {
        self.copying.shutdown().await;
    }

    /// Returns the task if it has ended before its terminal was reached. Its sandbox has the output.
    pub(super) fn missed_task(&self) -> Option<TaskSandbox> {
        self.task.clone().filter(|_| self.has_terminal() && !self.settings.has_shown_output.get())
    }
}

impl ConnectionSettings {
    /// Returns `None` if the task has ended.
    async fn connect(&self, task: &TaskSandbox) -> anyhow::Result<Option<RemoteStreams>> {
        let client = self.client.clone();
        let task = task.clone();
        let has_terminal = self.has_terminal;
        let connect = move || -> anyhow::Result<Option<RemoteStreams>> {
            let tasks = NamedTasks::find(&client, task.task_id.as_str(), Some(task.framework_id.as_str()))?;
            let Some(entry) = tasks.all.iter().find(|entry| entry.is_active()) else { return Ok(None) };
            let container = ReachedContainer::of(&client, &entry.task, None)?;
            let opened = if has_terminal {
                container.attach()
            } else {
                container.launch(&SessionTool::Input.to_command(), None)
            };
            match opened {
                Ok(open) => Ok(Some(open.into_streams()?)),
                Err(error) if exit::status_of(&error) == exit::NOT_FOUND => Ok(None),
                Err(error) => Err(error),
            }
        };
        spawn_blocking(connect).await?
    }

    /// Repeats [`Self::connect`] while the agent or the master is absent. A task that is just ending fails it too.
    async fn connect_patiently(&self, task: &TaskSandbox) -> anyhow::Result<Option<RemoteStreams>> {
        let mut failures = 0_u64;
        loop {
            match self.connect(task).await {
                Err(error) if exit::status_of(&error) != exit::DENIED => {
                    failures += 1;
                    if failures == 2 {
                        print_note(&format!(
                            "cannot reach the task: {error:#}; still trying, Ctrl-C stops the job"
                        ));
                    }
                }
                result => return result,
            }
            self.client.clock().sleep(RECONNECT_INTERVAL).await;
        }
    }

    async fn send_input(self, task: TaskSandbox) -> anyhow::Result<()> {
        let Some(RemoteStreams { input, mut output }) = self.connect_patiently(&task).await? else {
            return Ok(());
        };
        let mut stdin = BufReader::new(tokio::io::stdin());
        let mut has_sent_data = false;
        let send = async {
            has_sent_data = !stdin.fill_buf().await?.is_empty();
            input.send_all(&mut stdin).await
        };
        let error = tokio::select! {
            Err(error) = send => return Err(error).context("cannot read the input"),
            message = output.next() => match message {
                Ok(Some(text)) => bail!("cannot send the input: {}", String::from_utf8_lossy(text.data()).trim()),
                Ok(None) => return Ok(()),
                Err(error) => error,
            },
        };
        drop((input, output));
        let is_terminal = io::stdin().is_terminal();
        if has_sent_data && !is_terminal {
            return Err(error).context(INPUT_INCOMPLETE);
        }
        // A long computation must not end only because it has inherited a terminal or an unused pipe.
        print_note(&format!("{error:#}; the task continues without input"));
        if is_terminal { Ok(()) } else { expect_no_data(stdin).await }
    }

    /// Copies the streams of the task's terminal, which outlives a restart of its agent.
    async fn serve_terminal(self, task: TaskSandbox) -> anyhow::Result<()> {
        let mut keys = self.has_input.then(tokio::io::stdin);
        while let Some(RemoteStreams { input, mut output }) = self.connect_patiently(&task).await? {
            let raw = (self.has_input && io::stdin().is_terminal()).then(RawMode::enable).transpose()?;
            let shown = tokio::select! {
                Err(error) = send_keys(&mut keys, &input) => Err(error.into()),
                shown = self.show(&mut output) => shown,
            };
            drop((raw, input, output));
            match shown {
                Err(error) if !error.is::<io::Error>() => print_note(&format!("{error:#}; reconnecting")),
                ended => return ended.context("cannot use the local terminal"),
            }
            self.client.clock().sleep(RECONNECT_INTERVAL).await;
        }
        Ok(())
    }

    async fn show(&self, output: &mut RemoteOutput) -> anyhow::Result<()> {
        let mut stdout = tokio::io::stdout();
        while let Some(chunk) = output.next().await? {
            self.has_shown_output.set(true);
            stdout.write_all(chunk.data()).await?;
            stdout.flush().await?;
        }
        Ok(())
    }
}

/// Sends the input and the size of the local terminal. Removes `keys` at their end.
async fn send_keys(keys: &mut Option<Stdin>, input: &InputSender) -> io::Result<Infallible> {
    let mut resizes = signal(SignalKind::window_change())?;
    let mut buffer = vec![0; CHUNK_BYTES];
    input.resize(window_size());
    loop {
        tokio::select! {
            _ = resizes.recv() => input.resize(window_size()),
            Some(count) = async { Some(keys.as_mut()?.read(&mut buffer).await) } => {
                let count = count?;
                input.send(buffer[..count].to_vec()).await;
                keys.take_if(|_| count == 0);
            }
        }
    }
}

/// Waits for the end of an input that can no longer reach the task. Fails as soon as it has data.
async fn expect_no_data(mut source: impl AsyncRead + Unpin) -> anyhow::Result<()> {
    let count = source.read(&mut [0]).await.context("cannot read the input")?;
    anyhow::ensure!(count == 0, INPUT_INCOMPLETE);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn disconnected_input_fails_only_if_it_has_data() {
        assert!(expect_no_data(&b""[..]).await.is_ok());
        assert!(expect_no_data(&b"late"[..]).await.is_err());
    }
}
