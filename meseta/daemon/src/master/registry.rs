//! Opens the registry of a master, or creates it: in the work directory, or in memory.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;

use protocol::Uuid;
use registry::DiskId;
use registry::disk::{self, DiskError, DiskEvent, Memory, Sled, Storage};
use registry::replication::{Identity, Recovered};
use tokio::sync::mpsc;

use super::super::{CommandError, daemon, inspect_journal};
use super::membership::{Bootstrap, Membership};
use crate::flags::{FlagError, Flags};

/// Maximum number of disk events that the replica has not handled yet. Each turn of the replica causes one or two. Not in
/// Mesos.
const MAX_EVENTS: usize = 1024;

pub struct OpenedRegistry {
    /// State with which the replica starts.
    pub recovered: Recovered,
    pub storage: Box<dyn Storage>,
    pub events: mpsc::Receiver<DiskEvent>,
    /// Whether the registry did not exist before.
    pub created: bool,
    /// Directory of the registry, or `memory`, for the log.
    pub location: String,
}

/// Opens the registry in a work directory. If there is none, creates it as `membership` says. `own_address` is the
/// `host:port` of this master.
///
/// # Errors
/// The registry can't be opened, is damaged, or belongs to another master than `--id` names.
pub fn open(
    flags: &Flags,
    membership: &Membership,
    work_dir: &Path,
    own_address: &str,
) -> Result<OpenedRegistry, CommandError> {
    if flags.text("registry") == Some("in_memory") {
        return create_in_memory(membership, own_address);
    }
    let directory = disk::directory(work_dir);
    if let Some(identity) = disk::identity(&directory) {
        check_id(flags, membership, &identity, work_dir)?;
    }
    let (sender, events) = mpsc::channel(MAX_EVENTS);
    let created = Cell::new(false);
    let create = |disk| {
        created.set(true);
        membership.initial_state(disk, own_address)
    };
    inspect_journal::inspect("master", &directory, false).map_err(DiskError::from)?;
    let (sled, recovered) = Sled::open(&directory, create, new_disk_id()?, sender)?;
    check_id(flags, membership, &recovered.identity, work_dir)?;
    let (storage, location) = (Box::new(sled), directory.display().to_string());
    Ok(OpenedRegistry { recovered, storage, events, created: created.get(), location })
}

/// Creates a registry that is lost when the process ends.
///
/// # Errors
/// The system has no source of randomness.
pub fn create_in_memory(membership: &Membership, own_address: &str) -> Result<OpenedRegistry, CommandError> {
    let (sender, events) = mpsc::channel(MAX_EVENTS);
    let recovered = membership.initial_state(new_disk_id()?, own_address);
    let storage = Box::new(Memory::new(sender).holding(recovered.snapshot.clone()));
    Ok(OpenedRegistry { recovered, storage, events, created: true, location: "memory".to_owned() })
}

impl Membership {
    fn initial_state(&self, disk: DiskId, own_address: &str) -> Recovered {
        let id = self.initial_id();
        match &self.bootstrap {
            Bootstrap::SingleMaster => {
                Recovered::founders(id, disk, &BTreeMap::from([(id, own_address.to_owned())]))
            }
            Bootstrap::NewCluster(peers) => Recovered::founders(id, disk, peers),
            Bootstrap::Join(_) => Recovered::newcomer(id, disk, None),
        }
    }
}

/// Rejects a work directory that belongs to another master than `--id` names.
fn check_id(
    flags: &Flags,
    membership: &Membership,
    identity: &Identity,
    work_dir: &Path,
) -> Result<(), FlagError> {
    match membership.id {
        Some(id) if id != identity.id => {
            let (owner, work_dir) = (identity.id, work_dir.display());
            let problem = format!(
                "work directory {work_dir} belongs to master {owner}; use --id={owner} or another --work_dir"
            );
            Err(flags.invalid("id", problem))
        }
        _ => Ok(()),
    }
}

/// Returns a random ID for the disk of a master.
///
/// # Errors
/// The system has no source of randomness.
pub fn new_disk_id() -> Result<DiskId, CommandError> {
    let (high, low) = (u128::from(daemon::random_seed()?), u128::from(daemon::random_seed()?));
    Ok(DiskId(Uuid::from_random(high << 64 | low)))
}
