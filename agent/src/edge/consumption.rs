//! Adds the consumption of a container to the terminal updates of its tasks.

use std::sync::Arc;
use std::time::Duration;

use agent_base::interface::Meter;
use protocol::messages::{ExecutorCall, ExecutorCallKind};
use protocol::task::TaskUsage;
use protocol::{ContainerId, TaskStatus};

/// Time that an update waits for a measurement. An executor waits at least one second for the acknowledgement.
const FINAL_MEASUREMENT_TIMEOUT: Duration = Duration::from_millis(300);

/// The source of [`TaskStatus::usage`]. Without a meter, it adds none.
#[derive(Clone, Default)]
pub(crate) struct UsageSource(pub(crate) Option<Arc<dyn Meter>>);

impl std::fmt::Debug for UsageSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UsageSource").finish_non_exhaustive()
    }
}

fn terminal_updates(call: &mut ExecutorCallKind) -> Vec<&mut TaskStatus> {
    let mut statuses = match call {
        ExecutorCallKind::Update(status) => vec![status],
        ExecutorCallKind::Subscribe { updates, .. } => {
            updates.iter_mut().map(|update| &mut update.status).collect()
        }
        ExecutorCallKind::Message(_) | ExecutorCallKind::Heartbeat => Vec::new(),
    };
    statuses.retain(|status| status.state.is_terminal());
    statuses
}

impl UsageSource {
    /// Returns the last measurement of a container.
    pub(crate) fn latest(&self, container_id: &ContainerId) -> Option<TaskUsage> {
        let meter = self.0.as_ref()?;
        let total = meter.consumption(container_id)?;
        Some(TaskUsage {
            cpu_ms: total.cpu_time.and_then(|time| time.as_millis().try_into().ok()),
            peak_mem_bytes: total.peak_mem_bytes,
            gpu_percent: total.gpu_percent(),
            peak_gpu_mem_bytes: total.peak_gpu_mem_bytes,
            steps: meter.step_history(container_id),
            is_silent: false,
        })
    }

    /// Uses the meter on another thread. Returns `None` if that takes too long.
    async fn in_time<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Meter) -> T + Send + 'static,
    ) -> Option<T> {
        let meter = self.0.clone()?;
        let thread = tokio::task::spawn_blocking(move || work(&*meter));
        let Ok(Ok(result)) = tokio::time::timeout(FINAL_MEASUREMENT_TIMEOUT, thread).await else {
            tracing::debug!("measurement of containers is late; using their last samples");
            return None;
        };
        Some(result)
    }

    /// Measures containers now. If that takes too long, their last samples count.
    pub(crate) async fn measure(&self, containers: Vec<ContainerId>) {
        self.in_time(move |meter| containers.iter().for_each(|id| meter.measure_consumption(id))).await;
    }

    /// Adds the last measurement to the terminal updates in a call, in place of any claim of the executor.
    pub(crate) fn add_to(&self, call: &mut ExecutorCall) {
        for status in terminal_updates(&mut call.call) {
            status.usage = self.latest(&call.container_id).map(Box::new);
        }
    }

    /// Adds a new measurement to the terminal updates in a call.
    pub(crate) async fn measure_for(&self, call: &mut ExecutorCall) {
        if terminal_updates(&mut call.call).is_empty() {
            return;
        }
        let id = call.container_id.clone();
        let measure = move |meter: &dyn Meter| {
            meter.measure_consumption(&id);
            meter.is_silent(&id)
        };
        // No earlier sample can show that a task has left no output.
        let is_silent = self.in_time(measure).await.unwrap_or(false);
        self.add_to(call);
        for status in terminal_updates(&mut call.call) {
            if let Some(usage) = &mut status.usage {
                usage.is_silent = is_silent;
            }
        }
    }
}
