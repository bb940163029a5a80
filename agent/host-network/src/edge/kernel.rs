//! Brings the kernel to the newest view.

use std::path::Path;
use std::sync::{Arc, Mutex};

use containerizer::host::StepError;
use containerizer::network::cluster::{ClusterKernel, NetworkConflict};
use libactor::shell::ShellHandle;
use libactor::sync::lock;
use tokio::sync::watch;
use tokio::time::sleep;

use super::peers::feed;
use crate::control::{HostSettings, NumberedOutcome, OrderOutcome};
use crate::core::{HostRules, Input, NetworkView};
use crate::limits::REPAIR_INTERVAL;

/// The only writer of the network's devices, routes and rules. All methods block.
pub(super) struct KernelWriter {
    /// Absent after the removal, which a late change must not undo.
    kernel: Option<ClusterKernel>,
    private_key: [u8; 32],
    rules: HostRules,
    logged_conflicts: Vec<NetworkConflict>,
}

impl KernelWriter {
    pub(super) fn new(folder: &Path, private_key: [u8; 32], settings: &HostSettings) -> Self {
        Self {
            kernel: Some(ClusterKernel::new(folder, settings.hub.clone())),
            private_key,
            rules: HostRules {
                mtu: settings.mtu,
                allows_vxlan: settings.allows_vxlan,
                published_on: settings.published_on,
            },
            logged_conflicts: Vec::new(),
        }
    }

    fn apply(&mut self, view: &NetworkView) -> OrderOutcome {
        let Some(kernel) = &mut self.kernel else { return OrderOutcome::default() };
        let Some(desired) = view.desired_state(self.private_key, self.rules) else {
            return OrderOutcome::failed(&"the agent needs an IPv4 address; start it with --ip");
        };
        let conflicts = match kernel.apply(&desired) {
            Ok(conflicts) => conflicts,
            Err(error) => return OrderOutcome::failed(&error),
        };
        for conflict in conflicts.iter().filter(|conflict| !self.logged_conflicts.contains(conflict)) {
            tracing::warn!("{conflict}");
        }
        let blocked_ports = conflicts.iter().filter_map(NetworkConflict::blocked_port).collect();
        self.logged_conflicts = conflicts;
        OrderOutcome { problem: None, blocked_ports }
    }

    pub(super) fn remove(&mut self) -> Result<(), StepError> {
        self.kernel.take().map_or(Ok(()), |mut kernel| kernel.remove())
    }
}

/// Applies each settled view, and repeats that to repair the changes of other programs.
pub(super) async fn follow(
    writer: Arc<Mutex<KernelWriter>>,
    mut views: watch::Receiver<Arc<NetworkView>>,
    shell: ShellHandle<Input>,
    applied: watch::Sender<NumberedOutcome>,
) {
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(serial) = view.serial {
            let revision = view.revision;
            let writer = writer.clone();
            let change = tokio::task::spawn_blocking(move || lock(&writer).apply(&view));
            let outcome = change.await.unwrap_or_else(|error| OrderOutcome::failed(&error));
            if let Some(problem) = outcome.problem.as_ref().filter(|_| applied.borrow().outcome != outcome) {
                tracing::error!(%problem, "cannot change the network of the host; retrying");
            }
            let has_succeeded = outcome.problem.is_none();
            applied.send_replace(NumberedOutcome { serial, outcome });
            if has_succeeded {
                feed(&shell, Input::Applied { revision }).await;
            }
        }
        tokio::select! {
            Ok(()) = views.changed() => {}
            () = sleep(REPAIR_INTERVAL) => {}
        }
    }
}
