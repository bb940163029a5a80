//! The parts that the proxies for Docker and for an OCI runtime share.

use std::io::{self, Write};
use std::process::ExitCode;

use nix::sys::signal::Signal;
use protocol::container::{ProxyReport, ProxyRequest};
use serde::de::DeserializeOwned;

use crate::host::context::{During, StepError};

/// Signals that are passed on to the container. They include all that can warn of a time limit.
/// `TaskSignal::reaches_docker` lists the same signals for the scheduler.
pub(crate) const FORWARDED: [Signal; 8] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGURG,
    Signal::SIGXCPU,
];

/// Exit status for a failure of Docker or of the runtime itself. Source: `docker run`.
pub(crate) const RUNTIME_FAILED: u8 = 125;

/// Passes the executor's request, with the container that it describes, to `serve`. Reports a failure.
pub(crate) fn run_proxy<T: DeserializeOwned>(
    serve: impl FnOnce(T, ProxyRequest) -> Result<u8, StepError>,
) -> ExitCode {
    let run = || {
        let request = std::env::var(ProxyRequest::VARIABLE).during("an executor must start this process")?;
        let request: ProxyRequest = serde_json::from_slice(request.as_bytes()).during("invalid request")?;
        serve(serde_json::from_slice(request.container.as_bytes()).during("invalid container")?, request)
    };
    ExitCode::from(run().unwrap_or_else(|error| {
        // The exit status reports the failure even if the sandbox is full.
        let _ = writeln!(io::stderr(), "{error}");
        report(&ProxyReport::Failed(error.to_string()));
        RUNTIME_FAILED
    }))
}

/// Sends a report to the executor.
pub(crate) fn report(report: &ProxyReport) {
    let line = serde_json::to_string(report).expect("a report can be encoded") + "\n";
    // Only command executors read reports.
    let _ = nix::unistd::write(io::stdin(), line.as_bytes());
}
