//! `meseta cluster master repair`: replaces the damaged work directory of a master by an empty one, which the other
//! masters fill.
//!
//! The old data is moved aside, never deleted. The cluster is asked first to replace the old disk by a new
//! one of the same master; otherwise it would reject the master with the new disk.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::masters::{MasterStatus, Member, MemberRole};
use clap::Args;
use cli::connection::{ConnectionArgs, MasterList};
use cli::exit::invalid_flag;
use cli::output::{print, print_progress};
use client::membership::{Change, Until};
use jiff::Timestamp;
use libactor::Clock;
use registry::replication::Identity;
use registry::{MemberId, disk};

use super::membership::member_id;
use super::storage::new_disk_id;
use crate::flags::parsers::positive_duration;
use crate::migrations::StateKind;
use crate::process::work_dir::WorkDir;

/// Time for which the repair waits for a leader.
const ELECTION_PATIENCE: Duration = Duration::from_secs(10);

/// Replace the damaged or outdated work directory of a stopped master on this host.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Repair")]
#[command(override_usage = "meseta cluster master repair --work_dir=DIR --from_peer=HOST:PORT [flags]")]
pub struct RepairFlags {
    /// Another master of the same cluster.
    #[arg(long, value_name = "HOST:PORT")]
    from_peer: MasterList,
    /// Work directory of the stopped master.
    #[arg(long, value_name = "DIR")]
    work_dir: PathBuf,
    /// ID of the master, if its work directory no longer records it.
    #[arg(long, value_name = "N", value_parser = member_id)]
    id: Option<MemberId>,
    /// Time to wait for a change to complete.
    #[arg(long, value_name = "DURATION", default_value = "5mins", value_parser = positive_duration)]
    timeout: Duration,
    /// Context to log in with (default: MESETA_TOKEN, or your automatic login on this host).
    #[arg(long, value_name = "CONTEXT")]
    context: Option<String>,
}

impl RepairFlags {
    /// Repairs the work directory, and prints what to do next.
    ///
    /// # Errors
    /// The ID of the master is not known, a process uses the directory, or the other masters reject the
    /// replacement. The directory is left unchanged then.
    pub fn run(self) -> Result<ExitCode> {
        let peer = ConnectionArgs {
            master: Some(self.from_peer.clone()),
            context: self.context.clone(),
            master_timeout: Some(self.timeout.into()),
        };
        let client = peer.connect()?;
        let work_dir = WorkDir::lock(&self.work_dir, StateKind::Master)?;
        let directory = disk::directory(work_dir.path());
        let identity = disk::identity(&directory);
        let id = self.master_id(identity.as_ref())?;
        // If the damaged master was the leader, the others may still be electing its successor.
        let status = client.status_after_election(self.timeout.min(ELECTION_PATIENCE))?;
        if let Some(reason) = status.leaderless_reason() {
            bail!(reason);
        }
        let leader = status.leader().context("no master leads")?;
        let cluster = leader.cluster.context("the cluster is not initialized yet; try again")?;
        let cluster = registry::ClusterId(cluster);
        if let Some(other) = identity
            .and_then(|identity| identity.cluster)
            .filter(|other| *other != cluster && !cluster.supersedes(*other))
        {
            bail!(
                "work directory {} belongs to cluster {other}, but --from-peer to cluster {cluster}; name a master \
                 of the same cluster",
                self.work_dir.display()
            );
        }
        let member = member(leader, id)?;
        let address = &member.address;
        // A master is a learner if an earlier attempt has already removed its old disk from the cluster.
        if member.role != MemberRole::Learner {
            report(&format!("asking the other masters to replace the disk of master {id}"));
            let replace = Change::Replace { old: member.id, new: member.id, address: address.clone() };
            client.change_members(&replace, self.timeout, Until::Started, report)?;
        }
        let now = Timestamp::from_nanosecond(Clock::real().now().as_nanos().into())?;
        let backup = match disk::repair(&directory, id, new_disk_id()?, cluster, &backup_suffix(now))? {
            Some(backup) => format!("the old data was moved to {}", backup.display()),
            None => "there was no old data".to_owned(),
        };
        print(&format!(
            "master {id} has an empty registry in {}; {backup}\n\
             Start the master now. It copies the registry from the others and then votes again; 'meseta cluster master list' \
             shows the progress. If it stays a learner, run 'meseta cluster master add {id}={address}'.\n",
            directory.display()
        ));
        Ok(ExitCode::SUCCESS)
    }

    /// Returns the ID that the work directory records, or the one in `--id`.
    fn master_id(&self, identity: Option<&Identity>) -> Result<MemberId> {
        let work_dir = self.work_dir.display();
        let Some(recorded) = identity.map(|identity| identity.id) else {
            return self.id.with_context(|| {
                format!("work directory {work_dir} does not record the ID of its master; give it with --id")
            });
        };
        if let Some(given) = self.id.filter(|given| *given != recorded) {
            return Err(invalid_flag(
                "id",
                given,
                format!("work directory {work_dir} belongs to master {recorded}"),
            ));
        }
        Ok(recorded)
    }
}

fn report(progress: &str) {
    print_progress("cluster master", progress);
}

/// Returns the entry of a master in the leader's list of members.
fn member(leader: &MasterStatus, id: MemberId) -> Result<&Member> {
    leader.masters.iter().find(|member| member.id.0 == id.0).with_context(|| {
        let members: Vec<_> = leader.masters.iter().map(|member| member.id.to_string()).collect();
        format!(
            "master {id} is no longer a member of the cluster (members: {}); start a master with an empty \
             --work_dir, a new --id and --join, and add it with 'meseta cluster master add'",
            members.join(", ")
        )
    })
}

/// Returns the time in the name of the backup: `2026-11-21T10-00-00`, in UTC.
pub fn backup_suffix(time: Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H-%M-%S").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_utc_dates() {
        for (seconds, expected) in [
            (0, "1970-01-01T00-00-00"),
            (951_782_399, "2000-02-28T23-59-59"),
            (951_782_400, "2000-02-29T00-00-00"),
            (1_795_255_445, "2026-11-21T10-04-05"),
            (4_107_542_400, "2100-03-01T00-00-00"),
        ] {
            assert_eq!(backup_suffix(Timestamp::from_second(seconds).unwrap()), expected);
        }
    }
}
