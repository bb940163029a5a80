//! Serves the terminal of a container on a thread of its supervisor, so that the terminal outlives the agent.
//!
//! The container's logger receives all output as standard output. The agent connects to a socket and sends one byte: after
//! [`ATTACH_OUTPUT`] it receives a copy of the output, and after [`ATTACH_INPUT`] the master of the terminal, to which it
//! writes itself.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use nix::sys::eventfd::EventFd;

use crate::host::{syscalls, terminal};

pub(crate) const ATTACH_INPUT: u8 = b'i';
pub(crate) const ATTACH_OUTPUT: u8 = b'o';
/// Maximum size of the earlier output that the first client receives, such as a prompt, in bytes. Not in Mesos.
const BACKLOG_BYTES: usize = 16 << 10;
/// A client that reads nothing for this long is disconnected, because it blocks the container. Not in Mesos.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the client of a job to attach, also if it tries a blocked direct connection first. Not in Mesos.
const FIRST_CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Size of a read, in bytes. Source: Linux, which passes the output of a terminal on in such pieces.
const READ_BYTES: usize = 4096;
/// Maximum number of reads after the container has ended: far more than a terminal buffers. Not in Mesos.
const MAX_FINAL_READS: usize = 1024;

#[derive(Debug)]
pub(super) struct Switchboard {
    master: File,
    /// Prevents a hangup while the container has the terminal closed.
    _device: OwnedFd,
    /// The pipe to the logger, which the supervisor creates later.
    pub(super) log: Option<File>,
    listener: UnixListener,
    clients: Vec<UnixStream>,
    /// The latest output, until the first client has attached.
    backlog: Option<Vec<u8>>,
    /// Whether a full backlog waits for the first client, once, before it drops output.
    awaits_client: bool,
}

impl Switchboard {
    pub(super) fn new(master: File, device: OwnedFd, socket: &Path, awaits_client: bool) -> io::Result<Self> {
        let listener = terminal::with_short_path(socket, UnixListener::bind)?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            master,
            _device: device,
            log: None,
            listener,
            clients: Vec::new(),
            backlog: Some(Vec::new()),
            awaits_client,
        })
    }

    /// Serves the terminal until `finish` is readable, and then copies the last output.
    pub(super) fn run(mut self, finish: &EventFd) {
        while matches!(
            syscalls::wait_readable(&[finish.as_fd(), self.master.as_fd(), self.listener.as_fd()], None),
            Ok(Some(1..))
        ) {
            self.serve();
        }
        (0..MAX_FINAL_READS).all(|_| self.copy());
    }

    fn serve(&mut self) {
        let is_full = self.backlog.as_ref().is_some_and(|backlog| backlog.len() + READ_BYTES > BACKLOG_BYTES);
        if is_full && std::mem::take(&mut self.awaits_client) {
            // Whatever ends the wait, the container continues, and its log is complete.
            let _ = syscalls::wait_readable(&[self.listener.as_fd()], Some(FIRST_CLIENT_TIMEOUT));
        }
        while let Ok((client, _)) = self.listener.accept() {
            // The agent reports the closed connection to its client.
            let _ = self.attach(client);
        }
        self.copy();
    }

    fn attach(&mut self, mut client: UnixStream) -> io::Result<()> {
        client.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        client.set_write_timeout(Some(CLIENT_TIMEOUT))?;
        let mut request = [0];
        client.read_exact(&mut request)?;
        if request == [ATTACH_INPUT] {
            return terminal::send_descriptors(&client, &request, &[self.master.as_raw_fd()]);
        }
        client.write_all(&self.backlog.take().unwrap_or_default())?;
        // An empty write fails if the other side has closed the socket.
        self.clients.retain_mut(|earlier| earlier.write(&[]).is_ok());
        self.clients.push(client);
        Ok(())
    }

    /// Returns whether there was any output.
    fn copy(&mut self) -> bool {
        let mut buffer = [0; READ_BYTES];
        let Ok(count @ 1..) = self.master.read(&mut buffer) else { return false };
        let output = &buffer[..count];
        // Fails only if the logger has failed, which ends the container.
        let _ = self.log.as_ref().map(|mut log| log.write_all(output));
        self.clients.retain_mut(|client| client.write_all(output).is_ok());
        if let Some(backlog) = &mut self.backlog {
            backlog.extend(output);
            backlog.drain(..backlog.len().saturating_sub(BACKLOG_BYTES));
        }
        true
    }
}
