//! The runbooks of the manual, as an operator would carry them out.

use std::path::PathBuf;

use anyhow::{Context, Result};
use api::jobs::AgentNotices;
use comparison::{HostNumber, RequestFailure};

use crate::cluster::{AGENTS, LONG_COMMAND, LabCluster, SHORT_COMMAND};
use crate::daemon::LabRole;
use crate::system::{self, eventually};

/// The name of the copy of each master's work directory.
const OLDER_COPY: &str = "older-copy";

impl LabCluster {
    /// Starts a new cluster, and waits for all its nodes.
    pub(crate) fn found(&mut self) -> Result<()> {
        self.start_masters_from(self.masters().start)?;
        eventually(|| Ok(self.find_leader()?))?;
        for agent in AGENTS {
            self.start(agent)?;
        }
        eventually(|| self.check_nodes())
    }

    /// Starts the master that has or creates the keys, and then the others with its token.
    fn start_masters_from(&mut self, first: usize) -> Result<()> {
        self.daemons[first].join_token = None;
        self.start(first)?;
        self.distribute_tokens(first)?;
        self.masters().try_for_each(|master| self.start(master))
    }

    fn distribute_tokens(&mut self, source: usize) -> Result<()> {
        for daemon in (0..self.daemons.len()).filter(|daemon| *daemon != source) {
            self.daemons[daemon].join_token =
                Some(self.daemons[source].token_for(self.daemons[daemon].kind)?);
        }
        Ok(())
    }

    fn kill_masters(&mut self) -> Result<()> {
        self.masters().try_for_each(|master| self.daemons[master].kill())
    }

    /// Returns the master with which a recovery begins.
    fn first_available_master(&self) -> Result<usize, RequestFailure> {
        self.masters().find(|master| self.host_of(*master).is_reachable()).ok_or(RequestFailure::Unavailable)
    }

    /// Destroys a master, and prepares its replacement. Returns another master.
    fn lose_master(&mut self, master: usize) -> Result<usize> {
        let other = self.masters().find(|other| *other != master).context("no other master exists")?;
        self.daemons[master].kill()?;
        self.daemons[master].erase_disk()?;
        self.daemons[master].join_token = Some(self.daemons[other].token_for(LabRole::Master)?);
        eventually(|| Ok(self.find_leader()?))?;
        Ok(other)
    }

    pub(crate) fn replace_master(&mut self, master: usize) -> Result<()> {
        let other = self.lose_master(master)?;
        let peer = format!("--from_peer={}", self.daemons[other].address);
        let id = format!("--id={}", self.id_of(master));
        // The host of the other master has the login, and sees all disks.
        let repair = ["cluster", "master", "repair", &self.daemons[master].work_dir_flag(), &id, &peer];
        self.run_beside(other, LONG_COMMAND, &repair)?;
        self.start(master)?;
        eventually(|| self.check_nodes())
    }

    pub(crate) fn remove_and_add_master(&mut self, master: usize) -> Result<()> {
        self.administer(LONG_COMMAND, &["cluster", "master", "rm", &self.id_of(master).to_string()])?;
        let other = self.lose_master(master)?;
        self.assign_new_id(master);
        self.daemons[master].flags =
            vec![format!("--id={}", self.id_of(master)), format!("--join={}", self.daemons[other].address)];
        self.start(master)?;
        self.configure();
        self.administer(LONG_COMMAND, &["cluster", "master", "add", &self.member(master)])?;
        eventually(|| self.check_nodes())
    }

    pub(crate) fn rotate_keys(&mut self) -> Result<()> {
        self.administer(LONG_COMMAND, &["cluster", "keys", "rotate"])?;
        eventually(|| self.check_nodes())
    }

    /// Erases the disk of an agent without power, which then joins as a new one.
    pub(crate) fn mark_gone(&mut self, agent: usize) -> Result<()> {
        self.distribute_tokens(self.find_leader()?)?;
        self.administer(SHORT_COMMAND, &["host", "gone", &self.hosts[agent].name])?;
        self.daemons[agent].erase_disk()
    }

    pub(crate) fn reactivate(&self, host: HostNumber) -> Result<()> {
        let agent = self.listed_agents()?.into_iter().find(|agent| agent.hostname == host.to_string());
        let agent = agent.ok_or(RequestFailure::Unavailable)?;
        let notices: AgentNotices = self.read(api::jobs::AGENTS)?;
        if agent.deactivated || notices.quarantines.iter().any(|one| one.agent_id.as_str() == agent.id) {
            self.administer(SHORT_COMMAND, &["host", "reactivate", &agent.id])?;
        }
        Ok(())
    }

    fn backup_directory(&self) -> PathBuf {
        self.root.join("backup")
    }

    pub(crate) fn back_up(&self) -> Result<()> {
        let draft = tempfile::tempdir_in(&self.root)?;
        let path = draft.path().display();
        self.administer(SHORT_COMMAND, &["cluster", "backup", &format!("--file={path}/state")])?;
        self.administer(SHORT_COMMAND, &["cluster", "backup", "key", &format!("{path}/key")])?;
        system::copy_directory(draft.path(), &self.backup_directory())
    }

    pub(crate) fn restore_backup(&mut self) -> Result<()> {
        self.kill_masters()?;
        let first = self.first_available_master()?;
        self.daemons[first].erase_disk()?;
        let path = self.backup_directory().display().to_string();
        let id = format!("--id={}", self.id_of(first));
        self.recover_from(first, &[&format!("--from={path}/state"), &format!("--key={path}/key"), &id])
    }

    /// Destroys all masters but one, and recovers the cluster on its host.
    pub(crate) fn recover_from(&mut self, first: usize, flags: &[&str]) -> Result<()> {
        self.kill_masters()?;
        for master in self.masters().filter(|master| *master != first) {
            self.daemons[master].erase_disk()?;
        }
        let recover = ["cluster", "master", "recover", &self.daemons[first].work_dir_flag()];
        self.run_beside(first, LONG_COMMAND, &[&recover, flags].concat())?;
        self.start_masters_from(first)
    }

    pub(crate) fn copy_masters(&mut self) -> Result<()> {
        self.kill_masters()?;
        self.masters().try_for_each(|master| self.daemons[master].save_disk(OLDER_COPY))?;
        self.masters().try_for_each(|master| self.start(master))
    }

    pub(crate) fn restore_copies(&mut self) -> Result<()> {
        self.kill_masters()?;
        self.masters().try_for_each(|master| self.daemons[master].restore_disk(OLDER_COPY))?;
        self.masters().try_for_each(|master| self.start(master))
    }

    pub(crate) fn erase_masters(&mut self) -> Result<()> {
        self.kill_masters()?;
        self.masters().try_for_each(|master| self.daemons[master].erase_disk())?;
        self.distrustful.extend(AGENTS);
        let first = self.masters().min_by_key(|master| self.id_of(*master));
        let first = first.filter(|master| self.host_of(*master).is_reachable());
        self.start_masters_from(first.ok_or(RequestFailure::Unavailable)?)
    }

    pub(crate) fn erase_keys(&mut self) -> Result<()> {
        self.kill_masters()?;
        let first = self.first_available_master()?;
        for master in self.masters() {
            system::remove_directory(&self.daemons[master].work_dir().join("security"))?;
        }
        self.distrustful.extend(AGENTS);
        self.daemons[first].flags.push("--new_authority".to_owned());
        let result = self.start_masters_from(first);
        self.configure();
        result
    }

    /// Runs `meseta cluster keys trust` on the hosts that need it, as far as they are available.
    pub(crate) fn spread_trust(&mut self) -> Result<()> {
        for agent in self.distrustful.clone() {
            let daemon = &self.daemons[agent];
            if let Some(token) = daemon.join_token.as_ref().filter(|_| self.is_reachable(agent)) {
                self.run_beside(
                    agent,
                    SHORT_COMMAND,
                    &["cluster", "keys", "trust", token, &daemon.work_dir_flag()],
                )?;
                self.distrustful.remove(&agent);
            }
        }
        Ok(())
    }
}
