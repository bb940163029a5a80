//! The settings of schedulers and agents for network disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use clap::Args;
use containerizer::provisioner::csi_node_attributes;
use jobs::core::DiskProfile;
use libactor::Node;
use net_client::csi_secrets::{CsiSecrets, CsiSecretsError};
use protocol::Attribute;

use crate::flags::parsers::items;
use crate::flags::{InvalidFlag, invalid};

/// The flag of a scheduler for network disks.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct DiskFlags {
    /// TOML file with the kinds of network disks that jobs can request from CSI plugins.
    #[arg(long, value_name = "FILE")]
    pub disk_profiles: Option<PathBuf>,
}

impl DiskFlags {
    /// Reads the profiles by their names.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or all users can read the secrets that it names.
    pub fn profiles(&self) -> Result<BTreeMap<String, DiskProfile>, InvalidFlag> {
        let Some(path) = &self.disk_profiles else { return Ok(BTreeMap::new()) };
        let text = std::fs::read_to_string(path)
            .map_err(|error| invalid("disk_profiles", format!("cannot read {}: {error}", path.display())))?;
        let profiles: BTreeMap<String, DiskProfile> =
            toml::from_str(&text).map_err(|error| invalid("disk_profiles", error))?;
        for (name, profile) in &profiles {
            if profile.force_detach && profile.plugin.ends_with("csi.ceph.com") {
                let problem = format!(
                    "Ceph's plugin does not stop the writes of a host; remove 'force_detach' from '{name}'"
                );
                return Err(invalid("disk_profiles", problem));
            }
            match profile.secrets_dir.as_deref().map(CsiSecrets::read) {
                Some(Err(error @ CsiSecretsError::Public(_))) => return Err(invalid("disk_profiles", error)),
                // The directory may be filled later, and each call reads it again.
                Some(Err(error)) => {
                    tracing::warn!(profile = name, %error, "disk profile has no usable secrets")
                }
                Some(Ok(_)) | None => {}
            }
        }
        Ok(profiles)
    }
}

/// Adds the numbers of the calls to CSI plugins to the metrics of a node.
pub fn report_calls(node: &Node) {
    for (name, count) in net_client::csi::METRICS {
        node.metrics().pulled(name, move || count.load(Ordering::Relaxed) as f64);
    }
}

/// Returns the attributes by which the scheduler attaches the disks of these plugins to this host. Blocks.
///
/// # Errors
/// A plugin is not described, or does not respond.
pub fn node_attributes(config_dir: Option<&Path>, plugins: &str) -> Result<Vec<Attribute>, InvalidFlag> {
    let mut attributes = Vec::new();
    for plugin in items(plugins) {
        let directory =
            config_dir.ok_or_else(|| invalid("disk_plugins", "it needs --csi_plugin_config_dir"))?;
        // The call starts a runtime, which is impossible on the thread of another one.
        let reply = std::thread::scope(|scope| scope.spawn(|| csi_node_attributes(directory, plugin)).join());
        attributes
            .extend(reply.expect("the call must not panic").map_err(|error| invalid("disk_plugins", error))?);
    }
    Ok(attributes)
}
