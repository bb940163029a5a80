//! Assigns devices to containers exclusively. Plain data, without a clock or files.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ContainerId;

use super::device::{Device, Devices};
use super::selection::select;

/// Reason why a container does not get its devices.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PoolError {
    /// The master's accounting is out of date, for example because a device became unhealthy.
    #[error("not enough GPUs: {requested} more requested, {free} free and healthy")]
    NotEnough {
        /// Number of devices in addition to those that the container owns.
        requested: usize,
        free: usize,
    },
    /// A previous agent process has assigned a device that no longer exists.
    #[error("{uuid} no longer exists, or is not in --nvidia_gpu_devices")]
    Missing { uuid: String },
    /// Two containers claim the same device.
    #[error("{uuid} belongs to container {owner}")]
    Owned { uuid: String, owner: ContainerId },
}

/// All devices, with their owners and problems.
#[derive(Clone, Debug, Default)]
pub(super) struct Pool {
    devices: Devices,
    /// Owners by the UUID of their devices.
    owners: BTreeMap<String, ContainerId>,
    /// Problems of the unhealthy devices, by UUID.
    problems: BTreeMap<String, String>,
}

impl Pool {
    pub(super) fn new(devices: Devices) -> Self {
        Self { devices, ..Self::default() }
    }

    /// Returns all devices, including unhealthy ones.
    pub(super) fn all(&self) -> &[Device] {
        &self.devices.all
    }

    /// Returns the devices of a container, in the order of the driver.
    pub(super) fn owned_by(&self, container_id: &ContainerId) -> Vec<Device> {
        let own = |device: &&Device| self.owners.get(&device.uuid) == Some(container_id);
        self.devices.all.iter().filter(own).cloned().collect()
    }

    /// Returns the number of healthy devices.
    pub(super) fn healthy(&self) -> usize {
        self.devices.all.iter().filter(|device| !self.problems.contains_key(&device.uuid)).count()
    }

    /// Returns the number of devices that have an owner.
    #[cfg(test)]
    pub(super) fn owned(&self) -> usize {
        self.owners.len()
    }

    /// Returns the problem of a device, if it is unhealthy.
    pub(super) fn problem(&self, uuid: &str) -> Option<&str> {
        self.problems.get(uuid).map(String::as_str)
    }

    /// Changes the number of devices that a container owns. It gets additional ones that are close to its
    /// own, or returns those that are farthest from the others.
    ///
    /// # Errors
    /// Too few devices are free; nothing has changed.
    pub(super) fn assign(
        &mut self,
        container_id: &ContainerId,
        count: usize,
    ) -> Result<Vec<Device>, PoolError> {
        let positions = |pool: &Self, matches: &dyn Fn(&Device) -> bool| -> Vec<usize> {
            let all = pool.devices.all.iter().enumerate();
            all.filter(|(_, device)| matches(device)).map(|(position, _)| position).collect()
        };
        let owned = positions(self, &|device| self.owners.get(&device.uuid) == Some(container_id));
        let selected = if count < owned.len() {
            select(&self.devices.scores, &[], &owned, count).unwrap_or_default()
        } else {
            let free = positions(self, &|device| {
                !self.owners.contains_key(&device.uuid) && !self.problems.contains_key(&device.uuid)
            });
            let requested = count - owned.len();
            let additional = select(&self.devices.scores, &owned, &free, requested)
                .ok_or(PoolError::NotEnough { requested, free: free.len() })?;
            owned.into_iter().chain(additional).collect()
        };
        self.release(container_id);
        for position in selected {
            self.owners.insert(self.devices.all[position].uuid.clone(), container_id.clone());
        }
        Ok(self.owned_by(container_id))
    }

    /// Restores the devices that a previous agent process assigned to a container.
    ///
    /// # Errors
    /// A device does not exist or has another owner. The container owns the others until it is released.
    pub(super) fn claim(&mut self, container_id: &ContainerId, uuids: &[String]) -> Result<(), PoolError> {
        self.release(container_id);
        let mut first = Ok(());
        for uuid in uuids {
            let error = if !self.devices.all.iter().any(|device| device.uuid == *uuid) {
                PoolError::Missing { uuid: uuid.clone() }
            } else if let Some(owner) = self.owners.get(uuid).filter(|owner| *owner != container_id) {
                PoolError::Owned { uuid: uuid.clone(), owner: owner.clone() }
            } else {
                self.owners.insert(uuid.clone(), container_id.clone());
                continue;
            };
            first = first.and(Err(error));
        }
        first
    }

    /// Releases all devices of a container.
    pub(super) fn release(&mut self, container_id: &ContainerId) {
        self.owners.retain(|_, owner| owner != container_id);
    }

    /// Marks a device as unhealthy. Returns its owner, or `None` if it has none, is unknown, or was unhealthy
    /// already.
    pub(super) fn mark_unhealthy(&mut self, uuid: &str, problem: &str) -> Option<ContainerId> {
        if self.problems.contains_key(uuid) || !self.devices.all.iter().any(|device| device.uuid == uuid) {
            return None;
        }
        self.problems.insert(uuid.to_owned(), problem.to_owned());
        self.owners.get(uuid).cloned()
    }

    /// Marks a device as healthy. Returns whether it was unhealthy.
    pub(super) fn mark_healthy(&mut self, uuid: &str) -> bool {
        self.problems.remove(uuid).is_some()
    }

    /// Replaces the list of devices. Returns the removed ones with their owners, who lose them. Unhealthy
    /// devices stay while their GPU does not respond and is therefore missing in the new list.
    pub(super) fn replace(&mut self, mut devices: Devices) -> Vec<(Device, Option<ContainerId>)> {
        let unhealthy = self.devices.all.iter().filter(|device| self.problems.contains_key(&device.uuid));
        let unresponsive =
            unhealthy.filter(|device| !devices.all.iter().any(|other| other.gpu_uuid() == device.gpu_uuid()));
        unresponsive.cloned().collect::<Vec<_>>().into_iter().for_each(|device| devices.add(device));
        let existing: BTreeSet<&str> = devices.all.iter().map(|device| device.uuid.as_str()).collect();
        let removed = self.devices.all.iter().filter(|device| !existing.contains(device.uuid.as_str()));
        let removed: Vec<_> =
            removed.map(|device| (device.clone(), self.owners.get(&device.uuid).cloned())).collect();
        self.owners.retain(|uuid, _| existing.contains(uuid.as_str()));
        self.problems.retain(|uuid, _| existing.contains(uuid.as_str()));
        self.devices = devices;
        removed
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Creates devices of which each two neighbors are close to each other.
    fn devices(count: usize) -> Devices {
        let device = |index: usize| Device { uuid: format!("GPU-{index}"), ..Device::default() };
        let score = |a: usize, b: usize| if a / 2 == b / 2 { 250 } else { 10 };
        Devices {
            all: (0..count).map(device).collect(),
            scores: (0..count).map(|a| (0..count).map(|b| score(a, b)).collect()).collect(),
        }
    }

    fn uuids(devices: &[Device]) -> Vec<&str> {
        devices.iter().map(|device| device.uuid.as_str()).collect()
    }

    #[test]
    fn container_keeps_close_devices_when_its_number_changes() {
        let mut pool = Pool::new(devices(4));
        let [a, b] = ["a", "b"].map(ContainerId::from);
        assert_eq!(uuids(&pool.assign(&a, 1).unwrap()), ["GPU-0"]);
        assert_eq!(uuids(&pool.assign(&b, 1).unwrap()), ["GPU-1"]);
        assert_eq!(uuids(&pool.assign(&a, 3).unwrap()), ["GPU-0", "GPU-2", "GPU-3"]);
        assert_eq!(pool.assign(&b, 2), Err(PoolError::NotEnough { requested: 1, free: 0 }));
        assert_eq!(uuids(&pool.owned_by(&b)), ["GPU-1"], "unchanged after the error");
        assert_eq!(uuids(&pool.assign(&a, 2).unwrap()), ["GPU-2", "GPU-3"], "returns the distant one");
        pool.release(&a);
        assert_eq!((pool.owned(), pool.healthy()), (1, 4));
    }

    #[test]
    fn claimed_devices_must_exist_and_be_free() {
        let mut pool = Pool::new(devices(2));
        let [a, b] = ["a", "b"].map(ContainerId::from);
        let [zero, one, two] = ["GPU-0", "GPU-1", "GPU-2"].map(str::to_owned);
        assert_eq!(pool.claim(&a, &[zero.clone(), one.clone()]), Ok(()));
        assert_eq!(
            pool.claim(&b, std::slice::from_ref(&one)),
            Err(PoolError::Owned { uuid: one, owner: a.clone() })
        );
        assert_eq!(pool.claim(&a, &[two.clone(), zero]), Err(PoolError::Missing { uuid: two }));
        assert_eq!(uuids(&pool.owned_by(&a)), ["GPU-0"], "owned until the container has terminated");
    }

    #[test]
    fn unhealthy_devices_are_not_assigned() {
        let mut pool = Pool::new(devices(2));
        let a = ContainerId::from("a");
        pool.assign(&a, 1).unwrap();
        assert_eq!(pool.mark_unhealthy("GPU-0", "hot"), Some(a.clone()));
        assert_eq!(pool.mark_unhealthy("GPU-0", "hotter"), None, "already unhealthy");
        assert_eq!(pool.mark_unhealthy("GPU-1", "cold"), None);
        assert_eq!((pool.healthy(), pool.problem("GPU-0")), (0, Some("hot")));
        pool.release(&a);
        assert_eq!(pool.assign(&a, 1), Err(PoolError::NotEnough { requested: 1, free: 0 }));
        assert!(pool.mark_healthy("GPU-1"));
        assert_eq!(uuids(&pool.assign(&a, 1).unwrap()), ["GPU-1"]);
    }

    #[test]
    fn removed_devices_are_returned_with_their_owners() {
        let mut pool = Pool::new(devices(3));
        let a = ContainerId::from("a");
        pool.assign(&a, 3).unwrap();
        let removed = pool.replace(devices(1));
        assert_eq!(
            removed.iter().map(|(device, owner)| (device.uuid.as_str(), owner.as_ref())).collect::<Vec<_>>(),
            [("GPU-1", Some(&a)), ("GPU-2", Some(&a))]
        );
        assert_eq!((pool.owned(), pool.all().len()), (1, 1));
        assert_eq!(pool.replace(devices(3)), []);
        assert_eq!(pool.healthy(), 3);
    }

    proptest! {
        /// After any sequence of operations each container owns as many devices as it was assigned, and no
        /// device has two owners.
        #[test]
        fn devices_are_exclusive(steps in prop::collection::vec((0..6u8, 0..6usize, 0..5usize), 1..60)) {
            let mut pool = Pool::new(devices(6));
            let mut assigned: BTreeMap<ContainerId, usize> = BTreeMap::new();
            for (operation, index, count) in steps {
                let container = ContainerId::from(format!("c{index}"));
                let uuid = format!("GPU-{index}");
                match operation {
                    0..=2 => if pool.assign(&container, count).is_ok() {
                        assigned.insert(container, count);
                    },
                    3 => {
                        pool.release(&container);
                        assigned.remove(&container);
                    }
                    4 => drop(pool.mark_unhealthy(&uuid, "unhealthy")),
                    _ => _ = pool.mark_healthy(&uuid),
                }
                let mut seen = BTreeSet::new();
                for (container, count) in &assigned {
                    let own = pool.owned_by(container);
                    prop_assert_eq!(own.len(), *count);
                    prop_assert!(own.iter().all(|device| seen.insert(device.uuid.clone())), "two owners");
                }
                prop_assert_eq!(seen.len(), pool.owned());
            }
        }
    }
}
