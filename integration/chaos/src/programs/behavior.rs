//! The life of one program. It sleeps between its events, so hundreds of programs fit on one processor.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use comparison::{
    Configuration, Ending, HostNumber, PROGRAM_VARIABLE, Program, ProgramPart, ResultFile, SECRET_VARIABLE,
};
use nix::sys::signal::{SigSet, Signal};

use crate::{PROGRAM_NAME, ProgramEvent, RECORDER_VARIABLE, RunIdentity};

/// The signal that lets a program crash.
pub(crate) const CRASH_SIGNAL: Signal = Signal::SIGUSR1;
/// Exit status after SIGTERM.
const TERMINATED: i32 = 143;
/// The argument of the tasks of a step.
const STEP_ARGUMENT: &str = "--in-step";
const RESULT_DIRECTORY: &str = "out";
/// The size of a complete result. Results are sparse and rows are empty files, so programs also work on a full disk.
const RESULT_BYTES: u64 = 64;
const VOLUME_DIRECTORY: &str = "data";
const SETTINGS_FILE: &str = "settings.json";
/// Time between two attempts to reach rank 0.
const CONNECT_INTERVAL: Duration = Duration::from_millis(500);
/// Time within which TCP repeats a segment, with a margin. Source: `TCP_RTO_MAX` of Linux.
const LONGEST_RETRANSMISSION: Duration = Duration::from_secs(130);

/// The connection to the other rank of a gang.
static PEER: OnceLock<TcpStream> = OnceLock::new();

#[derive(Clone, Copy, PartialEq, Eq)]
enum Teamwork {
    Alone,
    Gang,
    /// The program runs a step on all nodes of its job.
    Script,
    StepTask,
}

impl Teamwork {
    fn of(program: &Program) -> Self {
        if program.part != ProgramPart::Main {
            Self::Alone
        } else if std::env::args().any(|argument| argument == STEP_ARGUMENT) {
            Self::StepTask
        } else if number("SLURM_NODEID").is_some() {
            Self::Script
        } else if number("RANK").is_some() {
            Self::Gang
        } else {
            Self::Alone
        }
    }
}

enum Stimulus {
    Signal(Signal),
    WorkEnded(Ending),
}

fn variable(name: &str) -> Result<String> {
    std::env::var(name).with_context(|| format!("cannot read the variable {name}"))
}

fn number(name: &str) -> Option<u32> {
    variable(name).ok()?.parse().ok()
}

fn identify() -> Result<RunIdentity> {
    let rank = number("SLURM_NODEID").or(number("RANK"));
    let name = variable("HOST")?;
    let host = HostNumber::ALL.into_iter().find(|host| host.to_string() == name);
    Ok(RunIdentity {
        program: serde_json::from_str(&variable(PROGRAM_VARIABLE)?)?,
        task: variable("MESOS_TASK_ID")?,
        run_name: variable("MESETA_JOB")?,
        scheduled_at: variable("MESETA_SCHEDULED_AT").ok(),
        element: number(if rank.is_some() { "SLURM_ARRAY_TASK_ID" } else { "MESETA_INDEX" }).unwrap_or(0),
        rank: rank.unwrap_or(0),
        retries_used: number("MESETA_ATTEMPT").unwrap_or(0),
        host: host.with_context(|| format!("unknown host {name}"))?,
        rows_found: None,
    })
}

fn report(mut recorder: &UnixStream, event: &ProgramEvent) -> Result<()> {
    recorder.write_all((serde_json::to_string(event)? + "\n").as_bytes())?;
    Ok(recorder.read_exact(&mut [0])?)
}

/// Adds a row to the volume, and returns the number of earlier rows.
fn append_row() -> Result<u32> {
    let rows = std::fs::read_dir(VOLUME_DIRECTORY)?.count();
    File::create(format!("{VOLUME_DIRECTORY}/{rows}"))?;
    Ok(rows.try_into()?)
}

fn load_configuration() -> Result<Configuration> {
    if Path::new(SETTINGS_FILE).exists() {
        return Ok(serde_json::from_slice(&std::fs::read(SETTINGS_FILE)?)?);
    }
    Ok(Configuration { text: 0, secret: number(SECRET_VARIABLE).unwrap_or(0) })
}

fn write_result(run: &RunIdentity, bytes: u64) -> Result<()> {
    if run.program.part == ProgramPart::Main {
        std::fs::create_dir_all(RESULT_DIRECTORY)?;
        File::create(format!("{RESULT_DIRECTORY}/{}.{}", run.element, run.rank))?.set_len(bytes)?;
    }
    Ok(())
}

/// Returns the results in a sandbox, or in the directory into which they were copied.
pub fn read_results(directory: &Path) -> Result<Vec<ResultFile>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory.join(RESULT_DIRECTORY))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let (element, rank) = name.split_once('.').with_context(|| format!("unknown result {name}"))?;
        let is_complete = entry.metadata()?.len() == RESULT_BYTES;
        files.push(ResultFile { element: element.parse()?, rank: rank.parse()?, is_complete });
    }
    Ok(files)
}

fn connect_ranks(rank: u32) -> Result<TcpStream> {
    let port: u16 = variable("MASTER_PORT")?.parse()?;
    if rank == 0 {
        return Ok(TcpListener::bind(("0.0.0.0", port))?.accept()?.0);
    }
    let address = variable("MASTER_ADDR")?;
    loop {
        if let Ok(stream) = TcpStream::connect((address.as_str(), port)) {
            return Ok(stream);
        }
        thread::sleep(CONNECT_INTERVAL);
    }
}

/// Watches the connection during the work, and then exchanges a byte with the other rank.
fn work_with(mut peer: &TcpStream, time: Duration) -> io::Result<()> {
    peer.set_read_timeout(Some(time))?;
    match peer.read_exact(&mut [0]) {
        Ok(()) => peer.write_all(&[0]),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            peer.set_read_timeout(None)?;
            peer.write_all(&[0])?;
            peer.read_exact(&mut [0])
        }
        Err(error) => Err(error),
    }?;
    // If this rank ended during an outage, the kernel could drop its byte, and the other rank would wait forever. That rank
    // closes its direction when it has the byte. This rank's work is done even if it never learns that.
    peer.set_read_timeout(Some(LONGEST_RETRANSMISSION))?;
    drop(peer.shutdown(Shutdown::Write).and_then(|()| peer.read(&mut [0])));
    Ok(())
}

fn work(run: &RunIdentity, teamwork: Teamwork) -> Result<Ending> {
    if run.program.unfit_host == Some(run.host) {
        return Ok(Ending::UnfitHost);
    }
    let is_done = match (teamwork, run.program.work) {
        (Teamwork::Gang, Some(time)) => {
            let stream = connect_ranks(run.rank)?;
            let is_done = work_with(PEER.get_or_init(|| stream), time).is_ok();
            if is_done && run.rank > 0 {
                thread::sleep(run.program.rank_1_delay);
            }
            is_done
        }
        (Teamwork::Script, _) => {
            // `env` unblocks the signals that this process has blocked.
            let step = ["--default-signal", "meseta", "job", "step", PROGRAM_NAME, STEP_ARGUMENT];
            let status = Command::new("env").args(step).status()?;
            // The signal for the whole task can reach the child first.
            if status.signal() == Some(Signal::SIGTERM as i32) {
                return Ok(Ending::Stopped);
            }
            status.success()
        }
        (_, time) => {
            thread::sleep(time.unwrap_or(Duration::MAX));
            true
        }
    };
    // A rank must not fail because its peer has reached the time limit a moment earlier.
    if run.program.work.is_none() {
        thread::sleep(Duration::MAX);
    }
    Ok(if is_done { Ending::Completed } else { Ending::PeerLost })
}

fn forward_signals(sender: SyncSender<Result<Stimulus>>) -> Result<()> {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGHUP, CRASH_SIGNAL]);
    signals.thread_block()?;
    thread::spawn(
        move || while sender.send(signals.wait().map(Stimulus::Signal).map_err(Into::into)).is_ok() {},
    );
    Ok(())
}

/// Acts out the program in the environment of this process, and returns its exit status.
pub fn act() -> Result<i32> {
    let mut run = identify()?;
    let teamwork = Teamwork::of(&run.program);
    if teamwork == Teamwork::StepTask && run.rank == 0 {
        // The script is recorded for the first node.
        work(&run, teamwork)?;
        return Ok(0);
    }
    let (sender, stimuli) = sync_channel(1);
    forward_signals(sender.clone())?;
    let recorder = UnixStream::connect(variable(RECORDER_VARIABLE)?)?;
    write_result(&run, RESULT_BYTES / 2)?;
    if run.program.part == ProgramPart::Main && Path::new(VOLUME_DIRECTORY).exists() {
        run.rows_found = Some(append_row()?);
    }
    report(&recorder, &ProgramEvent::Started(run.clone()))?;
    let worker = run.clone();
    thread::spawn(move || sender.send(work(&worker, teamwork).map(Stimulus::WorkEnded)));
    let ending = loop {
        report(&recorder, &ProgramEvent::Loaded(load_configuration()?))?;
        match stimuli.recv()?? {
            Stimulus::Signal(Signal::SIGHUP) => {}
            Stimulus::Signal(CRASH_SIGNAL) => break Ending::Crashed,
            Stimulus::Signal(_) => break Ending::Stopped,
            Stimulus::WorkEnded(ending) => break ending,
        }
    };
    let status = match ending {
        Ending::Completed => {
            write_result(&run, RESULT_BYTES)?;
            if run.element == 0 && teamwork != Teamwork::StepTask { run.program.exit_status } else { 0 }
        }
        Ending::Stopped => {
            report(&recorder, &ProgramEvent::Stopping)?;
            if let Some(Err(error)) = PEER.get().map(|peer| peer.shutdown(Shutdown::Both))
                && error.kind() != io::ErrorKind::NotConnected
            {
                return Err(error.into());
            }
            thread::sleep(run.program.time_to_stop);
            TERMINATED
        }
        Ending::PeerLost if teamwork == Teamwork::Script => 0,
        Ending::PeerLost | Ending::UnfitHost | Ending::Crashed | Ending::Vanished => 1,
    };
    report(&recorder, &ProgramEvent::Ended(ending))?;
    Ok(status)
}
