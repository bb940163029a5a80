//! The layer above the image of every container. It has the mount points, and copies of the host's files for name resolution.
//!
//! It hides links that an image has at these paths. Layers must not change while they are mounted, so new files of the host
//! give a new layer. The store removes the old one when no container uses it.
//!
//! One layer for each version of these files costs less than three bind mounts for each container.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use libactor::sync::lock;

use super::digest::Digest;
use super::store::catalog::{ImageLease, StoredImage};
use super::store::directory::TOP_LAYER_PREFIX;
use super::store::handle::ImageStore;
use crate::host::context::During;
use crate::host::files;
use crate::plan::layout::NAME_FILES;

const DIRECTORIES: [&str; 7] = ["proc", "sys", "dev", "mnt", "mnt/mesos", "mnt/mesos/sandbox", "etc"];

/// Inode, size and time of the last change of a file. Absent if the file is missing, or is no regular file.
type FileVersion = Option<(u64, u64, i64, i64)>;

/// The inputs of a layer.
#[derive(PartialEq, Eq)]
struct LayerInputs {
    first_id: u32,
    versions: [FileVersion; NAME_FILES.len()],
}

/// Creates the layers, and protects the newest from garbage collection.
pub(crate) struct TopLayers {
    /// The host's `/etc`.
    source: PathBuf,
    newest: Mutex<Option<(LayerInputs, ImageLease)>>,
}

impl TopLayers {
    pub(crate) fn new(source: impl Into<PathBuf>) -> Self {
        Self { source: source.into(), newest: Mutex::default() }
    }

    /// Returns the current layer as an image of its own. Its user 0 has the ID `first_id` on the host. May block.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(crate) fn current(&self, store: &ImageStore, first_id: u32) -> io::Result<ImageLease> {
        let versions = NAME_FILES.map(|name| {
            let about = fs::metadata(self.source.join(name)).ok().filter(fs::Metadata::is_file)?;
            Some((about.ino(), about.size(), about.ctime(), about.ctime_nsec()))
        });
        let inputs = LayerInputs { first_id, versions };
        let mut newest = lock(&self.newest);
        if let Some((_, lease)) = newest.as_ref().filter(|(known, _)| *known == inputs) {
            return Ok(lease.clone());
        }
        let read = |(name, version): (&str, FileVersion)| {
            let path = self.source.join(name);
            version
                .map_or(Ok(Vec::new()), |_| fs::read(&path))
                .during(path.display())
                .map_err(io::Error::other)
        };
        let contents = NAME_FILES.into_iter().zip(versions).map(read).collect::<io::Result<Vec<_>>>()?;
        let digests = Vec::from_iter(contents.iter().map(|content| Digest::of(content).to_string()));
        let id = Digest::of(format!("{first_id} {}", digests.join(" ")));
        let name = format!("{TOP_LAYER_PREFIX}{}", &id.hex()[..20]);
        let staged = store.path("staging").join(&name);
        let layer = store.path("layers").join(&name);
        // First, so that the layer is not collected as soon as it exists.
        let lease = store.lease(StoredImage {
            name: TOP_LAYER_PREFIX.into(),
            id,
            digest: None,
            layers: vec![name],
            defaults: Default::default(),
            team: Default::default(),
            is_public: false,
        })?;
        if !layer.exists() {
            write(&staged, &contents, first_id)?;
            fs::rename(staged, layer)?;
        }
        Ok(newest.insert((inputs, lease)).1.clone())
    }
}

#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn write(layer: &Path, contents: &[Vec<u8>], owner: u32) -> io::Result<()> {
    let finish = |path: PathBuf, mode| {
        fs::set_permissions(&path, Permissions::from_mode(mode))?;
        chown(path, Some(owner), Some(owner))
    };
    for path in DIRECTORIES.map(|name| layer.join(name)) {
        files::create_private(&path)?;
        finish(path, 0o755)?;
    }
    for (name, content) in NAME_FILES.into_iter().zip(contents) {
        let path = layer.join("etc").join(name);
        fs::write(&path, content)?;
        finish(path, 0o644)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::provisioner::image::store::actor::StoreActor;
    use crate::provisioner::image::store::directory::StoreDirectory;

    #[libactor::test]
    #[ignore = "system test: needs root"]
    async fn changed_host_file_gives_a_new_layer_and_the_old_one_stays_while_it_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let node = libactor::Node::start().await.unwrap();
        StoreDirectory::new(Default::default(), directory.path()).create().unwrap();
        let actor = StoreActor::open(Default::default(), directory.path()).unwrap();
        let store = actor.store();
        actor.spawn(&node, "image-store").unwrap();
        let test = move || {
            store.finish_recovery().unwrap();
            let layers = TopLayers::new(directory.path());
            let with_hosts = |text: &str| {
                fs::write(directory.path().join("hosts"), text).unwrap();
                layers.current(&store, 0).unwrap()
            };
            let path =
                |lease: &ImageLease| store.path("layers").join(&lease.image.layers[0]).join("etc/hosts");
            let old = with_hosts("old");
            let new = with_hosts("newer");
            let paths = [path(&old), path(&new)];
            let contents = || {
                store.restore_headroom().unwrap();
                paths.each_ref().map(|path| fs::read_to_string(path).unwrap_or_default())
            };
            assert_eq!(contents(), ["old", "newer"]);
            drop((old, new));
            assert_eq!(contents(), ["", "newer"]);
        };
        tokio::task::spawn_blocking(test).await.unwrap();
    }
}
