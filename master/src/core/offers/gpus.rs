//! Keeps the unused rests of shared GPUs from being offered or launched as whole ones. Not in Mesos.
//!
//! A task's resource `gpus` is its real fraction, so quotas, fair share and accounting need nothing special. But
//! three parts of 0.6 occupy three GPUs, and leave a remainder of 1.2 that no task can use as a device. The master
//! computes that remainder from the plans, and the allocator withholds it and offers only whole numbers. The master
//! also refuses a direct launch for which the agent has too few devices.

use protocol::gpus::{GpuStock, MAX_MODEL_BYTES, MAX_MODELS, SharedGpus};
use protocol::{AgentId, FrameworkId, Operation, Resources, Scalar};

use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::turn::Turn;

impl Agent {
    /// Returns the models of the agent's GPUs, as far as they are within the limits.
    pub(in crate::core) fn gpu_stocks(&self) -> Vec<GpuStock> {
        let stocks = self.version.gpus.iter().take(MAX_MODELS);
        stocks.filter(|stock| stock.model.name.len() <= MAX_MODEL_BYTES).cloned().collect()
    }
}

impl Master {
    fn shared_gpus(&self, agent: &Agent) -> SharedGpus {
        let mut shared = SharedGpus::default();
        for (framework_id, task_id) in &agent.tasks {
            let record = self.frameworks.get(framework_id).and_then(|framework| framework.tasks.get(task_id));
            if let Some(record) = record.filter(|record| record.uses_resources()) {
                shared.add(&record.task.resources, record.task.supervision.gpus.as_deref());
            }
        }
        for orphan in agent.orphans.values() {
            shared.add(&orphan.resources, None);
        }
        shared
    }

    /// Records the models that an agent has reported after its registration.
    pub(in crate::core) fn set_gpu_stocks(&mut self, id: &AgentId, stocks: Vec<GpuStock>) {
        if let Some(agent) = self.agents.get_mut(id).filter(|agent| agent.version.gpus != stocks) {
            agent.version.gpus = stocks;
            self.feed.note_agent(id);
        }
    }

    /// Notes that the shared GPUs of an agent must be counted before the next allocation.
    pub(in crate::core) fn review_gpus_on(&mut self, id: &AgentId) {
        if self.agents.get(id).is_some_and(|agent| agent.info.resources.gpus() > Scalar::ZERO) {
            self.offers.stale_gpus.insert(id.clone());
        }
    }

    /// Passes the changed rests of shared GPUs to the allocator.
    pub(super) fn update_gpu_rests(&mut self) {
        for id in std::mem::take(&mut self.offers.stale_gpus) {
            if let Some(agent) = self.agents.get(&id) {
                let rest = self.shared_gpus(agent).rest();
                self.allocator.withhold_gpus(&id, rest);
            }
        }
    }

    /// Reports whether an agent has enough devices for operations that need these resources.
    pub(super) fn has_gpu_devices(
        &self,
        agent: &Agent,
        operations: &[Operation],
        needed: &Resources,
    ) -> bool {
        if needed.gpus() == Scalar::ZERO {
            return true;
        }
        let mut shared = self.shared_gpus(agent);
        for task in operations.iter().flat_map(Operation::tasks) {
            shared.add(&task.resources, task.supervision.gpus.as_deref());
        }
        needed.gpus() + shared.rest() <= agent.unused().gpus()
    }

    /// Rescinds the offers of devices that a direct launch has taken, although the sum of the rests covered that launch.
    pub(super) fn rescind_taken_gpus(&mut self, turn: &mut Turn<'_>, id: &AgentId, launcher: &FrameworkId) {
        self.review_gpus_on(id);
        let Some(agent) = self.agents.get(id) else { return };
        let mut unused = agent.unused().gpus().saturating_sub(self.shared_gpus(agent).rest());
        for offer_id in self.offers_on(id, |offer| offer.framework_id != *launcher) {
            let offered = self.offers.get(&offer_id).map_or(Scalar::ZERO, |offer| offer.resources.gpus());
            if offered <= unused {
                unused = unused.saturating_sub(offered);
            } else {
                self.rescind(turn, &offer_id);
            }
        }
    }
}
