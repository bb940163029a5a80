//! Keeps a master from founding a cluster by accident. A master whose work directory is lost looks like a new one, and
//! would lead a second, empty cluster at the address of the real one.
//!
//! Only a master that names no other masters founds a cluster alone. With `--peers`, it needs a majority that accepts its
//! authority.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use linux::if_present;
use registry::disk;

use super::membership::Membership;

/// The file in a work directory that permits one founding. It is lost together with the directory.
const PERMIT: &str = "create_cluster";

/// The file with the records of a registry, below its directory.
const RECORDS: &str = "journal/db";

/// The evidence that a master without a registry is not meant to be the first one of a new cluster.
#[derive(Clone, Copy, Debug)]
pub struct FoundingDoubts {
    /// Whether the master has `--require_init`.
    pub requires_init: bool,
    pub has_join_token: bool,
}

/// Lets the next start of the master in a work directory found a cluster.
///
/// # Errors
/// The directory cannot be written.
pub fn permit(work_dir: &Path) -> io::Result<()> {
    crate::process::work_dir::create_public(work_dir)?;
    fs::write(work_dir.join(PERMIT), "")
}

/// Removes the permit, after the registry has been created or the attempt has failed.
///
/// # Errors
/// The directory cannot be written.
pub fn revoke(work_dir: &Path) -> Result<()> {
    let path = work_dir.join(PERMIT);
    if_present(fs::remove_file(&path)).map(drop).with_context(|| format!("cannot remove {}", path.display()))
}

/// Returns whether a work directory has a registry, which may be damaged.
pub fn has_registry(work_dir: &Path) -> bool {
    let directory = disk::directory(work_dir);
    // Opening the registry reports an error of the file system, and an identity whose records are missing.
    disk::identity(&directory).is_some() || directory.join(RECORDS).try_exists().unwrap_or(true)
}

/// Checks that the start of a master founds no cluster, or one that the operator wants.
///
/// # Errors
/// The master must not start.
pub fn check(work_dir: &Path, membership: &Membership, doubts: FoundingDoubts) -> Result<()> {
    let founds_alone = membership.other_masters().is_empty() && !has_registry(work_dir);
    if !founds_alone || work_dir.join(PERMIT).exists() {
        return Ok(());
    }
    let directory = work_dir.display();
    if doubts.has_join_token {
        bail!(
            "{directory} has no registry, and this master has a --join_token but no other masters to join. To return \
             to its cluster, see 'Replace a failed disk' in 'meseta help operations/masters'. To found a new one, remove the token"
        );
    }
    if doubts.requires_init {
        bail!(
            "{directory} has no registry, and this master founds no cluster by itself. If the host has belonged to a \
             cluster, mount its disk, or see 'Replace a failed disk' in 'meseta help operations/masters'. To found a new cluster, run \
             'meseta cluster init', or create the file {directory}/{PERMIT}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::membership::Bootstrap;
    use super::*;

    #[test]
    fn master_that_has_lost_its_registry_founds_a_cluster_only_once_and_on_request() {
        let directory = tempfile::tempdir().unwrap();
        let work_dir = directory.path();
        let alone = Membership { id: None, bootstrap: Bootstrap::SingleMaster };
        let joining = Membership { id: None, bootstrap: Bootstrap::Join(vec!["other:5050".to_owned()]) };
        check(work_dir, &alone, FoundingDoubts { requires_init: false, has_join_token: false }).unwrap();
        fs::create_dir_all(disk::directory(work_dir).join("journal")).unwrap();
        for requires_init in [true, false] {
            let doubts = FoundingDoubts { requires_init, has_join_token: !requires_init };
            check(work_dir, &joining, doubts).unwrap();
            permit(work_dir).unwrap();
            check(work_dir, &alone, doubts).unwrap();
            revoke(work_dir).unwrap();
            let error = check(work_dir, &alone, doubts).unwrap_err().to_string();
            assert!(error.contains("Replace a failed disk"), "{error}");
        }
    }
}
