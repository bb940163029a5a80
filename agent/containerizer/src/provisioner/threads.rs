//! Threads for steps that wait for other programs. Their number has no limit, so a plugin that hangs delays no other container.
//! The threads of the agent's runtime are limited, and would delay its exit.

use std::io;
use std::sync::mpsc::{SendError, SyncSender, sync_channel};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::host::context::{During, StepError};

/// Maximum number of threads that wait for further work. Not in Mesos.
const MAX_IDLE_THREADS: usize = 4;

type PendingStep = Box<dyn FnOnce() + Send>;

/// The inboxes of the idle threads.
static IDLE: Mutex<Vec<SyncSender<PendingStep>>> = Mutex::new(Vec::new());

/// Runs work on an idle thread, or else on a new one.
///
/// # Errors
/// That of the work, or the reason why no thread can start.
pub(super) async fn on_thread<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<StepError> + Send + 'static,
{
    let (sender, result) = oneshot::channel();
    start(Box::new(move || drop(sender.send(work())))).during("cannot start a thread")?;
    result.await.during("the thread has panicked")?
}

fn start(step: PendingStep) -> io::Result<()> {
    let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let sent = match idle {
        Some(inbox) => inbox.send(step),
        None => Err(SendError(step)),
    };
    let Err(SendError(step)) = sent else { return Ok(()) };
    std::thread::Builder::new().name("provisioner".into()).spawn(move || serve(step)).map(drop)
}

/// Runs a step, and further ones until enough other threads are idle.
fn serve(first: PendingStep) {
    let (inbox, steps) = sync_channel(1);
    let next = || {
        let mut idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner);
        (idle.len() < MAX_IDLE_THREADS).then(|| idle.push(inbox.clone()))?;
        drop(idle);
        steps.recv().ok()
    };
    std::iter::once(first).chain(std::iter::from_fn(next)).for_each(|step| step());
}

/// Pause after a failed release. Doubled each time. Not in Mesos.
pub(super) const FIRST_RETRY: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn waiting_steps_delay_no_others() {
        const STEPS: usize = 4 * MAX_IDLE_THREADS;
        for _ in 0..3 {
            let all_have_started = Arc::new(Barrier::new(STEPS));
            let step = |number| {
                let barrier = all_have_started.clone();
                on_thread(move || Ok(usize::from(barrier.wait().is_leader()) + number))
            };
            let results = JoinSet::from_iter((0..STEPS).map(step)).join_all().await;
            assert_eq!(results.into_iter().sum::<Result<usize, _>>(), Ok((1..STEPS).sum::<usize>() + 1));
            assert!(IDLE.lock().unwrap().len() <= MAX_IDLE_THREADS);
        }
    }
}
