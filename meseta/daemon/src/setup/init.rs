//! `meseta cluster init`: starts a new cluster on this server.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::settings::{self, ApplySettings, ClusterSettings, SettingChanges};
use clap::Args;
use cli::output::print;

use super::service::HostService;
use super::{HostFlags, addresses_of_masters, create_agent_token, systemd};
use crate::config::DaemonKind;
use crate::master::founding;
use crate::program::Program;

/// Lifetime of the printed token, in hours. Terminals and logs of provisioning tools keep a token for much longer.
const TOKEN_HOURS: u64 = 24;
/// An address that only the default route leads to. Nothing is sent there. Source: RFC 5737.
const DISTANT_ADDRESS: &str = "203.0.113.1:9";
const WORKPLACE: &str = "workplace";

/// Set up this server as the first host of a new cluster.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct InitFlags {
    /// Found a new cluster although this host has belonged to one, because all its masters and backups are lost.
    #[arg(long)]
    new_cluster: bool,
    #[command(flatten)]
    host: HostFlags,
}

impl InitFlags {
    /// Configures and starts a master and an agent, and prints how other hosts join.
    ///
    /// # Errors
    /// The user is not root, the host has no systemd or belongs to another cluster, or a daemon does not become ready.
    pub fn run(self, program: &Program) -> Result<ExitCode> {
        systemd::prepare()?;
        let mut master = HostService::load(DaemonKind::Master, program)?;
        let mut agent = HostService::load(DaemonKind::Agent, program)?;
        let founds = !founding::has_registry(master.work_dir());
        if founds {
            self.check_founding(&master, &agent)?;
        }
        self.host.set_master_address(&mut master, DISTANT_ADDRESS)?;
        // `meseta host join` or an operator may have written this flag, which must not contradict the setting.
        if master.has_flag(WORKPLACE) {
            self.host.set_workplace(&mut master)?;
        }
        if founds {
            founding::permit(master.work_dir()).context("cannot prepare the work directory of the master")?;
        }
        if let Err(error) = master.start(None, self.host.timeout) {
            founding::revoke(master.work_dir())?;
            return Err(error);
        }
        master.await_ready(self.host.timeout)?;
        let client = self.host.connect(vec![master.local_address().to_string()]);
        self.host.start_agent_beside_master(&mut agent, &client)?;
        let ClusterSettings { mut values, .. } =
            client::if_served(client.get(settings::SHOW))?.unwrap_or_default();
        if let Some(place) = &self.host.workplace {
            values.insert(WORKPLACE.to_owned(), place.clone());
            client.post::<SettingChanges>(
                settings::APPLY,
                &ApplySettings { values: values.clone(), dry_run: false },
            )?;
        }

        print("\nThe cluster is running.\n\n");
        if master.public_address().ip().is_loopback() {
            print("Other hosts cannot join, because the master listens only on a loopback address.\n\n");
        } else {
            let token = create_agent_token(&client, Duration::from_secs(TOKEN_HOURS * 3600), None)?;
            let masters = addresses_of_masters(&client)?.join(",");
            print(&format!("To add a host, install Meseta on it and run this within {TOKEN_HOURS} hours:\n"));
            print(&format!("  sudo meseta host join {token}@{masters}\n\n"));
        }
        if self.host.agent {
            print("To run a first task:        sudo meseta run echo hello\n");
        }
        if !values.contains_key(WORKPLACE) {
            print("To run jobs in your files:  sudo meseta cluster init --workplace=shared (or upload)\n");
        }
        print("To open the web interface:  sudo meseta ui\n");
        print("To save the key of backups: sudo meseta cluster backup key FILE\n");
        Ok(ExitCode::SUCCESS)
    }

    /// Checks that the operator means to found a cluster, and does not repeat the command on a host that has lost its disk.
    fn check_founding(&self, master: &HostService<'_>, agent: &HostService<'_>) -> Result<()> {
        ensure!(
            !master.has_flag("join"),
            "the master of this host has joined a cluster; to return to it, see 'Replace a failed disk' in \
             'meseta help operations/masters'. To found a new one here, first remove 'join' from /etc/meseta/master.toml"
        );
        if self.new_cluster {
            ensure!(
                !self.host.agent || agent.authority()?.is_none(),
                "the agent of this host trusts the lost cluster; add --no-agent, and see 'meseta help operations/recovery'"
            );
            return Ok(());
        }
        ensure!(
            !master.was_set_up,
            "the master of this host has belonged to a cluster, but {} has no registry. If other masters are left, see \
             'Replace a failed disk' in 'meseta help operations/masters', and otherwise 'meseta help operations/recovery'. Only --new_cluster founds another",
            master.work_dir().display()
        );
        if agent.authority()?.is_some() {
            return Err(agent.in_another_cluster());
        }
        Ok(())
    }
}
