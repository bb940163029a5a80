//! `meseta launch oci`: the process that stands in for a container in the runtime, or for a further command in it.
#![expect(clippy::disallowed_methods, reason = "the bundle is out of the task's reach")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command as Process, ExitCode, Stdio};
use std::time::Duration;

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use protocol::Command;
use protocol::container::{ImageCommand, ProxyReport, ProxyRequest};

use super::config::{BUNDLE, BundleConfig, CONFIG, OciProcess, OciTarget};
use crate::host::context::{During, StepError};
use crate::host::process_descriptor::ProcessDescriptor;
use crate::host::process_tree::identity;
use crate::host::syscalls;
use crate::launch::proxies::{FORWARDED, report, run_proxy};

/// Pause before a signal is sent again to a container that is still starting.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The agent has set up the network, the cgroups and the writable layer, so gVisor must use them as they are.
const RUNTIME_FLAGS: [&str; 4] =
    ["--root=/run/state", "--network=host", "--ignore-cgroups", "--overlay2=none"];
/// The only variable of a container that further commands in it do not inherit.
const EXECUTOR_TOKEN: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";

/// Body of the proxy's `main`. Returns the exit status of the container or command.
pub fn proxy_main() -> ExitCode {
    run_proxy(serve)
}

fn serve(target: OciTarget, request: ProxyRequest) -> Result<u8, StepError> {
    let OciTarget { runtime, mut process, image } = target;
    let config = fs::read(CONFIG).during("cannot read the bundle")?;
    let mut config: BundleConfig = serde_json::from_slice(&config).during("invalid bundle")?;
    let command = match &image {
        Some(image) if !request.joins => image.resolve(&request.command).during("cannot start the image")?,
        _ => request.command,
    };
    process.args = words(command);
    process.env = variables(config.process.as_ref(), &request.environment);
    let step = format!("cannot run {}", runtime.display());
    if request.joins {
        return join(&runtime, &config.annotations.name, &process).during(step);
    }
    config.process = Some(process);
    run(&runtime, &config, image.as_ref()).during(step)
}

/// Returns the program and its arguments. A runtime cannot give a program another name than its path.
fn words(command: Command) -> Vec<String> {
    match command {
        Command::Shell(text) => vec!["/bin/sh".into(), "-c".into(), text],
        Command::Argv { path, arguments } => {
            [path].into_iter().chain(arguments.into_iter().skip(1)).collect()
        }
    }
}

/// Adds the variables of a command to those of the container's first process, which include its secrets.
fn variables(first: Option<&OciProcess>, own: &[(String, String)]) -> Vec<String> {
    let inherited = first.into_iter().flat_map(|process| &process.env);
    let mut all: BTreeMap<&str, &str> = inherited.filter_map(|entry| entry.split_once('=')).collect();
    all.remove(EXECUTOR_TOKEN);
    all.extend(own.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    all.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn runtime_command(runtime: &Path) -> Process {
    let mut command = Process::new(runtime);
    command.env_remove(ProxyRequest::VARIABLE).args(RUNTIME_FLAGS);
    command
}

/// Replaces this process by one that runs a command in the container. Returns only on failure.
fn join(runtime: &Path, name: &str, process: &OciProcess) -> io::Result<u8> {
    // Arguments would show secrets to all users of the host.
    let mut file = File::from(memfd_create(c"process", MFdFlags::empty())?);
    file.write_all(&serde_json::to_vec(process)?)?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Err(runtime_command(runtime).args(["exec", "--process", &path, name]).exec())
}

/// Runs the container, and passes signals on to its processes. See [`OciTarget`] for `image`.
fn run(runtime: &Path, config: &BundleConfig, image: Option<&ImageCommand>) -> io::Result<u8> {
    let name = &config.annotations.name;
    fs::write(CONFIG, serde_json::to_vec(config)?)?;
    // A command executor passes its socket for reports as the standard input.
    let input = if image.is_some() { Stdio::null() } else { Stdio::inherit() };
    let mut child = runtime_command(runtime)
        .args(["run", "--bundle", BUNDLE, name])
        .stdin(input)
        .process_group(0)
        .spawn()?;
    let forwarded = SigSet::from_iter(FORWARDED);
    forwarded.thread_block()?;
    let signals = SignalFd::new(&forwarded)?;
    let exit = ProcessDescriptor::open(child.id() as i32)?;
    if image.is_some() {
        report(&ProxyReport::Started { process: None, networks: None });
    }
    let stop_signal = image.and_then(|image| image.stop_signal);
    let mut pending = BTreeSet::new();
    loop {
        let timeout = (!pending.is_empty()).then_some(RETRY_INTERVAL);
        match syscalls::wait_readable(&[exit.as_fd(), signals.as_fd()], timeout)? {
            Some(0) => return Ok(identity::exit_status(child.wait()?.into_raw()) as u8),
            Some(_) => pending.extend(signals.read_signal()?.map(|info| info.ssi_signo as i32)),
            None => {}
        }
        pending.retain(|&number| {
            let number = stop_signal.filter(|_| number == Signal::SIGTERM as i32).unwrap_or(number);
            let sent = runtime_command(runtime).args(["kill", "--all", name, &number.to_string()]).output();
            !sent.is_ok_and(|output| output.status.success())
        });
    }
}
