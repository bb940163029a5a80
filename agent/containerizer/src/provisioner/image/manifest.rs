//! Manifests, indexes and configurations. Source: the OCI image specification, which Docker's schema 2 matches.
//!
//! The crate oci-spec is not used: it rejects `null` for the lists of layers, and configurations without an
//! architecture, although Docker runs such images.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::check::ImageCheck;
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use crate::host::os::architecture;

/// Maximum number of indexes that lead to a manifest.
const MAX_INDEXES: usize = 4;
/// Maximum size of the defaults of an image as JSON, in bytes. The store has those of all images in memory.
const MAX_DEFAULTS_BYTES: usize = 256 << 10;

/// A part of an image, with a digest that is safe in paths and URLs.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Descriptor {
    pub(super) digest: Digest,
    /// Size of the part as it is stored, in bytes.
    pub(super) size: u64,
}

/// An entry of an index. Its digest is checked only if the entry is selected.
#[derive(Deserialize)]
struct IndexEntry {
    digest: String,
    platform: Option<Platform>,
}

#[derive(Deserialize)]
struct Platform {
    os: Option<String>,
    architecture: Option<String>,
    variant: Option<String>,
}

/// A manifest, or an index of manifests. Registries do not label them reliably, and tools write `null` for an
/// image without layers.
#[derive(Deserialize)]
struct Manifest {
    manifests: Option<Vec<IndexEntry>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

/// The configuration of an image. Docker runs images that lack fields which the specification requires.
#[derive(Deserialize)]
struct Configuration {
    os: Option<String>,
    architecture: Option<String>,
    config: Option<RuntimeDefaults>,
    rootfs: Option<RootFileSystem>,
}

#[derive(Deserialize)]
struct RootFileSystem {
    diff_ids: Option<Vec<Digest>>,
}

/// Returns whether an image runs on this host. One that names no system or architecture is assumed to do so.
fn is_supported(os: Option<&str>, processor: Option<&str>) -> bool {
    ["linux", ""].contains(&os.unwrap_or_default())
        && [architecture(), ""].contains(&processor.unwrap_or_default())
}

/// Follows indexes to the manifest for this host. Returns its configuration and its layers.
pub(super) fn select(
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
        let supported = all.iter().filter(|one| {
            let platform = one.platform.as_ref();
            platform
                .is_none_or(|platform| is_supported(platform.os.as_deref(), platform.architecture.as_deref()))
        });
        // The lowest variant runs on all CPUs of an architecture.
        let chosen = supported.min_by_key(|one| {
            (one.platform.is_none(), one.platform.as_ref().map(|platform| &platform.variant))
        });
        let digest = Digest::try_from(chosen.ok_or_else(other_platform)?.digest.clone());
        let digest = digest.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        document = fetch(&digest)?;
        digest.verify(&Digest::of(&document))?;
    }
    Err(io::Error::other("its indexes are nested too deeply"))
}

fn other_platform() -> io::Error {
    io::Error::other(format!("it is not built for linux/{}", architecture()))
}

/// Defaults for the process of a container, as images, Docker and the records of the store have them. Tools
/// write null for absent values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct RuntimeDefaults {
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) cmd: Option<Vec<String>>,
    pub(crate) env: Option<Vec<String>>,
    pub(crate) working_dir: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) volumes: Option<BTreeMap<String, Option<ImageVolumeOptions>>>,
    pub(crate) stop_signal: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) healthcheck: Option<ImageHealthcheck>,
}

/// The value of a `VOLUME`, which is specified as an empty object. Any fields are skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImageVolumeOptions {}

/// The `HEALTHCHECK` of an image. Source: Docker's image specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ImageHealthcheck {
    /// The command, after a first word that is `CMD`, `CMD-SHELL` or `NONE`.
    test: Option<Vec<String>>,
    /// In nanoseconds, as is the timeout. For all numbers, 0 means the default.
    interval: Option<i64>,
    timeout: Option<i64>,
    retries: Option<i64>,
}

/// Converts a period of a `HEALTHCHECK`, unless it is the default or invalid.
fn check_period(nanoseconds: Option<i64>) -> Option<Duration> {
    let period = Duration::from_nanos(nanoseconds?.try_into().ok()?);
    (!period.is_zero()).then_some(period)
}

impl RuntimeDefaults {
    /// Returns the `HEALTHCHECK`, unless it is absent or disabled.
    pub(crate) fn health_check(&self) -> Option<ImageCheck> {
        let check = self.healthcheck.as_ref()?;
        let (form, words) = check.test.as_ref()?.split_first()?;
        let command = match form.as_str() {
            "CMD" => words.to_vec(),
            "CMD-SHELL" => [&["/bin/sh".to_owned(), "-c".to_owned()], words].concat(),
            _ => return None,
        };
        Some(ImageCheck {
            command,
            interval: check_period(check.interval),
            timeout: check_period(check.timeout),
            retries: check.retries.and_then(|count| u32::try_from(count).ok()).filter(|count| *count > 0),
        })
    }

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
    let image: Configuration = serde_json::from_slice(bytes)?;
    if !is_supported(image.os.as_deref(), image.architecture.as_deref()) {
        return Err(other_platform());
    }
    let layers = image.rootfs.and_then(|root| root.diff_ids).unwrap_or_default();
    let defaults = image.config.unwrap_or_default();
    if serde_json::to_vec(&defaults)?.len() > MAX_DEFAULTS_BYTES {
        return Err(io::Error::other(format!(
            "its variables, commands and volumes have more than {MAX_DEFAULTS_BYTES} bytes; move large values into files"
        )));
    }
    Ok((defaults, layers))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn descriptor(kind: &str, content: &str) -> Value {
        let media_type = format!("application/vnd.docker.{kind}");
        json!({"mediaType": media_type, "digest": Digest::of(content), "size": content.len()})
    }

    #[test]
    fn manifest_for_this_host_is_selected_from_a_list_of_docker() {
        let config = descriptor("container.image.v1+json", "{}");
        let layers = [descriptor("image.rootfs.diff.tar.gzip", "layer")];
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": layers}).to_string();
        let entry = |content: &str, platform: Value| {
            let mut entry = descriptor("distribution.manifest.v2+json", content);
            entry["platform"] = platform;
            entry
        };
        let manifests = [
            entry("attestation", json!({"os": "unknown", "architecture": "unknown"})),
            entry("windows", json!({"os": "windows", "architecture": architecture(), "os.version": "10.0"})),
            entry("newer", json!({"os": "linux", "architecture": architecture(), "variant": "v9"})),
            entry(&manifest, json!({"os": "linux", "architecture": architecture()})),
        ];
        let list = json!({"schemaVersion": 2, "manifests": manifests}).to_string();
        let (config, layers) = select(list.into(), |_| Ok(manifest.clone().into())).unwrap();
        assert_eq!(config, Digest::of("{}"));
        assert_eq!(Vec::from_iter(layers.into_iter().map(|layer| layer.digest)), [Digest::of("layer")]);
    }

    #[test]
    fn documents_with_null_or_missing_fields_are_read() {
        let manifest = json!({"config": descriptor("container.image.v1+json", "{}"), "layers": null});
        assert!(select(manifest.to_string().into(), |_| unreachable!()).unwrap().1.is_empty());
        for config in [json!({}), json!({"os": "", "config": null, "rootfs": {"diff_ids": null}})] {
            assert_eq!(parse_config(config.to_string().as_bytes()).unwrap(), Default::default());
        }
        assert!(parse_config(br#"{"os": "windows"}"#).is_err());
    }

    #[test]
    fn retained_defaults_of_an_image_are_small() {
        let parse = |config: Value| parse_config(json!({"config": config}).to_string().as_bytes());
        let (defaults, _) = parse(json!({"Volumes": {"/a": {"x": [1]}, "/b": null}})).unwrap();
        assert_eq!(json!(defaults.volumes), json!({"/a": {}, "/b": null}));
        assert!(parse(json!({"Env": ["x".repeat(MAX_DEFAULTS_BYTES)]})).is_err());
    }

    #[test]
    fn other_digests_than_sha256_are_rejected() {
        let config = json!({"mediaType": "x", "digest": "other:abc", "size": 1});
        assert!(select(json!({"config": config}).to_string().into(), |_| unreachable!()).is_err());
    }
}
