//! `meseta launch docker`: the process that stands in for a Docker container, or for a command in it.
//!
//! The proxy watches and signals the first process of the container through the kernel, so that a task can be killed while
//! the daemon hangs, and survives a restart of a daemon with `live-restore`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use libactor::Clock;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::unistd::Pid;
use protocol::container::{ProxyReport, ProxyRequest};
use protocol::wire::v1::{ContainerStatus, NetworkInfo};
use protocol::{Carried, Command};
use serde_json::Value;

use super::api::{self, ContainerDetails, ExecRequest, ExecStart, ProcessState, Summary};
use super::daemon::{PROCESS_FILE, first_process};
use super::description::DockerContainer;
use crate::downloads::http::{Reply, SocketClient};
use crate::host::context::{During, StepError};
use crate::host::os::boot_id;
use crate::host::process_descriptor::ProcessDescriptor;
use crate::host::process_tree::identity;
use crate::host::syscalls;
use crate::launch::proxies::{FORWARDED, RUNTIME_FAILED, report, run_proxy};
use crate::provisioner::image::manifest::RuntimeDefaults;
use crate::provisioner::network::request::describe_address;

/// Pause before a request to a daemon is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Body of the proxy's `main`. Returns the exit status of the container or command.
pub fn proxy_main() -> ExitCode {
    run_proxy(|container: DockerContainer, request| {
        if request.joins {
            container.execute(request).during("cannot run a command in the Docker container")
        } else {
            container.run(request)
        }
    })
}

#[allow(clippy::disallowed_methods, reason = "a daemon that restarts does not announce its return")]
fn pause() {
    std::thread::sleep(RETRY_INTERVAL);
}

/// Copies a stream in which Docker multiplexes standard output and standard error.
fn copy_output(stream: Reply) -> io::Result<()> {
    let mut stream = stream.into_reader();
    let mut header = [0; 8];
    loop {
        match stream.read_exact(&mut header) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            read => read?,
        }
        let [kind, _, _, _, length @ ..] = header;
        let output: &mut dyn Write = if kind == 1 { &mut io::stdout() } else { &mut io::stderr() };
        io::copy(&mut stream.by_ref().take(u32::from_be_bytes(length).into()), output)?;
        output.flush()?;
    }
}

/// Returns the program, if the command has one, and its arguments. Source: Mesos.
fn split(command: Command) -> (Option<String>, Vec<String>) {
    match command {
        Command::Shell(text) => (Some("/bin/sh".into()), vec!["-c".into(), text]),
        Command::Argv { path, arguments } => (Some(path).filter(|path| !path.is_empty()), arguments),
    }
}

fn exit_code(state: &ProcessState) -> u8 {
    state.exit_code.and_then(|code| code.try_into().ok()).unwrap_or(RUNTIME_FAILED)
}

impl DockerContainer {
    fn path(&self, rest: &str) -> String {
        format!("/containers/{}/{rest}", self.name)
    }

    /// Opens a stream that may be silent for any time.
    fn stream(&self, path: &str, body: &Value) -> io::Result<Reply> {
        SocketClient { timeout: Duration::MAX, ..self.daemon.client.clone() }.send("POST", path, &[], body)
    }

    /// Returns the variables of a command, followed by those of the parameters.
    fn variables(&self, request: &ProxyRequest) -> Vec<String> {
        let own = request.environment.iter().map(|(name, value)| format!("{name}={value}"));
        own.chain(self.body.env.iter().flatten().cloned()).collect()
    }

    /// Runs the command of a check, whose timeout the executor enforces.
    fn execute(&self, request: ProxyRequest) -> io::Result<u8> {
        let env = self.variables(&request);
        let has_name = matches!(request.command, Command::Argv { .. });
        let (program, arguments) = split(request.command);
        let cmd = program.into_iter().chain(arguments.into_iter().skip(has_name.into())).collect();
        let request = api::encode(&ExecRequest { cmd, env, attach_stdout: true, attach_stderr: true })?;
        let Summary { id, .. } = api::decode(self.daemon.client.post(&self.path("exec"), &request)?)?;
        copy_output(self.stream(&format!("/exec/{id}/start"), &api::encode(&ExecStart { detach: false })?)?)?;
        Ok(exit_code(&api::decode(self.daemon.client.get(&format!("/exec/{id}/json"))?)?))
    }

    fn run(&self, request: ProxyRequest) -> Result<u8, StepError> {
        let client = &self.daemon.client;
        let forwarded = SigSet::from_iter(FORWARDED);
        let signals = forwarded
            .thread_block()
            .and_then(|()| SignalFd::new(&forwarded))
            .during("cannot handle signals")?;
        let mut body = self.body.clone();
        body.env = Some(self.variables(&request));
        let (program, arguments) = split(request.command);
        body.cmd = (!arguments.is_empty()).then_some(arguments);
        if let Some(program) = program {
            body.entrypoint = Some(vec![program]);
        }
        api::encode(&body)
            .and_then(|body| client.post(&format!("/containers/create?name={}", self.name), &body))
            .during("cannot create the Docker container")?;
        // The thread reports that it is attached, and closes the channel at the end of the output.
        let (attached, output) = sync_channel(1);
        let container = self.clone();
        let follow = move || container.follow_output(|result| drop(attached.send(result)));
        std::thread::Builder::new().spawn(follow).during("cannot start a thread")?;
        output
            .recv_timeout(client.timeout)
            .unwrap_or(Err(io::ErrorKind::TimedOut.into()))
            .during("cannot attach to the Docker container")?;
        client.post(&self.path("start"), &Value::Null).during("cannot start the Docker container")?;
        let (details, process) = self.find_process().during("cannot inspect the Docker container")?;
        report(&ProxyReport::Started { process, networks: self.networks(&details) });
        if let Some(process) = process {
            forward_signals(process, &signals, &details).during("cannot watch the Docker container")?;
        }
        let state =
            self.final_state().during("the Docker container has exited, but its status is unknown")?;
        // A timeout means that the daemon hangs, and the rest of the output is lost.
        let _ = output.recv_timeout(client.timeout);
        if state.oom_killed == Some(true) {
            report(&ProxyReport::OutOfMemory);
        }
        Ok(exit_code(&state))
    }

    /// Copies the output until the container has exited. Attaches again if the daemon restarts.
    fn follow_output(&self, attached: impl Fn(io::Result<()>)) {
        let attach = || self.stream(&self.path("attach?stream=true&stdout=true&stderr=true"), &Value::Null);
        let mut stream = match attach() {
            Ok(stream) => Ok(stream),
            Err(error) => return attached(Err(error)),
        };
        attached(Ok(()));
        loop {
            // Every end of the stream has the same remedy.
            let _ = stream.and_then(copy_output);
            if first_process(&self.directory).is_some() {
                pause();
            }
            if first_process(&self.directory).is_none() {
                return;
            }
            stream = attach();
        }
    }

    /// Records the first process of the container. Returns the details of the container, and the process unless it has exited.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn find_process(&self) -> io::Result<(ContainerDetails, Option<(i32, u64)>)> {
        // Podman fails to inspect a container that is exiting.
        let details = self.inspect()?;
        let pid = details.state.pid.unwrap_or(0);
        // The ID may belong to another process by now, or to another PID namespace.
        let is_in_container = || {
            fs::read_to_string(format!("/proc/{pid}/cgroup"))
                .is_ok_and(|cgroups| details.id.as_ref().is_some_and(|id| cgroups.contains(id)))
        };
        let Some(start_time) = identity::start_time(pid).filter(|_| is_in_container()) else {
            let hidden = |error| {
                io::Error::other(format!(
                    "its process is not visible; the agent must run in the PID namespace of the daemon ({error})"
                ))
            };
            return self.final_state().map(|_| (details, None)).map_err(hidden);
        };
        fs::write(self.directory.join(PROCESS_FILE), serde_json::to_vec(&(pid, start_time, boot_id()))?)?;
        Ok((details, Some((pid, start_time))))
    }

    fn networks(&self, details: &ContainerDetails) -> Option<Carried<ContainerStatus>> {
        let mode = details.host_config.as_ref().and_then(|config| config.network_mode.as_deref());
        let requested = self.network.as_ref().filter(|_| mode != Some("host"))?.read();
        let joined = details
            .network_settings
            .iter()
            .flat_map(|settings| &settings.networks)
            .flat_map(BTreeMap::values);
        let addresses =
            joined.flatten().flat_map(|network| [&network.ip_address, &network.global_ipv6_address]);
        let ip_addresses =
            addresses.filter_map(|address| address.as_ref()?.parse().ok()).map(describe_address).collect();
        Carried::new(&ContainerStatus {
            network_infos: vec![NetworkInfo { ip_addresses, ..requested }],
            ..Default::default()
        })
    }

    /// Returns the state of a container that has exited.
    fn final_state(&self) -> io::Result<ProcessState> {
        self.retry(|client| client.post(&self.path("wait"), &Value::Null))?;
        Ok(self.inspect()?.state)
    }

    fn inspect(&self) -> io::Result<ContainerDetails> {
        api::decode(self.retry(|client| client.get(&self.path("json")))?)
    }

    /// Repeats a request until the timeout, because the daemon may be restarting.
    fn retry(&self, request: impl Fn(&SocketClient) -> io::Result<Value>) -> io::Result<Value> {
        let client = &self.daemon.client;
        let clock = Clock::real();
        let deadline = clock.now() + client.timeout;
        loop {
            match request(client) {
                Err(error) if error.kind() != io::ErrorKind::NotFound && clock.now() < deadline => pause(),
                reply => return reply,
            }
        }
    }
}

/// Passes signals on until a process exits. SIGTERM becomes the stop signal of the container.
fn forward_signals(
    (pid, start_time): (i32, u64),
    signals: &SignalFd,
    details: &ContainerDetails,
) -> io::Result<()> {
    let defaults = serde_json::from_value::<RuntimeDefaults>(details.config.clone());
    let stop = defaults.ok().and_then(|defaults| defaults.stop_signal());
    let process = ProcessDescriptor::open(pid);
    if !identity::is_running(pid, start_time) {
        return Ok(());
    }
    let process = process?;
    while syscalls::wait_readable(&[process.as_fd(), signals.as_fd()], None)? != Some(0) {
        let Some(received) = signals.read_signal()? else { continue };
        let signal = Signal::try_from(received.ssi_signo.cast_signed())?;
        // An error means that the process has exited.
        let _ =
            kill(Pid::from_raw(pid), if signal == Signal::SIGTERM { stop.unwrap_or(signal) } else { signal });
    }
    Ok(())
}
