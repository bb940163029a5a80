//! The parts of clusters that run in the process of a benchmark.

pub(crate) mod agents;

use libactor::{Me, Node, Pid};
use protocol::messages::{Call, SchedulerCall};
use protocol::{FrameworkId, FrameworkInfo};

/// Starts a single master, and waits until it leads.
pub(crate) async fn start_master(node: &Node) -> anyhow::Result<Pid> {
    let start = master::Start::alone(node, master::core::MasterConfig::default(), 1);
    let master = master::start(node, start)?;
    master.leads().await;
    Ok(master.pid())
}

/// The connection of a simulated scheduler to its master.
pub(crate) struct SchedulerLink {
    me: Me,
    master: Pid,
    framework_id: Option<FrameworkId>,
}

impl SchedulerLink {
    pub(crate) fn new(me: Me, master: Pid) -> Self {
        Self { me, master, framework_id: None }
    }

    pub(crate) fn subscribe(&self) {
        self.call(Call::Subscribe {
            framework: FrameworkInfo::new("bench"),
            suppressed_roles: Default::default(),
            offer_constraints: Default::default(),
        });
    }

    pub(crate) fn subscribed(&mut self, framework_id: FrameworkId) {
        self.framework_id = Some(framework_id);
    }

    pub(crate) fn call(&self, call: Call) {
        let call = SchedulerCall { framework_id: self.framework_id.clone(), call };
        if let Err(error) = self.me.tell(&self.master, call) {
            tracing::error!(%error, "the master's mailbox is too small for this benchmark");
        }
    }
}
