//! Requests to a container from outside the one task that supervises it.

use std::sync::Mutex;

use libactor::sync::lock;
use protocol::Resources;
use tokio::sync::Notify;

use crate::plan::Limitation;

/// Pending requests to one container.
#[derive(Clone, Debug, Default)]
pub(super) struct Requests {
    pub(super) kill: bool,
    /// Whether the executor is to get SIGTERM.
    pub(super) terminate: bool,
    /// The first limit that the container has exceeded; it is killed for this reason.
    pub(super) limitation: Option<Limitation>,
    /// New resources of the container, if they have changed.
    pub(super) update: Option<Resources>,
}

impl Requests {
    /// Whether the container must be killed, for any reason.
    pub(super) fn must_kill(&self) -> bool {
        self.kill || self.limitation.is_some()
    }
}

/// Passes requests to the task that supervises a container. Only that task may wait on it.
#[derive(Debug, Default)]
pub(super) struct Control {
    requests: Mutex<Requests>,
    changed: Notify,
}

impl Control {
    fn change(&self, change: impl FnOnce(&mut Requests)) {
        change(&mut lock(&self.requests));
        self.changed.notify_one();
    }

    /// Requests that the container be killed.
    pub(super) fn kill(&self) {
        self.change(|requests| requests.kill = true);
    }

    /// Requests that the executor get SIGTERM.
    pub(super) fn terminate(&self) {
        self.change(|requests| requests.terminate = true);
    }

    /// Requests that the container be killed because it has exceeded a limit.
    pub(super) fn kill_for(&self, limitation: Limitation) {
        self.change(|requests| requests.limitation = requests.limitation.take().or(Some(limitation)));
    }

    /// Requests that the resources of the container be changed.
    pub(super) fn update(&self, resources: Resources) {
        self.change(|requests| requests.update = Some(resources));
    }

    /// Returns the pending requests and clears them. Only a request to kill remains pending.
    pub(super) fn take(&self) -> Requests {
        let mut requests = lock(&self.requests);
        let taken = requests.clone();
        requests.update = None;
        requests.terminate = false;
        taken
    }

    /// Waits until there may be new requests since the last [`take`](Self::take). Cancel safe.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits until the container must be killed. Cancel safe.
    pub(super) async fn must_kill(&self) {
        while !lock(&self.requests).must_kill() {
            self.changed.notified().await;
        }
    }
}
