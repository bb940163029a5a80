//! Shows the agents that an attached reader still exists.
//!
//! An attached task waits only for a reader that keeps making requests. The copier makes none while it is
//! blocked in a write, as it is in `meseta run ... | less`, so this thread makes empty ones.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Client, SandboxClient, TaskSandbox};
use libactor::sync::lock;
use protocol::output::{Cursor, OutputRequest, Stream};

/// Interval between the requests for each task. Agents wait two minutes for the next one.
const INTERVAL: Duration = Duration::from_secs(20);

/// The thread, which ends when this is dropped.
pub(super) struct Presence {
    sandboxes: Arc<Mutex<Vec<TaskSandbox>>>,
    _running: SyncSender<()>,
}

impl Presence {
    pub(super) fn start(client: Client) -> io::Result<Self> {
        let sandboxes = Arc::new(Mutex::new(Vec::<TaskSandbox>::new()));
        let (running, stopped) = sync_channel(0);
        let followed = sandboxes.clone();
        let request = OutputRequest {
            cursor: Cursor::start_of(&Stream::ALL),
            length: Some(0),
            attached: true,
            ..OutputRequest::default()
        };
        std::thread::Builder::new().name("presence".into()).spawn(move || {
            let mut client = SandboxClient::new(client);
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let current = lock(&followed).clone();
                for sandbox in current {
                    // The copier reports the errors of its own requests.
                    if let Err(error) = client.read_output(&sandbox, &request) {
                        tracing::debug!(task_id = %sandbox.task_id, %error, "cannot reach the agent of a task");
                    }
                }
            }
        })?;
        Ok(Self { sandboxes, _running: running })
    }

    pub(super) fn add(&self, sandbox: &TaskSandbox) {
        lock(&self.sandboxes).push(sandbox.clone());
    }

    pub(super) fn remove(&self, sandbox: &TaskSandbox) {
        lock(&self.sandboxes).retain(|other| !other.is_same(sandbox));
    }
}
