//! Reads the local files that the entries of a job's `files` name.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use api::job_file::JobFile;
use api::job_file::limits::MAX_SPEC_BYTES;
use compose::{LocalReads, is_private_file};
use protocol::private_text::mark;

use crate::exit::usage;

/// Replaces each `source`, which is relative to a directory, by its `content`, and adds its path to `reads`. Also adds the
/// `local` paths of the volumes that are still to be uploaded.
pub(crate) fn read_file_sources(
    spec: &mut JobFile,
    directory: &Path,
    reads: &mut LocalReads,
) -> anyhow::Result<()> {
    let has_image = spec.image.is_some();
    for file in spec.files.iter_mut().filter(|file| file.content.is_none()) {
        let Some(source) = file.source.take() else { continue };
        let path = directory.join(source);
        // A longer text makes the job too large, which its validation reports.
        let text = File::open(&path).and_then(|own| io::read_to_string(own.take(MAX_SPEC_BYTES as u64)));
        let failed = |error| {
            usage(format!("cannot read {} as the text of the file '{}': {error}", path.display(), file.path))
        };
        let text = text.map_err(failed)?;
        let is_private = is_private_file(&path);
        file.content = Some(if is_private { mark(&text) } else { text });
        // The whole team can read the other files of a sandbox.
        if is_private && !has_image {
            file.mode.get_or_insert_with(|| "400".to_owned());
        }
        reads.paths.insert(path);
    }
    let volumes = spec.volumes.iter().chain(spec.sidecars.iter().flat_map(|sidecar| &sidecar.volumes));
    let mounted = volumes.filter(|volume| volume.upload.is_none()).filter_map(|volume| volume.local.as_ref());
    reads.paths.extend(mounted.map(|local| directory.join(local)));
    Ok(())
}
