//! The thread that turns the reports of programs into runs.

use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use comparison::{Ending, HostNumber, LoadedConfiguration, ProgramEnd, ProgramPart, ProgramRun};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::kill;
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;

use crate::behavior::CRASH_SIGNAL;
use crate::{ProgramEvent, RunIdentity};

struct RecordedProcess {
    run: ProgramRun,
    pid: Pid,
    is_stopping: bool,
}

struct ProgramConnection {
    stream: BufReader<UnixStream>,
    /// The position among the recorded processes, once the program has reported its start.
    number: Option<usize>,
    is_open: bool,
}

/// The runs of all programs in one cluster, and the clock for their times.
#[derive(Clone)]
pub struct RunRecorder {
    start: Instant,
    processes: Arc<Mutex<Vec<RecordedProcess>>>,
}

impl RunRecorder {
    /// Records the programs that connect to a new socket, until this process ends.
    pub fn listen(socket: &Path) -> Result<Self> {
        let listener = UnixListener::bind(socket)?;
        std::fs::set_permissions(socket, std::fs::Permissions::from_mode(0o777))?;
        let recorder = Self { start: Instant::now(), processes: Arc::default() };
        let own = recorder.clone();
        std::thread::spawn(move || own.serve(&listener).expect("the recorder must keep running"));
        Ok(recorder)
    }

    /// Returns the time since the start of the recorder.
    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn processes(&self) -> MutexGuard<'_, Vec<RecordedProcess>> {
        self.processes.lock().expect("the recorder must not panic")
    }

    /// Returns all runs so far, in the order of their starts.
    pub fn runs(&self) -> Vec<ProgramRun> {
        self.processes().iter().map(|process| process.run.clone()).collect()
    }

    /// Lets an instance of a service crash, if one is running.
    pub fn crash(&self, service: &str) -> Result<()> {
        let processes = self.processes();
        let victim = processes.iter().find(|RecordedProcess { run, is_stopping, .. }| {
            run.end.is_none()
                && !is_stopping
                && run.program.part == ProgramPart::Main
                && run.program.job == service
        });
        Ok(victim.map_or(Ok(()), |process| kill(process.pid, CRASH_SIGNAL))?)
    }

    /// Notes that the programs of a host are about to vanish, even those that are stopping.
    pub fn expect_power_loss(&self, host: HostNumber) {
        for process in self.processes().iter_mut().filter(|process| process.run.host == host) {
            process.is_stopping = false;
        }
    }

    fn serve(&self, listener: &UnixListener) -> Result<()> {
        let mut connections: Vec<ProgramConnection> = Vec::new();
        loop {
            let sockets =
                connections.iter().map(|one| one.stream.get_ref().as_fd()).chain([listener.as_fd()]);
            let mut sockets: Vec<_> = sockets.map(|socket| PollFd::new(socket, PollFlags::POLLIN)).collect();
            match poll(&mut sockets, PollTimeout::NONE) {
                Err(Errno::EINTR) => continue,
                result => result?,
            };
            let ready: Vec<_> = sockets.iter().map(|socket| socket.any() == Some(true)).collect();
            // Older connections come first, so the end of a killed program precedes the start of its successor.
            for (connection, _) in connections.iter_mut().zip(&ready).filter(|(_, is_ready)| **is_ready) {
                self.receive(connection)?;
            }
            connections.retain(|connection| connection.is_open);
            if ready.last() == Some(&true) {
                let stream = BufReader::new(listener.accept()?.0);
                connections.push(ProgramConnection { stream, number: None, is_open: true });
            }
        }
    }

    fn receive(&self, connection: &mut ProgramConnection) -> Result<()> {
        let mut line = String::new();
        connection.is_open = connection.stream.read_line(&mut line).is_ok_and(|length| length > 0);
        if connection.is_open {
            self.record(connection, serde_json::from_str(&line)?)?;
            connection.is_open = connection.stream.get_mut().write_all(&[0]).is_ok();
        }
        if let Some(number) = connection.number.filter(|_| !connection.is_open) {
            let process = &mut self.processes()[number];
            let how = if process.is_stopping { Ending::Stopped } else { Ending::Vanished };
            process.run.end.get_or_insert(ProgramEnd { at: self.now(), how });
        }
        Ok(())
    }

    fn record(&self, connection: &mut ProgramConnection, event: ProgramEvent) -> Result<()> {
        let mut processes = self.processes();
        let at = self.now();
        let number = connection.number.context("a program has not reported its start");
        if let Some(number) = connection.number {
            processes[number].run.paused_at = None;
        }
        match event {
            ProgramEvent::Started(identity) => {
                for earlier in
                    processes.iter_mut().filter(|one| one.run.end.is_none() && is_suspended(one.pid))
                {
                    earlier.run.paused_at.get_or_insert(at);
                }
                let pid = Pid::from_raw(getsockopt(connection.stream.get_ref(), PeerCredentials)?.pid());
                connection.number = Some(processes.len());
                processes.push(RecordedProcess { run: new_run(identity, at), pid, is_stopping: false });
            }
            ProgramEvent::Loaded(content) => {
                processes[number?].run.loads.push(LoadedConfiguration { at, content })
            }
            ProgramEvent::Stopping => processes[number?].is_stopping = true,
            ProgramEvent::Ended(how) => processes[number?].run.end = Some(ProgramEnd { at, how }),
        }
        Ok(())
    }
}

fn is_suspended(pid: Pid) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains("T (stopped)"))
}

fn new_run(identity: RunIdentity, started_at: Duration) -> ProgramRun {
    let RunIdentity { program, task, run_name, scheduled_at, element, rank, retries_used, host, rows_found } =
        identity;
    let task = task.as_str().into();
    ProgramRun {
        program,
        task,
        run_name,
        scheduled_at,
        element,
        rank,
        retries_used,
        host,
        started_at,
        end: None,
        paused_at: None,
        rows_found,
        loads: Vec::new(),
    }
}
