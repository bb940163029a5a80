//! `meseta cluster master log`: prints the replicated log of a stopped master, in place of `mesos-log read`.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;
use cli::output::{print, printable};
use registry::replication::{Entry, EntryKind};
use registry::{AccessChange, Operation, codec, disk};

use crate::migrations::StateKind;

/// Print the entries of the replicated log of a stopped master on this host.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Entries")]
pub struct LogEntriesFlags {
    /// Work directory of the stopped master.
    #[arg(long, value_name = "DIR")]
    work_dir: PathBuf,
    /// First entry to print (default: the first one after the snapshot).
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Last entry to print (default: the end of the log).
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
}

impl LogEntriesFlags {
    /// Prints one line for each operation.
    ///
    /// # Errors
    /// The directory has no log, is in use, or is damaged.
    pub fn run(self) -> Result<ExitCode> {
        StateKind::Master.check(&self.work_dir)?;
        let replica = disk::read(&disk::directory(&self.work_dir))?
            .with_context(|| format!("{} is not the work directory of a master", self.work_dir.display()))?;
        print(&format!(
            "The snapshot ends at entry {}. Entries up to {} are known to be committed.\nINDEX     TERM  OPERATION\n",
            replica.snapshot.position.index, replica.hard_state.commit
        ));
        let range = self.from.unwrap_or(0)..=self.to.unwrap_or(u64::MAX);
        for entry in replica.entries.iter().filter(|entry| range.contains(&entry.index)) {
            for line in describe_entry(entry).with_context(|| format!("cannot read entry {}", entry.index))? {
                print(&format!("{:<9} {:<5} {}\n", entry.index, entry.term, printable(&line)));
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn describe_entry(entry: &Entry) -> Result<Vec<String>> {
    let (bytes, without_operations) = match entry.kind {
        EntryKind::Normal => (&entry.data, "none"),
        EntryKind::Change | EntryKind::ChangeV2 => (&entry.context, "change the voters"),
    };
    let operations = if bytes.is_empty() { Vec::new() } else { codec::decode_operations(bytes)? };
    if operations.is_empty() {
        return Ok(vec![without_operations.to_owned()]);
    }
    Ok(operations.iter().map(describe).collect())
}

/// Names an operation and its subject. Values are left out, because they include secrets.
fn describe(operation: &Operation) -> String {
    match operation {
        Operation::AdmitAgent { agent, .. } => {
            format!("admit agent {} on {}", list(&agent.id), agent.hostname)
        }
        Operation::UpdateAgent { agent, .. } => format!("update agent {}", list(&agent.id)),
        Operation::MarkAgentReachable { agent, .. } => format!("mark agent {} reachable", list(&agent.id)),
        Operation::MarkAgentUnreachable { agent_id, .. } => format!("mark agent {agent_id} unreachable"),
        Operation::MarkAgentGone { agent_id, .. } => format!("mark agent {agent_id} gone"),
        Operation::MarkAgentDrained { agent_id } => format!("mark agent {agent_id} drained"),
        Operation::RemoveAgent { agent_id } => format!("remove agent {agent_id}"),
        Operation::DeactivateAgent { agent_id } => format!("deactivate agent {agent_id}"),
        Operation::ReactivateAgent { agent_id } => format!("reactivate agent {agent_id}"),
        Operation::DrainAgent { agent_id, .. } => format!("drain agent {agent_id}"),
        Operation::Prune { unreachable, gone } => {
            format!("prune agents {}", list(unreachable.iter().chain(gone)))
        }
        Operation::SubscribeFramework { framework, .. } => {
            format!("subscribe framework {} ({})", list(&framework.id), framework.name)
        }
        Operation::DisconnectFramework { framework_id, .. } => format!("disconnect framework {framework_id}"),
        Operation::RemoveFramework { framework_id, .. } => format!("remove framework {framework_id}"),
        Operation::UpdateWeights { weights } => format!("update the weight of {}", list(weights.keys())),
        Operation::UpdateQuotas { quotas } => format!("update the quota of {}", list(quotas.keys())),
        Operation::UpdateSchedule { windows } => format!("schedule {} maintenance windows", windows.len()),
        Operation::StartMaintenance { machines } => format!("start maintenance of {} hosts", machines.len()),
        Operation::StopMaintenance { machines } => format!("stop maintenance of {} hosts", machines.len()),
        Operation::FoundCluster { cluster } => format!("create cluster {cluster}"),
        Operation::StartTerm { leader, .. } => {
            format!("start the term of master {} ({})", leader.id, leader.pid)
        }
        Operation::AddMaster { id, address } => format!("add master {id} at {address}"),
        Operation::RemoveMaster { id } => format!("remove master {id}"),
        Operation::ReplaceMaster { old, new, .. } => format!("replace master {old} with {new}"),
        Operation::IdentifyMaster { id, .. } => format!("record the disk of master {id}"),
        Operation::ChangeAccess(change) => describe_access(change),
        Operation::ResealStore(reseal) => {
            format!("seal keys {}", list(reseal.entries.iter().map(|entry| &entry.key)))
        }
        Operation::WriteStore(write) => {
            format!("write keys {}", list(write.transaction.writes.iter().map(|(key, _)| key)))
        }
    }
}

fn describe_access(change: &AccessChange) -> String {
    match change {
        AccessChange::CreateToken { id, .. } => format!("create token {id}"),
        AccessChange::RevokeToken { id } => format!("revoke token {id}"),
        AccessChange::UseToken { id, .. } => format!("record the use of token {id}"),
        AccessChange::RevokeNode { name, .. } => format!("revoke node {name}"),
        AccessChange::RotateJoinTokens => "rotate the join tokens".to_owned(),
        AccessChange::SetSecret { name, .. } => format!("set secret {name}"),
        AccessChange::RemoveSecret { name } => format!("remove secret {name}"),
        AccessChange::Hosts(_) => "change the hosts of agents".to_owned(),
        AccessChange::Policy(_) => "change teams, users or access rules".to_owned(),
        AccessChange::Keys(_) => "change the keys of the cluster".to_owned(),
    }
}

fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
