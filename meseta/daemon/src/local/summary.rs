//! The description of a running local cluster, for people and for programs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use cli::output::print;
use client::contexts::Contexts;
use protocol::notation::counted;
use serde::{Deserialize, Serialize};

use super::flags::LocalFlags;

/// A running local cluster. This is also the output of `--json`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LocalSummary {
    /// The value of `--master` for this cluster.
    pub(super) address: SocketAddr,
    /// Address of the web interface.
    url: String,
    /// ID of the process that contains the master and the agents.
    pub(super) pid: u32,
    /// Number of agents at the start.
    agents: u64,
    work_dir: String,
    /// Whether the work directory is removed at the end.
    temporary: bool,
    /// A sentence about the features that need root. Absent for root.
    limits: Option<String>,
}

impl LocalSummary {
    /// Describes the cluster in this process.
    pub(super) fn new(
        mut address: SocketAddr,
        flags: &LocalFlags,
        work_dir: &Path,
        limits: Option<String>,
    ) -> Self {
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Self {
            address,
            url: format!("http://{address}/"),
            pid: std::process::id(),
            agents: flags.agents,
            work_dir: work_dir.display().to_string(),
            temporary: flags.work_dir.is_none(),
            limits,
        }
    }

    /// Returns one line of JSON.
    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("texts and numbers must be serializable") + "\n"
    }

    /// Prints the summary as JSON, or as a text with a sentence on how to stop the cluster.
    pub(super) fn print(&self, as_json: bool, how_to_stop: &str) {
        if as_json {
            return print(&self.to_json());
        }
        let agents = counted(self.agents as usize, "agent");
        let state = if self.temporary { "temporary ('meseta local start' keeps it)" } else { &self.work_dir };
        let mut lines = vec![
            format!("A local cluster with {agents} is running. {how_to_stop}"),
            format!("Web interface: {}", self.url),
            format!("State:         {state}"),
        ];
        lines.extend(self.limits.clone());
        // Otherwise the next experiment would run on a real cluster. Commands report a damaged file themselves.
        let context = Contexts::load().ok().and_then(|contexts| contexts.selected());
        let selected = client::contexts::masters_in_environment().or(context);
        if let Some(other) = selected.filter(|selected| *selected != self.address.to_string()) {
            lines.push(format!(
                "Your commands go to '{other}'. To use this cluster: export MESETA_MASTER={}",
                self.address
            ));
        }
        print(&(lines.join("\n") + "\n"));
    }
}
