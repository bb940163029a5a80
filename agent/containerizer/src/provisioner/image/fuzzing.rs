//! The entry point of the fuzz target `layers`.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol::TeamName;

use super::archive::ImageArchive;
use super::digest::Digest;
use super::login::Logins;
use super::progress::PullProgress;
use super::puller::{LayerKeeper, Puller};
use super::settings::ImageSettings;
use super::store::catalog::{ImageLease, StoredImage};
use super::store::directory::StoreDirectory;

/// ID on the host of the image's user 0.
const FIRST_ID: u32 = 1 << 20;

/// Loads the archive of an image into a new store in an empty directory. Other bytes are unpacked as a single layer.
///
/// # Errors
/// The image or a layer is invalid, or the process is not root.
pub fn unpack(bytes: &[u8], work_dir: &Path) -> io::Result<()> {
    let store = StoreDirectory::new(ImageSettings::default(), work_dir);
    store.create()?;
    let puller = Puller {
        store: &store,
        keeper: &SoleUser,
        name: "image",
        team: &TeamName::default(),
        is_public: false,
        logins: &Logins::default(),
        first_id: FIRST_ID,
        progress: &PullProgress::default(),
    };
    match ImageArchive::receive(bytes, &puller) {
        Ok(archive) if archive.resolve(puller.name).is_ok() => puller.load(archive).map(drop),
        Ok(_) | Err(_) => puller.unpack(bytes, &Digest::of(bytes), &["layer".to_owned()]),
    }
}

/// The keeper of a store that has no other pull, and nothing to remove.
struct SoleUser;

impl LayerKeeper for SoleUser {
    fn lease(&self, image: StoredImage) -> io::Result<ImageLease> {
        Ok(ImageLease { image: Arc::new(image) })
    }

    fn claim(&self, _: BTreeSet<String>) -> io::Result<Box<dyn Send>> {
        Ok(Box::new(()))
    }

    fn known_layers(&self, _: &TeamName) -> io::Result<BTreeSet<String>> {
        Ok(BTreeSet::new())
    }

    fn add_known_layers(&self, _: &ImageLease) {}

    fn make_room(&self) -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }
}
