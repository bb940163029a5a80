//! Threads for the blocking work of actors, and for steps that wait for other programs.
//!
//! The number of these threads has no limit, so a plugin that hangs delays no other container, and a thread
//! that waits for an actor never takes the place of that actor's own work. The threads of the agent's runtime
//! are limited, and would delay its exit.

use std::io;
use std::sync::Mutex;
use std::sync::mpsc::{SendError, SyncSender, sync_channel};

use libactor::sync::lock;
use tokio::sync::oneshot;

use super::context::{During, StepError};

/// Maximum number of threads that wait for further work. Not in Mesos.
const MAX_IDLE_THREADS: usize = 4;

type PendingStep = Box<dyn FnOnce() + Send>;

/// The inboxes of the idle threads.
static IDLE: Mutex<Vec<SyncSender<PendingStep>>> = Mutex::new(Vec::new());

/// Runs work on an idle thread, or else on a new one.
///
/// # Errors
/// That of the work, or the reason why no thread can start.
pub async fn on_thread<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<StepError> + Send + 'static,
{
    let (sender, result) = oneshot::channel();
    start(Box::new(move || drop(sender.send(work())))).during("cannot start a thread")?;
    result.await.during("the thread has panicked")?
}

/// Starts work whose end nobody awaits.
pub fn start(step: PendingStep) -> io::Result<()> {
    let idle = lock(&IDLE).pop();
    let sent = match idle {
        Some(inbox) => inbox.send(step),
        None => Err(SendError(step)),
    };
    let Err(SendError(step)) = sent else { return Ok(()) };
    std::thread::Builder::new().name("containerizer".into()).spawn(move || serve(step)).map(drop)
}

/// Runs a step, and further ones until enough other threads are idle.
fn serve(first: PendingStep) {
    let (inbox, steps) = sync_channel(1);
    first();
    loop {
        let mut idle = lock(&IDLE);
        if idle.len() >= MAX_IDLE_THREADS {
            return;
        }
        idle.push(inbox.clone());
        drop(idle);
        let Ok(step) = steps.recv() else { return };
        step();
    }
}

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
            assert_eq!(
                results.into_iter().sum::<Result<usize, StepError>>().unwrap(),
                (1..STEPS).sum::<usize>() + 1
            );
            assert!(IDLE.lock().unwrap().len() <= MAX_IDLE_THREADS);
        }
    }
}
