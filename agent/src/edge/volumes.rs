//! Creates and erases the directories of persistent volumes, on other threads.

use std::path::PathBuf;
use std::sync::Arc;

use agent_base::host::{crash_points, volumes};
use protocol::Resources;

use super::view::Feeder;
use crate::core::Input;
use crate::core::checkpoint::{VolumeChange, VolumeChangeKind};

/// Changes volumes for the machine.
#[derive(Debug)]
pub(crate) struct Volumes {
    work_dir: PathBuf,
    feeder: Arc<Feeder>,
}

impl Volumes {
    /// Also deletes what a previous agent process has erased on the disks of these resources. Must be called on a tokio
    /// runtime.
    pub(crate) fn new(work_dir: PathBuf, feeder: Arc<Feeder>, total: &Resources) -> Self {
        let path = work_dir.clone();
        let total = total.clone();
        drop(tokio::task::spawn_blocking(move || volumes::delete_erased(&path, &total)));
        Self { work_dir, feeder }
    }

    /// Changes volumes, and reports the result to the machine.
    pub(crate) fn change(&self, change: VolumeChange) {
        let work_dir = self.work_dir.clone();
        let feeder = self.feeder.clone();
        libactor::task::spawn(async move {
            let VolumeChange { operation, kind, volumes, .. } = change;
            let path = work_dir.clone();
            let changed = volumes.clone();
            let work = tokio::task::spawn_blocking(move || {
                crash_points::reached("volume-changing");
                let outcome = match kind {
                    VolumeChangeKind::Create => volumes::create(&path, &changed),
                    VolumeChangeKind::Erase => volumes::erase(&path, &changed),
                };
                crash_points::reached("volume-changed");
                outcome.map_err(|error| error.to_string())
            });
            let outcome = work.await.unwrap_or_else(|error| Err(error.to_string()));
            // Fails only if the agent is terminating. The next process repeats the change.
            let _ = feeder.feed(Input::VolumesChanged { operation, outcome }).await;
            if kind == VolumeChangeKind::Erase {
                let _ =
                    tokio::task::spawn_blocking(move || volumes::delete_erased(&work_dir, &volumes)).await;
            }
        });
    }
}
