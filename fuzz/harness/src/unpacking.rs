//! Layers of images, and archives of the fetcher.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::{TitledRecord, Verdict, jail};

/// Maximum size of an extracted archive, in bytes.
const MAX_EXTRACTED_BYTES: u64 = 1 << 20;
const TAR_BLOCK_BYTES: usize = 512;
const VICTIM_CONTENT: &str = "intact";

/// Unpacks the input in the jail: as an image of `docker save` or an OCI layout if it is one, and else as a layer.
///
/// # Panics
/// Without root.
pub fn layers(input: &[u8]) -> Verdict {
    let image = with_tar_checksums(input);
    jail::run(|| confined(Path::new("/"), |inside| containerizer::image::fuzzing::unpack(&image, inside)))
}

/// Extracts an archive in the jail. The first line of the input is the name of the file, which selects the format.
///
/// # Panics
/// Without root.
pub fn archives_in_jail(input: &[u8]) -> Verdict {
    jail::run(|| extract(input, Path::new("/")))
}

/// Extracts an archive like [`archives_in_jail`], but in a temporary directory of the host. Only for known inputs.
pub fn archives(input: &[u8]) -> Verdict {
    let base = tempfile::tempdir().expect("a temporary directory must be available");
    extract(input, base.path())
}

fn extract(input: &[u8], base: &Path) -> Verdict {
    let Some(record) = TitledRecord::parse(input) else { return Verdict::Rejected };
    let content = with_tar_checksums(record.body);
    confined(base, |inside| {
        let path = inside.join(".archive");
        fs::write(&path, content)?;
        containerizer::fetcher::process::extract(record.title, File::open(path)?, inside, MAX_EXTRACTED_BYTES)
    })
}

/// Runs work in a new directory of `base`, and checks that it changes nothing else in `base`.
fn confined(base: &Path, work: impl FnOnce(&Path) -> io::Result<()>) -> Verdict {
    let inside = base.join("inside");
    let victim = base.join("victim");
    fs::create_dir(&inside).expect("the previous input must be removed");
    fs::write(&victim, VICTIM_CONTENT).expect("the file system must have room");
    let before = Surroundings::of(base, &victim).expect("the directory must be readable");
    let result = work(&inside);
    let after =
        Surroundings::of(base, &victim).expect("the input has removed files outside of its directory");
    assert_eq!(before, after, "the input has changed files outside of its directory");
    fs::remove_dir_all(&inside).expect("unpacked files must be removable");
    Verdict::of(result.is_ok())
}

/// The files beside the directory into which an input is unpacked.
#[derive(Debug, PartialEq)]
struct Surroundings {
    names: BTreeSet<OsString>,
    content: Vec<u8>,
    links: u64,
    mode: u32,
    owner: u32,
}

impl Surroundings {
    fn of(base: &Path, victim: &Path) -> io::Result<Self> {
        let names = fs::read_dir(base)?.map(|entry| Ok(entry?.file_name()));
        let metadata = fs::symlink_metadata(victim)?;
        Ok(Self {
            names: names.collect::<io::Result<_>>()?,
            content: fs::read(victim)?,
            links: metadata.nlink(),
            mode: metadata.mode(),
            owner: metadata.uid(),
        })
    }
}

/// Corrects the checksums of tar headers. Otherwise, nearly every mutation of a header would end at its checksum.
fn with_tar_checksums(archive: &[u8]) -> Vec<u8> {
    let mut archive = archive.to_vec();
    for header in archive
        .as_chunks_mut::<TAR_BLOCK_BYTES>()
        .0
        .iter_mut()
        .filter(|block| block[257..].starts_with(b"ustar"))
    {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
    archive
}
