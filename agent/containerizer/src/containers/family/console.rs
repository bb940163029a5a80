//! Input and output of sessions and terminals. Data moves only as fast as its receivers read.

use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use libactor::sync::lock;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, UnixAddr};
use protocol::wire::v1::agent::process_io::data::Type as StreamName;
use tokio::io::Interest;
use tokio::sync::mpsc;

use super::relative::Relative;
use super::streams::Port;
use crate::containers::control::Control;
use crate::host::syscalls;
use crate::host::terminal::{self, TerminalSize};
use crate::interface::ContainerCallError::{self, Conflict, Failed, NotFound};
use crate::interface::{ContainerInput, OutputChunk};
use crate::launch::outcome::SupervisorFiles;
use crate::launch::switchboard::{ATTACH_INPUT, ATTACH_OUTPUT};

/// Ctrl-D, by which a terminal reports the end of its input.
const END_OF_TRANSMISSION: u8 = 4;
/// Time for the end of a container after its terminal has disconnected a client. Otherwise that client was too slow.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// The agent's ends of a session's output. A terminal has only one.
pub(super) struct SessionPorts {
    stdout: Port,
    stderr: Option<Port>,
}

/// Creates the streams of a new session. `neighbor` is a process of its parent.
pub(super) fn open_session(
    session: &Relative,
    size: Option<TerminalSize>,
    neighbor: Option<i32>,
) -> io::Result<SessionPorts> {
    let (streams, stdin, stdout, stderr) = match size {
        Some(size) => {
            let (master, device) = terminal::open(size, neighbor)?;
            (
                [device.try_clone()?, device.try_clone()?, device],
                Port::new(master.try_clone()?)?,
                Port::new(master)?,
                None,
            )
        }
        None => {
            let stdin = io::pipe()?;
            let stdout = io::pipe()?;
            let stderr = io::pipe()?;
            let streams = [stdin.0.into(), stdout.1.into(), stderr.1.into()];
            (streams, Port::new(stdin.1)?, Port::new(stdout.0)?, Some(Port::new(stderr.0)?))
        }
    };
    *lock(&session.streams) = streams.into();
    *session.console.input.try_lock().map_err(io::Error::other)? = Some(stdin);
    Ok(SessionPorts { stdout, stderr })
}

/// Returns the output of a session for the client that has launched it. The session is killed when that client leaves.
pub(super) fn serve_session(
    session: Arc<Relative>,
    ports: SessionPorts,
    control: Arc<Control>,
) -> mpsc::Receiver<OutputChunk> {
    let (owner, receiver) = mpsc::channel(1);
    *lock(&session.console.clients) = Some(vec![owner.clone()]);
    libactor::task::spawn(async move {
        let console = &session.console;
        let stdout = console.distribute(Some(&ports.stdout), StreamName::Stdout);
        let stderr = console.distribute(ports.stderr.as_ref(), StreamName::Stderr);
        tokio::select! {
            _ = async { tokio::join!(stdout, stderr, session.ended()) } => {}
            () = owner.closed() => control.kill(),
        }
        drop((owner, lock(&console.clients).take()));
        session.ended().await;
        console.close_input().await;
    });
    receiver
}

/// Returns the output of a session for a further client.
pub(super) fn watch_session(session: &Relative) -> Result<mpsc::Receiver<OutputChunk>, ContainerCallError> {
    let mut clients = lock(&session.console.clients);
    let clients = clients.as_mut().ok_or_else(|| NotFound(session.id.clone()))?;
    let (sender, receiver) = mpsc::channel(1);
    clients.retain(|client| !client.is_closed());
    clients.push(sender);
    Ok(receiver)
}

/// Returns the output of the terminal that a supervisor serves.
pub(super) fn watch_terminal(
    container: Arc<Relative>,
    files: SupervisorFiles,
) -> Result<mpsc::Receiver<OutputChunk>, ContainerCallError> {
    let port = connect(&files.terminal_socket(), ATTACH_OUTPUT).map_err(unreachable_terminal)?;
    let (client, receiver) = mpsc::channel(1);
    libactor::task::spawn(async move {
        let copy = async {
            while let Some(data) = port.read().await {
                client.send(Ok((StreamName::Stdout, data))).await?;
            }
            // The supervisor closes the connection before it records the end.
            let has_ended = tokio::time::timeout(END_TIMEOUT, container.ended()).await.is_ok();
            if has_ended || files.outcome().is_some() || container.pid().is_none() {
                return Ok(());
            }
            client.send(Err(io::Error::other("the client reads too slowly"))).await
        };
        tokio::select! {
            _ = copy => {}
            () = client.closed() => {}
        }
    });
    Ok(receiver)
}

/// Connects to a switchboard. Fails instead of blocking if the socket's backlog is full, because a client can stall it.
fn connect(socket_path: &Path, request: u8) -> io::Result<Port> {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let mut socket = UnixStream::from(socket::socket(AddressFamily::Unix, SockType::Stream, flags, None)?);
    terminal::with_short_path(socket_path, |path| {
        Ok(socket::connect(socket.as_raw_fd(), &UnixAddr::new(&path)?)?)
    })?;
    socket.write_all(&[request])?;
    Port::new(socket)
}

fn unreachable_terminal(error: io::Error) -> ContainerCallError {
    Failed(format!("Failed to connect to the terminal of the container: {error}"))
}

/// The input of a container, while one client has it.
struct InputAttachment<'a> {
    of_session: tokio::sync::MutexGuard<'a, Option<Port>>,
    of_switchboard: Option<Port>,
    /// Whether the last data ended within a line.
    has_open_line: bool,
}

pub(super) async fn attach_input<'a>(
    container: &'a Relative,
    socket_path: Option<&Path>,
) -> Result<Box<dyn ContainerInput + 'a>, ContainerCallError> {
    // Source: Mesos.
    let of_session = container
        .console
        .input
        .try_lock()
        .map_err(|_| Conflict("Multiple input connections are not allowed"))?;
    let of_switchboard = match socket_path {
        Some(link) => Some(receive_master(link).await.map_err(unreachable_terminal)?),
        None => None,
    };
    Ok(Box::new(InputAttachment { of_session, of_switchboard, has_open_line: false }))
}

async fn receive_master(socket_path: &Path) -> io::Result<Port> {
    let socket = connect(socket_path, ATTACH_INPUT)?.file;
    let (_, mut received) =
        socket.async_io(Interest::READABLE, |socket| terminal::receive_descriptors(socket, &mut [0])).await?;
    Port::new(received.pop().ok_or(io::ErrorKind::UnexpectedEof)?)
}

impl InputAttachment<'_> {
    fn port(&self) -> Option<&Port> {
        self.of_session.as_ref().or(self.of_switchboard.as_ref())
    }
}

impl ContainerInput for InputAttachment<'_> {
    fn write<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            // Within a line, the first of these characters only ends the line.
            let end = &[END_OF_TRANSMISSION; 2][..1 + usize::from(self.has_open_line)];
            self.has_open_line = !matches!(data.last(), None | Some(b'\n' | b'\r' | &END_OF_TRANSMISSION));
            let port = self.port().ok_or(io::ErrorKind::BrokenPipe)?;
            if !data.is_empty() {
                port.write(data).await?;
            } else if port.is_terminal {
                port.write(end).await?;
            } else {
                *self.of_session = None;
            }
            Ok(())
        })
    }

    fn resize(&self, size: TerminalSize) -> io::Result<()> {
        let port = self.port().filter(|port| port.is_terminal);
        let port = port.ok_or_else(|| io::Error::other("the container has no terminal"))?;
        syscalls::resize_terminal(port.file.as_fd(), size.rows, size.columns)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn stalled_terminal_does_not_block_the_agent() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("terminal.sock");
        let switchboard = terminal::with_short_path(&link, UnixListener::bind).unwrap();
        socket::listen(&switchboard, socket::Backlog::new(2).unwrap()).unwrap();
        connect(&link, ATTACH_OUTPUT).unwrap();
        let error = (0..10).find_map(|_| connect(&link, ATTACH_OUTPUT).err());
        assert_eq!(error.map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
    }
}
