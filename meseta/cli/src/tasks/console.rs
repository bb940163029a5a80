//! Connects the standard streams of this process to a container, for `meseta exec` and `meseta task attach`.

use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::task::Poll;
use std::time::Duration;

use anyhow::Context as _;
use api::jobs::exit_status::SIGNALED;
use client::ClientError;
use client::session::{CHUNK_BYTES, InputSender, RemoteConsole, TransferError, call_of, copy_output};
use nix::sys::signal::Signal;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::v1::agent::process_io::{Data, data};
use protocol::wire::v1::agent::{Call, Response};
use protocol::wire::v1::tty_info;
use protocol::wire::{self, Format};
use ratatui::crossterm::terminal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::mpsc;

use crate::exit::not_found;
use crate::output::print_progress;

/// Ctrl-P and Ctrl-Q, which detach from a task. Source: Mesos and Docker.
const DETACH_KEYS: [u8; 2] = [0x10, 0x11];
/// Maximum size of the response with an exit status, in bytes. Not in Mesos.
const MAX_RESULT_BYTES: u64 = 1 << 20;
/// Time that a command gets to end after SIGTERM. Source: `docker stop`.
const TERMINATION_GRACE: Duration = Duration::from_secs(10);
/// Signals that a connected command handles.
const SIGNALS: [Signal; 7] = [
    Signal::SIGWINCH,
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGTERM,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

#[derive(Debug)]
pub enum ConsoleEnd {
    /// The output is complete.
    Exited,
    /// The user has typed the keys for it.
    Detached,
    Interrupted(Signal),
    Failed(anyhow::Error),
}

/// Returns the size of this process's terminal, if it has one.
pub fn window_size() -> Option<tty_info::WindowSize> {
    if !io::stdout().is_terminal() && !io::stdin().is_terminal() {
        return None;
    }
    let size = terminal::window_size().ok().filter(|size| size.rows > 0)?;
    Some(tty_info::WindowSize { rows: size.rows.into(), columns: size.columns.into() })
}

/// Reports whether this process may read its input. A terminal suspends a process that reads it in the background.
pub fn can_read_input() -> bool {
    nix::unistd::tcgetpgrp(io::stdin()).ok().is_none_or(|group| group == nix::unistd::getpgrp())
}

/// Returns the value of `TERM` for a remote terminal.
pub fn terminal_type() -> String {
    std::env::var("TERM").unwrap_or_else(|_| "xterm".to_owned())
}

/// Passes all keys of the terminal to this process, until it is dropped.
pub struct RawMode;

impl RawMode {
    pub fn enable() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        Ok(Self)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the terminal was closed, and then nothing is left to restore.
        let _ = terminal::disable_raw_mode();
    }
}

/// Copies the streams until the output ends. Restores the terminal in any case.
pub async fn run(console: &RemoteConsole, output: impl Read + Send + 'static) -> anyhow::Result<ConsoleEnd> {
    let listen = |signal| Ok((signal, unix::signal(SignalKind::from_raw(signal as i32))?));
    let mut signals: Vec<_> = SIGNALS.into_iter().map(listen).collect::<io::Result<_>>()?;
    let is_raw = console.has_input && console.has_terminal && io::stdin().is_terminal();
    let _raw = is_raw.then(RawMode::enable).transpose()?;
    let (ends, mut ended) = mpsc::channel(1);
    spawn(&ends, move || Some(show_output(output)))?;
    let input = (console.has_input || console.is_session).then(|| send_stdin(console, &ends)).transpose()?;
    let mut was_interrupted = false;
    loop {
        let next_signal = std::future::poll_fn(|cx| {
            let mut arrived = signals
                .iter_mut()
                .filter_map(|(signal, stream)| stream.poll_recv(cx).is_ready().then_some(*signal));
            arrived.next().map_or(Poll::Pending, Poll::Ready)
        });
        let signal = tokio::select! {
            Some(end) = ended.recv() => return Ok(end),
            signal = next_signal => signal,
        };
        let interrupts = matches!(signal, Signal::SIGINT | Signal::SIGTERM);
        if signal == Signal::SIGWINCH {
            if let Some(input) = &input {
                input.resize(window_size());
            }
        } else if !console.is_session
            || signal == Signal::SIGHUP
            || (interrupts && (is_raw || was_interrupted))
        {
            return Ok(ConsoleEnd::Interrupted(signal));
        } else {
            was_interrupted |= interrupts;
            if signal == Signal::SIGTERM {
                // Unlike a person at a terminal, a program such as `timeout` does not repeat its signal.
                let ends = ends.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(TERMINATION_GRACE).await;
                    // Only the first end counts.
                    drop(ends.try_send(ConsoleEnd::Interrupted(signal)));
                });
            }
            let console = console.clone();
            spawn(&ends, move || {
                forward(&console, signal).err().map(|error| ConsoleEnd::Failed(error.into()))
            })?;
        }
    }
}

/// Waits for the exit status of a session.
pub fn session_status(console: &RemoteConsole) -> anyhow::Result<i32> {
    let wait_container = Some(call::WaitContainer { container_id: console.container_id.clone() });
    let response = match console.endpoint.call(&Call { wait_container, ..call_of(Type::WaitContainer) }) {
        Err(error) if error.is_not_found() => {
            return Err(not_found("the task has ended, and the command with it"));
        }
        response => response?,
    };
    let mut body = Vec::new();
    response.take(MAX_RESULT_BYTES).read_to_end(&mut body).context("cannot read the exit status")?;
    let result = wire::decode::<Response>(Format::Protobuf, &body)?.wait_container.unwrap_or_default();
    if let Some(message) = &result.message {
        print_progress("exec", message);
    }
    let status =
        ExitStatus::from_raw(result.exit_status.context("the exit status of the command is unknown")?);
    Ok(status.code().unwrap_or(SIGNALED + status.signal().unwrap_or_default()))
}

/// Sends a signal to a container, unless that has ended.
pub fn forward(console: &RemoteConsole, signal: Signal) -> Result<(), ClientError> {
    // The agent expects the numbers of Linux, which differ from those of macOS for these signals.
    let number = match signal {
        Signal::SIGUSR1 => 10,
        Signal::SIGUSR2 => 12,
        other => other as i32,
    };
    console.signal(number)
}

/// Runs blocking work that may end the command, on a thread that does not delay the exit of the process.
fn spawn(
    ends: &mpsc::Sender<ConsoleEnd>,
    work: impl FnOnce() -> Option<ConsoleEnd> + Send + 'static,
) -> io::Result<()> {
    let ends = ends.clone();
    // Only the first end counts.
    std::thread::Builder::new()
        .name("console".into())
        .spawn(move || work().map(|end| ends.try_send(end)))
        .map(drop)
}

fn show_output(output: impl Read) -> ConsoleEnd {
    match copy_output(output, print) {
        Ok(()) => ConsoleEnd::Exited,
        Err(TransferError::Local(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ConsoleEnd::Interrupted(Signal::SIGPIPE)
        }
        Err(TransferError::Local(error)) => {
            ConsoleEnd::Failed(anyhow::anyhow!("cannot write the output: {error}"))
        }
        Err(TransferError::Remote(error)) => ConsoleEnd::Failed(error.into()),
    }
}

/// Starts to send the standard input of this process.
fn send_stdin(console: &RemoteConsole, ends: &mpsc::Sender<ConsoleEnd>) -> io::Result<InputSender> {
    let failures = ends.clone();
    // Only the first end counts.
    let input =
        InputSender::start(console, move |error| drop(failures.try_send(ConsoleEnd::Failed(error.into()))))?;
    input.resize(window_size());
    let console = console.clone();
    let sender = input.clone();
    spawn(ends, move || read_input(&console, &sender))?;
    Ok(input)
}

/// Reads the standard input to its end, at the pace of the container.
fn read_input(console: &RemoteConsole, input: &InputSender) -> Option<ConsoleEnd> {
    let send = |bytes: Vec<u8>| input.send_blocking(bytes).then_some(());
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut held = None;
    loop {
        let count = match if console.has_input { io::stdin().read(&mut buffer) } else { Ok(0) } {
            Ok(0) => break,
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Some(ConsoleEnd::Failed(anyhow::anyhow!("cannot read the input: {error}"))),
        };
        let mut bytes = [held.take().as_slice(), &buffer[..count]].concat();
        if !console.is_session {
            if bytes.windows(DETACH_KEYS.len()).any(|keys| keys == DETACH_KEYS) {
                return Some(ConsoleEnd::Detached);
            }
            held = bytes.pop_if(|last| *last == DETACH_KEYS[0]);
        }
        if !bytes.is_empty() {
            send(bytes)?;
        }
    }
    if console.is_session && (console.has_input || !console.has_terminal) {
        send(Vec::new())?;
    }
    None
}

fn print(output: Data) -> io::Result<()> {
    if output.r#type() == data::Type::Stderr {
        return io::stderr().write_all(output.data());
    }
    io::stdout().write_all(output.data())?;
    io::stdout().flush()
}
