//! Stores the masters that an agent has learned of, so that it finds the leader after a restart although the configured
//! ones are down. Also stores the newest recovery of the cluster, so that it still ignores the masters from before that.
//!
//! A disk that fails does not stop the agent, which learns both again from the masters.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use libactor::detect::{Address, GroupMemory};
use linux::if_present;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The file with the [`StoredMasters`]. The commands of all users of the host read it.
const MASTERS_FILE: &str = "masters.json";

/// The content of [`MASTERS_FILE`].
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StoredMasters {
    /// The value of `--master`. An agent with another value may belong to another cluster, and ignores `members`.
    configured: Vec<String>,
    members: Vec<String>,
}

/// Returns the stored knowledge, and stores each of its changes. In an open cluster any client can announce members, so
/// those are only stored if the cluster `is_protected`.
pub fn retain(work_dir: &Path, configured: &[Address], is_protected: bool) -> GroupMemory {
    let path = work_dir.join("lineage.json");
    let lineage = watch::Sender::new(read(&path));
    store_changes(path, &lineage, |lineage| *lineage);
    if !is_protected {
        return GroupMemory { lineage, ..GroupMemory::default() };
    }

    let members = watch::Sender::new(remembered(work_dir, configured));
    let configured: Vec<String> = configured.iter().map(ToString::to_string).collect();
    let path = work_dir.join(MASTERS_FILE);
    store_changes(path, &members, move |members| StoredMasters {
        configured: configured.clone(),
        members: members.iter().map(ToString::to_string).collect(),
    });
    GroupMemory { lineage, members, ..GroupMemory::default() }
}

/// Returns the members that an agent with these configured masters has stored.
fn remembered(work_dir: &Path, configured: &[Address]) -> BTreeSet<Address> {
    let stored: StoredMasters = read(&work_dir.join(MASTERS_FILE));
    if !configured.iter().map(ToString::to_string).eq(stored.configured) {
        return BTreeSet::new();
    }
    stored.members.iter().filter_map(|member| member.parse().ok()).collect()
}

/// Returns the configured masters, followed by the other members that the agent has stored.
pub fn with_remembered(work_dir: &Path, mut configured: Vec<Address>) -> Vec<Address> {
    for member in remembered(work_dir, &configured) {
        if !configured.contains(&member) {
            configured.push(member);
        }
    }
    configured
}

fn read<T: DeserializeOwned + Default>(path: &Path) -> T {
    let stored = std::fs::read(path).and_then(|json| Ok(serde_json::from_slice(&json)?));
    let present = if_present(stored).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the record of the masters");
        None
    });
    present.unwrap_or_default()
}

fn store_changes<T: 'static, R: Serialize + 'static>(
    path: PathBuf,
    value: &watch::Sender<T>,
    to_record: impl Fn(&T) -> R + 'static,
) {
    let mut changes = value.subscribe();
    libactor::task::spawn_local(async move {
        while changes.changed().await.is_ok() {
            let record = to_record(&changes.borrow_and_update());
            if let Err(error) = write(path.clone(), record).await {
                tracing::warn!(path = %path.display(), %error, "cannot store the record of the masters");
            }
        }
    });
}

async fn write(path: PathBuf, record: impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(&record)?;
    let store = move || {
        linux::durable::replace(&path, &json)?;
        std::fs::set_permissions(&path, Permissions::from_mode(0o644))
    };
    tokio::task::spawn_blocking(store).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn members_return_only_in_a_protected_cluster_with_the_same_flag() {
        let test = async {
            let directory = tempfile::tempdir().unwrap();
            let start = |flag, is_protected| {
                retain(directory.path(), &Address::list(flag).unwrap(), is_protected).members
            };
            let all = BTreeSet::from_iter(Address::list("10.0.0.1:5050,10.0.0.2:5050").unwrap());
            let first = start("10.0.0.1:5050", true);
            first.send_replace(all.clone());
            while !directory.path().join(MASTERS_FILE).exists() {
                tokio::task::yield_now().await;
            }
            assert_eq!(*start("10.0.0.1:5050", true).borrow(), all);
            assert!(start("10.0.0.1:5050", false).borrow().is_empty());
            assert!(start("10.0.0.9:5050", true).borrow().is_empty());
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }
}
