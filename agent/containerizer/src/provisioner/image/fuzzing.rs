//! The entry point of the fuzz target `layers`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::archive::ImageArchive;
use super::digest::Digest;
use super::login::Logins;
use super::pull::{PullProgress, Puller};
use super::room::RoomMaker;
use super::settings::ImageSettings;
use super::store::ImageStore;

/// ID on the host of the image's user 0.
const FIRST_ID: u32 = 1 << 20;

/// Loads the archive of an image into a new store in an empty directory. Other bytes are unpacked as a single layer.
///
/// # Errors
/// The image or a layer is invalid, or the process is not root.
pub fn unpack(bytes: &[u8], work_dir: &Path) -> io::Result<()> {
    let store = Arc::new(ImageStore::open(ImageSettings::default(), work_dir)?);
    store.create()?;
    let logins = Logins::default();
    let progress = PullProgress::default();
    RoomMaker::with(&store, |room| {
        let puller = Puller {
            store: &store,
            name: "image",
            logins: &logins,
            first_id: FIRST_ID,
            progress: &progress,
            room,
        };
        match ImageArchive::receive(bytes, &puller) {
            Ok(archive) if archive.resolve(puller.name).is_ok() => puller.load(archive).map(drop),
            Ok(_) | Err(_) => puller.unpack(bytes, &Digest::of(bytes), &["layer".to_owned()]),
        }
    })?
}
