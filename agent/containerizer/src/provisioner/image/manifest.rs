//! Manifests, indexes and configurations. Source: the OCI image specification, which Docker's schema 2 matches.

use std::collections::BTreeMap;
use std::io;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::digest::Digest;
use crate::host::os::architecture;

/// Maximum number of indexes that lead to a manifest.
const MAX_INDEXES: usize = 4;

/// Refers to a part of an image.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Descriptor {
    pub(super) digest: Digest,
    pub(super) size: u64,
    platform: Option<Platform>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Platform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn is_supported(&self) -> bool {
        ["linux", ""].contains(&self.os.as_str())
            && [architecture(), ""].contains(&self.architecture.as_str())
    }
}

/// A manifest, or an index of manifests.
#[derive(Deserialize)]
struct Manifest {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

/// Follows indexes to the manifest for this host. Returns its configuration and its layers.
pub(crate) fn select(
    mut document: Vec<u8>,
    fetch: impl Fn(&Digest) -> io::Result<Vec<u8>>,
) -> io::Result<(Digest, Vec<Descriptor>)> {
    for _ in 0..=MAX_INDEXES {
        let manifest: Manifest = serde_json::from_slice(&document)?;
        if let Some(config) = manifest.config {
            return Ok((config.digest, manifest.layers.unwrap_or_default()));
        }
        let all = manifest.manifests.ok_or_else(|| {
            io::Error::other(
                "its manifest is neither OCI nor Docker's schema 2; push the image with a newer tool",
            )
        })?;
        let supported = all.iter().filter(|one| one.platform.as_ref().is_none_or(Platform::is_supported));
        // The lowest variant runs on all CPUs of an architecture.
        let chosen = supported.min_by_key(|one| {
            (one.platform.is_none(), one.platform.as_ref().map(|platform| &platform.variant))
        });
        let chosen = chosen.ok_or_else(other_platform)?;
        document = fetch(&chosen.digest)?;
        chosen.digest.verify(&Digest::of(&document))?;
    }
    Err(io::Error::other("its indexes are nested too deeply"))
}

fn other_platform() -> io::Error {
    io::Error::other(format!("it is not built for linux/{}", architecture()))
}

/// Defaults for the process of a container. Tools write null for absent values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct RuntimeDefaults {
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) cmd: Option<Vec<String>>,
    pub(crate) env: Option<Vec<String>>,
    pub(crate) working_dir: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) volumes: Option<BTreeMap<String, Value>>,
    stop_signal: Option<String>,
}

impl RuntimeDefaults {
    /// Returns the `STOPSIGNAL`, which is a name or a number. Real-time signals are not supported.
    pub(crate) fn stop_signal(&self) -> Option<Signal> {
        let name = self.stop_signal.as_ref()?.to_uppercase();
        let by_name = |_| format!("SIG{}", name.trim_start_matches("SIG")).parse();
        name.parse::<i32>().map_or_else(by_name, Signal::try_from).ok()
    }

    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        let pairs = self.env.iter().flatten().filter_map(|entry| entry.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }
}

/// Parses a configuration. Also returns the digests of the uncompressed layers.
pub(super) fn parse_config(bytes: &[u8]) -> io::Result<(RuntimeDefaults, Vec<Digest>)> {
    let document: Value = serde_json::from_slice(bytes)?;
    if !Platform::deserialize(&document)?.is_supported() {
        return Err(other_platform());
    }
    let defaults = Option::deserialize(&document["config"])?.unwrap_or_default();
    Ok((defaults, Option::deserialize(&document["rootfs"]["diff_ids"])?.unwrap_or_default()))
}
