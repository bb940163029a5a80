//! The entry point of the fuzz target `layers`.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use super::archive::ImageArchive;
use super::digest::Digest;
use super::overlay::Overlay;
use super::pull::PullProgress;
use super::{layer, manifest};

/// ID on the host of the image's user 0.
const FIRST_ID: u32 = 1 << 20;

/// Unpacks the layers of an image archive into an empty directory. Other bytes are unpacked as a single layer.
///
/// # Errors
/// The image or a layer is invalid, or the process is not root.
pub fn unpack(bytes: &[u8], store: &Path) -> io::Result<()> {
    let progress = PullProgress::default();
    let mut layers = vec!["0".to_owned()];
    fs::create_dir(store.join("0"))?;
    let mut add_layer = |content: &mut (dyn Read + Send), digest: &Digest| {
        let name = layers.len().to_string();
        let directory = store.join(format!("staging-{name}"));
        let overlay = Overlay {
            store: store.to_owned(),
            layers: layers.clone(),
            directory,
            changes: None,
            first_id: FIRST_ID,
        };
        layer::unpack(content, digest, &overlay, &progress)?;
        fs::rename(overlay.directory.join("upper"), store.join(&name))?;
        layers.push(name);
        Ok(())
    };
    let archive = ImageArchive::receive(bytes, store, &progress);
    let resolved = archive.and_then(|archive| Ok((archive.resolve("image")?, archive)));
    let Ok(((config, members), archive)) = resolved else {
        return add_layer(&mut &bytes[..], &Digest::of(bytes));
    };
    let (_, digests) = manifest::parse_config(&config)?;
    for (member, digest) in members.iter().zip(&digests) {
        add_layer(&mut archive.member(member)?, digest)?;
    }
    Ok(())
}
