//! Probes a task: with a command, an HTTP request or a TCP connection.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use driver::seed;
use libactor::Clock;
use protocol::notation::Span;
use protocol::{CommandInfo, Probe, TaskInfo};
use tokio::net::TcpStream;

use super::grpc;
use super::http::{self, Target};
use super::machine::ProbeResult;
use super::output::ProbeOutput;
use crate::container::launch::{LaunchContext, launch_check};
use crate::limits::{CHECK_OUTPUT_TIMEOUT, MAX_PROBE_TIMER_DELAY};
use crate::process::{self, TaskScope};

/// A running probe. Dropping it aborts the probe and kills the processes that it has started.
pub(crate) type RunningProbe = Pin<Box<dyn Future<Output = ProbeResult> + Send>>;

/// Starts the probes of a task. This process must be in its container.
#[derive(Clone, Debug)]
pub(crate) struct Prober {
    pub(crate) task: Arc<TaskInfo>,
    pub(crate) context: Arc<LaunchContext>,
    pub(crate) scope: TaskScope,
    pub(crate) clock: Clock,
}

impl Prober {
    /// Starts a probe. Without a timeout, it may run forever.
    pub(super) fn probe(&self, probe: &Probe, timeout: Option<Duration>) -> RunningProbe {
        let timeout = Timeout { clock: self.clock.clone(), duration: timeout };
        match probe.clone() {
            Probe::Command(info) => Box::pin(run_command(self.clone(), info, timeout)),
            Probe::Grpc { port, service, ipv6 } => Box::pin(timeout.limit(async move {
                match grpc::check(SocketAddr::new(http::loopback(ipv6), port), &service).await {
                    Ok(()) => ProbeResult::Connected,
                    Err(error) => ProbeResult::Failed(error.to_string()),
                }
            })),
            Probe::Http { secure, port, path, ipv6 } => {
                let target = Target::new(secure, SocketAddr::new(http::loopback(ipv6), port), &path);
                Box::pin(timeout.limit(async move {
                    match http::get(target).await {
                        Ok(code) => ProbeResult::HttpStatus(code),
                        Err(error) => ProbeResult::Failed(error.to_string()),
                    }
                }))
            }
            Probe::Tcp { port, ipv6 } => Box::pin(timeout.limit(async move {
                match TcpStream::connect((http::loopback(ipv6), port)).await {
                    Ok(_) => ProbeResult::Connected,
                    Err(error) => ProbeResult::NotConnected(error.to_string()),
                }
            })),
        }
    }
}

struct Timeout {
    clock: Clock,
    duration: Option<Duration>,
}

impl Timeout {
    /// Waits for the timeout. A task cannot respond while it is paused, so a late timer starts again. It does so only
    /// once, because the timers of an overloaded container may always be late.
    async fn elapsed(&self) {
        let Some(duration) = self.duration else { return std::future::pending().await };
        let deadline = self.clock.now() + duration;
        self.clock.sleep_until(deadline).await;
        if self.clock.now() > deadline + MAX_PROBE_TIMER_DELAY {
            self.clock.sleep(duration).await;
        }
    }

    fn result(&self) -> ProbeResult {
        ProbeResult::Failed(format!("no response within {}", Span(self.duration.unwrap_or_default())))
    }

    async fn limit(self, probe: impl Future<Output = ProbeResult>) -> ProbeResult {
        tokio::select! {
            biased;
            result = probe => result,
            () = self.elapsed() => self.result(),
        }
    }
}

/// Kills a process group when it is dropped.
struct KillGroupOnDrop(i32);

impl Drop for KillGroupOnDrop {
    fn drop(&mut self) {
        process::kill_group(self.0);
    }
}

async fn run_command(prober: Prober, info: CommandInfo, timeout: Timeout) -> ProbeResult {
    // Identifies the processes of the check, also those that have left its process group.
    let mark = ("MESETA_CHECK", format!("{:016x}", seed()));
    let is_quiet = prober.task.needs.options.docker_defaults;
    let mut launched = match launch_check(&info, &prober.task, &prober.context, &mark, is_quiet) {
        Ok(launched) => launched,
        Err(error) => return ProbeResult::Failed(error.to_string()),
    };
    let group = KillGroupOnDrop(launched.pid);
    let scope = TaskScope::Marked(format!("{}={}", mark.0, mark.1));
    let mut output = ProbeOutput::of(&mut launched);
    let result = tokio::select! {
        biased;
        exited = launched.wait() => match exited {
            Ok(status) => match status.code() {
                Some(code) => ProbeResult::Exited(code),
                None => ProbeResult::Failed(process::describe_exit(status)),
            },
            Err(error) => ProbeResult::Failed(format!("Failed to wait for the command: {error}")),
        },
        () = timeout.elapsed() => {
            process::kill_tree(launched.pid, &scope).await;
            return timeout.result();
        }
        never = output.read_forever::<ProbeResult>() => never,
    };
    drop(group);
    // A command that is process 1 adopts the orphans itself.
    if prober.scope == TaskScope::AllDescendants && prober.context.spawner_for(&prober.task).is_none() {
        process::kill_adopted(&scope).await;
    }
    if is_quiet && result != ProbeResult::Exited(0) {
        tokio::select! {
            biased;
            () = prober.clock.sleep(CHECK_OUTPUT_TIMEOUT) => {}
            () = output.read() => {}
        }
        if let Err(error) = output.log(&prober.context.output) {
            tracing::warn!(%error, "cannot log the output of a failed check");
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use libactor::Time;

    use super::*;

    #[tokio::test]
    async fn timeout_that_fires_late_starts_again_once() {
        for steps in [&[0, 1][..], &[0, 5, 5]] {
            let clock = Clock::manual(Time::default());
            let timeout = Timeout { clock: clock.clone(), duration: Some(Duration::from_secs(1)) };
            let mut elapsed = Box::pin(timeout.elapsed());
            for (index, seconds) in steps.iter().enumerate() {
                clock.advance(Duration::from_secs(*seconds));
                let poll = elapsed.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                assert_eq!(poll.is_ready(), index + 1 == steps.len(), "{steps:?}");
            }
        }
    }
}
