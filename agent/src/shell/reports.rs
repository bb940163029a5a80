//! Turns changes of the checkpoint, of the leading master, of the blocked ports and of the policy into inputs.

use std::collections::BTreeSet;

use libactor::detect::Leader;
use libactor::shell::ShellHandle;
use tokio::sync::watch;

use super::AgentExit;
use crate::checkpoint::StoreStatus;
use crate::core::Input;
use crate::edge::policy::AgentPolicy;

/// Reports durable batches to the machine. If the store fails, terminates the agent at once, so that it does not report
/// anything that is not recorded.
pub(super) async fn report_checkpoints(
    mut checkpoint: watch::Receiver<StoreStatus>,
    shell: ShellHandle<Input>,
    exit: watch::Sender<Option<AgentExit>>,
) {
    while checkpoint.changed().await.is_ok() {
        let StoreStatus { number, failure } = checkpoint.borrow_and_update().clone();
        if let Some(failure) = failure {
            let message =
                format!("{failure}; fix the cause and start the agent again: its executors wait for it");
            exit.send_replace(Some(AgentExit { message, failed: true }));
            return shell.me().stop();
        }
        if shell.feed(Input::Checkpointed { number }).await.is_err() {
            return;
        }
    }
}

/// Reports the detected master, and every change of it, to the machine.
pub(super) async fn report_masters(mut master: watch::Receiver<Option<Leader>>, shell: ShellHandle<Input>) {
    loop {
        let known = master.borrow_and_update().clone();
        if shell.feed(Input::MasterDetected { master: known }).await.is_err() {
            return;
        }
        if master.changed().await.is_err() {
            return;
        }
    }
}

/// Reports whether the masters are known to have no leader, and every change of that, to the machine.
pub(super) async fn report_leaderless(mut changes: watch::Receiver<bool>, shell: ShellHandle<Input>) {
    loop {
        let is_leaderless = *changes.borrow_and_update();
        if shell.feed(Input::Leaderless { is_leaderless }).await.is_err() || changes.changed().await.is_err()
        {
            return;
        }
    }
}

/// Reports whether the cluster separates teams, and every change of its policy, to the machine.
pub(super) async fn report_policy(policy: AgentPolicy, shell: ShellHandle<Input>) {
    let mut changes = policy.changes();
    loop {
        let input = Input::PolicyChanged { separates_teams: policy.latest().separates_teams() };
        if shell.feed(input).await.is_err() || changes.changed().await.is_err() {
            return;
        }
    }
}

/// Reports the service ports that this host cannot serve, and every change of them, to the machine.
pub(super) async fn report_blocked_ports(
    mut changes: watch::Receiver<BTreeSet<u16>>,
    shell: ShellHandle<Input>,
) {
    loop {
        let ports = changes.borrow_and_update().clone();
        if shell.feed(Input::PortsBlocked { ports }).await.is_err() || changes.changed().await.is_err() {
            return;
        }
    }
}
