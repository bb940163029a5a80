//! The response of a task to the signal that starts its grace period.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use libactor::Node;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::drain::Urgency;
use crate::in_process::RunningTask;
use crate::limits::{HEARTBEAT_INTERVAL, LAST_OUTAGE, RETRY_INTERVAL, ROUND_PAUSE, SILENCE};
use crate::messages::{ActorRequest, OwnerRequest, RunFate, StopWave};
use crate::notes::note;
use crate::process::ActorProcess;

#[derive(Clone)]
pub(crate) struct RunTermination {
    pub(crate) process: Arc<ActorProcess>,
    pub(super) grace: Duration,
    /// Cancelled when the owner has completed the orderly end.
    pub(super) released: CancellationToken,
}

impl RunTermination {
    /// Lets the actors that remain run no further code.
    pub(crate) fn kill(&self) {
        self.process.node.lease().revoke();
        if self.process.hosted.highest_wave().is_some() {
            self.process.node.kill_workers();
        }
    }

    /// Returns the future of the exit status of a task with actors, which ends in an orderly way at SIGTERM.
    pub(crate) fn at_signal(self) -> io::Result<impl Future<Output = i32> + Send> {
        let mut terminate = signal(SignalKind::terminate())?;
        Ok(async move {
            terminate.recv().await;
            self.finish().await;
            // The scheduler would take the status 0 for the result of a batch task.
            api::jobs::exit_status::SIGNALED + SignalKind::terminate().as_raw_value()
        })
    }

    /// Requests an orderly end, and returns when the process can exit.
    pub(crate) async fn finish(self) {
        let process = &self.process;
        if !self.released.is_cancelled() {
            process.tell_owner(OwnerRequest {
                pool: process.pool,
                request: ActorRequest::Terminating(process.run),
            });
        }
        if self.released.run_until_cancelled(self.finish_without_owner()).await.is_none() {
            // The owner closes its connection when it has the last response.
            let closed = async {
                while process.node.silence_of(process.owner).is_some() {
                    sleep(ROUND_PAUSE).await;
                }
            };
            drop(timeout(HEARTBEAT_INTERVAL, closed).await);
        }
    }

    /// If the owner stays away, the actors use the time before their pause to empty their mailboxes and to run `stopped`.
    async fn finish_without_owner(&self) {
        let process = &self.process;
        let patience = (self.grace / 2).min(2 * LAST_OUTAGE);
        let mut contact = Instant::now();
        loop {
            sleep(RETRY_INTERVAL).await;
            if process.node.silence_of(process.owner).is_some_and(|silence| silence < 2 * HEARTBEAT_INTERVAL)
            {
                contact = Instant::now();
            }
            if contact.elapsed() < patience {
                continue;
            }
            process.node.relieve_callers(|_, _| Some(libactor::placement::CallRelief::BufferSends));
            let wave = self.awaited_wave();
            drop(timeout(HEARTBEAT_INTERVAL, process.node.flush_calls()).await);
            match wave.filter(|_| process.node.lease().is_valid()) {
                // The lease ends soon, so futures and children get little time.
                Some(wave) => process.finish_waves(wave, RunFate::Replaced, SILENCE / 3, &BTreeSet::new()),
                None => return note("the task ends without its owner, so messages may be lost"),
            }
        }
    }

    /// Returns the highest wave that still has actors. Those that hang do not count while lower waves are left.
    fn awaited_wave(&self) -> Option<StopWave> {
        let process = &self.process;
        let mut hanging = None;
        let mut working = None;
        for (id, actor) in process.hosted.after(None, usize::MAX) {
            // An actor that has stopped by itself stays in the table, because no owner confirms its end.
            let Some(activity) = process.node.activity(&id.name_in(process.run.number)) else { continue };
            // The actors pause after about this silence, however long the grace period is.
            let hangs = Urgency::Late.gives_up_on(&activity, self.grace.min(SILENCE));
            let highest = if hangs { &mut hanging } else { &mut working };
            *highest = Some(actor.wave).max(*highest);
        }
        working.or(hanging)
    }
}

impl RunningTask for RunTermination {
    fn node(&self) -> &Node {
        &self.process.node
    }

    fn runtime(&self) -> &Handle {
        &self.process.runtime
    }

    fn finish(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(Self::finish(Arc::unwrap_or_clone(self)))
    }

    fn kill(&self) {
        Self::kill(self);
    }
}

impl fmt::Debug for RunTermination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RunTermination({:?})", self.process.run)
    }
}
