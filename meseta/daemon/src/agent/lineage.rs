//! Stores the newest recovery of the cluster, so that a restarted agent still ignores the masters from before it.

use std::io;
use std::path::{Path, PathBuf};

use libactor::detect::Lineage;
use tokio::sync::watch;

/// Returns a channel with the stored lineage, and stores each of its changes. A disk that fails does not stop the
/// agent, which learns the lineage again from the masters.
pub fn retain(work_dir: &Path) -> watch::Sender<Option<Lineage>> {
    let path = work_dir.join("lineage.json");
    let stored = read(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the generation of the cluster");
        None
    });
    let (sender, mut changes) = watch::channel(stored);
    libactor::task::spawn_local(async move {
        while changes.changed().await.is_ok() {
            let lineage = *changes.borrow_and_update();
            if let Err(error) = write(path.clone(), lineage).await {
                tracing::warn!(path = %path.display(), %error, "cannot store the generation of the cluster");
            }
        }
    });
    sender
}

fn read(path: &Path) -> io::Result<Option<Lineage>> {
    if !path.try_exists()? {
        return Ok(None);
    }
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

async fn write(path: PathBuf, lineage: Option<Lineage>) -> io::Result<()> {
    let json = serde_json::to_vec(&lineage)?;
    tokio::task::spawn_blocking(move || linux::durable::replace(&path, &json)).await?
}
