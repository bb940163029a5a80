//! Opens the registry of a master, or creates it: in the work directory, or in memory.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use protocol::Uuid;
use registry::DiskId;
use registry::disk::{self, DiskError, DiskEvent, Memory, Sled, Storage};
use registry::replication::{Identity, Recovered};
use tokio::sync::mpsc;

use super::membership::{Bootstrap, Membership};
use crate::flags::{InvalidFlag, invalid};
use crate::process::{journal, random_seed};

/// Maximum number of disk events that the replica has not handled yet. Each turn of the replica causes one or
/// two. Not in Mesos.
const MAX_EVENTS: usize = 1024;

/// The storage of a replica, with the state that it has recovered.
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

/// Opens the registry in a work directory. If there is none, creates it as `membership` says. `own_address`
/// is the
/// `host:port` of this master.
///
/// # Errors
/// The registry can't be opened, is damaged, or belongs to another master than `--id` names.
pub fn open(membership: &Membership, work_dir: &Path, own_address: &str) -> Result<OpenedRegistry> {
    let directory = disk::directory(work_dir);
    if let Some(identity) = disk::identity(&directory) {
        check_id(membership, &identity, work_dir)?;
    }
    let (sender, events) = mpsc::channel(MAX_EVENTS);
    let created = Cell::new(false);
    let create = |disk| {
        created.set(true);
        membership.initial_state(disk, own_address)
    };
    journal::inspect("master", &directory, false).map_err(DiskError::from)?;
    let (sled, recovered) = Sled::open(&directory, create, new_disk_id()?, sender)?;
    check_id(membership, &recovered.identity, work_dir)?;
    let storage = Box::new(sled);
    let location = directory.display().to_string();
    Ok(OpenedRegistry { recovered, storage, events, created: created.get(), location })
}

/// Creates a registry that is lost when the process ends.
///
/// # Errors
/// The system has no source of randomness.
pub fn create_in_memory(membership: &Membership, own_address: &str) -> Result<OpenedRegistry> {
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
fn check_id(membership: &Membership, identity: &Identity, work_dir: &Path) -> Result<(), InvalidFlag> {
    match membership.id {
        Some(id) if id != identity.id => {
            let owner = identity.id;
            let work_dir = work_dir.display();
            let problem = format!(
                "work directory {work_dir} belongs to master {owner}; use --id={owner} or another --work_dir"
            );
            Err(invalid("id", problem))
        }
        _ => Ok(()),
    }
}

/// Returns a random ID for the disk of a master.
///
/// # Errors
/// The system has no source of randomness.
pub fn new_disk_id() -> Result<DiskId> {
    let high = u128::from(random_seed()?);
    let low = u128::from(random_seed()?);
    Ok(DiskId(Uuid::from_random(high << 64 | low)))
}
