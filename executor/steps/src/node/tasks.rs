//! Connects the standard streams of tasks to their client.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bytes::{Bytes, BytesMut};
use linux::durable::check_room;
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_local};

use crate::StepError;
use crate::core::variables::NodeView;
use crate::limits::{CHUNK_BYTES, MAX_UNREAD_CHUNKS};
use crate::link::post;
use crate::messages::{Event, Output, Stream, TaskInput, TaskLaunch, WindowSize};

/// The key that ends the input of a terminal.
const CONTROL_D: &[u8] = b"\x04";

/// Returns the ends of a connection for this process and for a child.
pub(super) fn socket_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs.into()))
}

/// The streams of all tasks of a step on this node.
pub(super) struct TaskStreams {
    events: mpsc::Sender<Event>,
    buffers_lines: bool,
    inputs: Vec<mpsc::Sender<Bytes>>,
    terminal: Option<OwnedFd>,
    /// The files that tasks write directly. Each is opened separately, so that it gets the errors of a file server too.
    files: BTreeMap<PathBuf, File>,
    /// The events that must reach the client before the step is done.
    pub(super) unsent: JoinSet<()>,
}

impl TaskStreams {
    pub(super) fn new(events: mpsc::Sender<Event>, buffers_lines: bool) -> Self {
        Self {
            events,
            buffers_lines,
            inputs: Vec::new(),
            terminal: None,
            files: BTreeMap::new(),
            unsent: JoinSet::new(),
        }
    }

    /// Sends an event without waiting for the client.
    pub(super) fn report(&mut self, event: Event) {
        let events = self.events.clone();
        self.unsent.spawn_local(async move { post(&events, event).await });
    }

    pub(super) fn connect(
        &mut self,
        command: &mut Command,
        task: &TaskLaunch,
        view: NodeView<'_>,
    ) -> Result<(), StepError> {
        let input = match &task.input {
            TaskInput::Terminal(size) => {
                return self
                    .connect_terminal(command, task.rank, *size)
                    .map_err(StepError::system("create a terminal"));
            }
            TaskInput::Empty => Stdio::null(),
            TaskInput::Forwarded => self.input_pipe().map_err(StepError::system("create a pipe"))?.into(),
            TaskInput::File(path) => {
                let path = PathBuf::from(view.localize(path.as_os_str()));
                File::open(&path).map_err(StepError::file(&path))?.into()
            }
        };
        let stdout = self.output(task, Stream::Stdout).map_err(StepError::system("create a pipe"))?;
        let stderr = if task.merges_streams { stdout.try_clone() } else { self.output(task, Stream::Stderr) };
        command.stdin(input).stdout(stdout).stderr(stderr.map_err(StepError::system("create a pipe"))?);
        Ok(())
    }

    fn connect_terminal(&mut self, command: &mut Command, rank: u32, size: WindowSize) -> io::Result<()> {
        // Only copies are kept, because the originals would be inherited by other tasks.
        let pair = nix::pty::openpty(None, None)?;
        command
            .stdin(pair.slave.try_clone()?)
            .stdout(pair.slave.try_clone()?)
            .stderr(pair.slave.try_clone()?);
        rustix::io::ioctl_fionbio(&pair.master, true)?;
        self.feed(pipe::Sender::from_owned_fd_unchecked(pair.master.try_clone()?)?, CONTROL_D);
        self.drain(pipe::Receiver::from_owned_fd_unchecked(pair.master.try_clone()?)?, rank, Stream::Stdout);
        self.terminal = Some(pair.master.try_clone()?);
        self.resize(size)
    }

    fn input_pipe(&mut self) -> io::Result<OwnedFd> {
        let (writer, reader) = pipe::pipe()?;
        self.feed(writer, b"");
        reader.into_blocking_fd()
    }

    /// Returns the task's own file, as Slurm does, or else a pipe to the client.
    fn output(&mut self, task: &TaskLaunch, stream: Stream) -> io::Result<OwnedFd> {
        if let Some(own) = task.own_files.iter().find(|own| own.stream == stream)
            && own.path.metadata().is_ok_and(|about| about.is_file() && about.ino() == own.inode)
            && let Ok(file) = File::options().append(true).open(&own.path)
            && check_room(&file).is_ok()
        {
            self.files.insert(own.path.clone(), File::options().append(true).open(&own.path)?);
            return Ok(file.into());
        }
        let (writer, reader) = pipe::pipe()?;
        self.drain(reader, task.rank, stream);
        writer.into_blocking_fd()
    }

    /// Fails if a file of a task is incomplete, because most programs ignore a full disk.
    pub(super) fn check_files(&self) -> Result<(), StepError> {
        for (path, file) in &self.files {
            check_room(file).and_then(|()| file.sync_data()).map_err(StepError::file(path))?;
        }
        Ok(())
    }

    pub(super) fn resize(&self, size: WindowSize) -> io::Result<()> {
        let Some(terminal) = &self.terminal else { return Ok(()) };
        Ok(tcsetwinsize(
            terminal,
            Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 },
        )?)
    }

    /// Gives a piece of input to all tasks, and then asks for the next one.
    pub(super) fn distribute(&self, piece: Bytes) {
        let inputs = self.inputs.clone();
        let events = self.events.clone();
        spawn_local(async move {
            for input in &inputs {
                post(input, piece.clone()).await;
            }
            post(&events, Event::InputTaken).await;
        });
    }

    fn feed(&mut self, mut writer: pipe::Sender, end: &'static [u8]) {
        let (input, mut queue) = mpsc::channel::<Bytes>(MAX_UNREAD_CHUNKS);
        self.inputs.push(input);
        // An error means that the task has closed its input.
        spawn_local(async move {
            while let Some(piece) = queue.recv().await.filter(|piece| !piece.is_empty()) {
                writer.write_all(&piece).await?;
            }
            writer.write_all(end).await
        });
    }

    fn drain(&mut self, mut reader: pipe::Receiver, rank: u32, stream: Stream) {
        let events = self.events.clone();
        let buffers_lines = self.buffers_lines;
        self.unsent.spawn_local(async move {
            let mut buffer = BytesMut::new();
            let mut is_open = true;
            while is_open {
                buffer.reserve(CHUNK_BYTES);
                // A terminal reports its end as an error.
                is_open = reader.read_buf(&mut buffer).await.is_ok_and(|length| length > 0);
                let length = if is_open && buffers_lines { complete_length(&buffer) } else { buffer.len() };
                if length > 0 {
                    let data = buffer.split_to(length).freeze();
                    post(&events, Event::Output(Output { rank, stream, data })).await;
                }
            }
        });
    }
}

/// Returns the length of the complete lines. A carriage return ends a line too, so that progress bars move.
fn complete_length(data: &[u8]) -> usize {
    match data.iter().rposition(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(last) => last + 1,
        None if data.len() >= CHUNK_BYTES => data.len(),
        None => 0,
    }
}
