//! `meseta masters repair`: replaces the damaged work directory of a master by an empty one, which the other masters fill.
//!
//! The old data is moved aside, never deleted. The cluster is asked first to replace the old disk by a new one of the same
//! master; otherwise it would reject the master with the new disk.

use std::path::Path;
use std::time::Duration;

use ::registry::MemberId;
use ::registry::disk;
use ::registry::replication::Identity;
use libactor::Clock;

use super::super::CommandError;
use super::super::master::registry::new_disk_id;
use super::arguments::Change;
use super::change::{Until, change};
use crate::flags::Flags;
use crate::master_client::{MasterClient, MasterStatus, MemberRole};
use crate::work_dir::WorkDir;

/// Repairs a work directory. Returns a message that says what to do next.
///
/// # Errors
/// The ID of the master is not known, a process uses the directory, or the other masters reject the replacement. The
/// directory is left unchanged then.
pub async fn repair(
    flags: &Flags,
    client: &mut MasterClient,
    timeout: Duration,
    report: fn(&str),
) -> Result<String, CommandError> {
    let path = Path::new(flags.required("work_dir")?);
    let work_dir = WorkDir::lock(path, "master")?;
    let directory = disk::directory(work_dir.path());
    let identity = disk::identity(&directory);
    let id = master_id(flags, identity.as_ref(), path)?;
    let status = client.status().await?;
    if let Some(reason) = status.leaderless_reason() {
        return Err(reason.into());
    }
    let leader = status.leader().ok_or("no master leads")?;
    let cluster = leader.cluster.ok_or("the cluster is not initialized yet; try again")?;
    if let Some(other) = identity.and_then(|identity| identity.cluster).filter(|other| *other != cluster) {
        let path = path.display();
        return Err(format!(
            "work directory {path} belongs to cluster {other}, but --from-peer to cluster {cluster}; name a master of the \
             same cluster"
        )
        .into());
    }
    let (address, replaced) = member(leader, id)?;
    if !replaced {
        report(&format!("asking the other masters to replace the disk of master {id}"));
        let replace = Change::Replace { old: id, new: id, address: address.clone() };
        change(client, &replace, timeout, Until::Started, report).await?;
    }
    let backup = disk::repair(&directory, id, new_disk_id()?, cluster, &timestamp(&Clock::real()))?;
    let backup = backup.map_or("there was no old data".to_owned(), |backup| {
        format!("the old data was moved to {}", backup.display())
    });
    Ok(format!(
        "master {id} has an empty registry in {}; {backup}\n\
         Start the master now. It copies the registry from the others and then votes again; 'meseta masters' shows the \
         progress. If it stays a learner, run 'meseta masters add {id}={address}'.\n",
        directory.display()
    ))
}

fn master_id(flags: &Flags, identity: Option<&Identity>, work_dir: &Path) -> Result<MemberId, CommandError> {
    let given = flags.text("id").map(str::parse::<MemberId>).transpose();
    let given = given.map_err(|_| flags.invalid("id", "expected a whole number above zero"))?;
    let work_dir = work_dir.display();
    match (identity.map(|identity| identity.id), given) {
        (Some(recorded), Some(given)) if recorded != given => {
            Err(flags.invalid("id", format!("work directory {work_dir} belongs to master {recorded}")).into())
        }
        (Some(id), _) | (None, Some(id)) => Ok(id),
        (None, None) => {
            Err(format!("work directory {work_dir} does not record the ID of its master; give it with --id")
                .into())
        }
    }
}

/// Returns the registered address of a master, and whether the cluster has removed its old disk already.
fn member(leader: &MasterStatus, id: MemberId) -> Result<(String, bool), CommandError> {
    match leader.masters.iter().find(|member| member.id == id) {
        Some(member) => Ok((member.address.clone(), member.role == MemberRole::Learner)),
        None => {
            let members: Vec<_> = leader.masters.iter().map(|member| member.id.to_string()).collect();
            Err(format!(
                "master {id} is no longer a member of the cluster (members: {}); start a master with an empty --work_dir, a \
                 new --id and --join, and add it with 'meseta masters add'",
                members.join(", ")
            )
            .into())
        }
    }
}

/// Returns the current time for the name of the backup: `2026-11-21T10-00-00`, in UTC.
fn timestamp(clock: &Clock) -> String {
    format_timestamp(clock.now().as_nanos() / 1_000_000_000)
}

/// Source: Howard Hinnant, `civil_from_days`.
fn format_timestamp(unix_seconds: u64) -> String {
    let (days, seconds) = (unix_seconds / 86_400 + 719_468, unix_seconds % 86_400);
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}-{minute:02}-{second:02}")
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
            assert_eq!(format_timestamp(seconds), expected);
        }
    }
}
