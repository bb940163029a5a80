//! Settings of the containerizer.

use std::path::Path;

use agent::containerizer::ProcessConfig;
use agent::containerizer::isolation::privileges::{CapabilitySet, UnknownCapability};

use super::super::CommandError;
use super::mesos_flags;
use super::recovery;
use crate::flags::{FlagError, Flags};
use protocol::notation::ByteSize;

pub(super) fn settings(flags: &Flags, work_dir: &Path) -> Result<ProcessConfig, CommandError> {
    let mut config = ProcessConfig::new(work_dir)?;
    config.kind = recovery::launcher_kind(flags.text("launcher"));
    if let Some(root) = flags.text("cgroups_root") {
        config.cgroups_root = root.to_owned();
    }
    if let Some(isolation) = flags.text("isolation") {
        config.isolation = mesos_flags::isolators(isolation);
    }
    if let Some(directory) = flags.text("runtime_dir") {
        config.runtime_dir = std::path::absolute(directory)?;
    }
    config.provisioner = super::images::settings(flags)?;
    let settings = &mut config.settings;
    settings.filesystem.private_tmp = flags.switch("private_tmp");
    settings.filesystem.rejects_links = !flags.switch("follow_host_path_links");
    settings.namespaces.no_shared_pid = flags.switch("disallow_sharing_agent_pid_namespace");
    settings.plugins = super::plugins::settings(flags)?;
    settings.namespaces.no_shared_ipc = flags.switch("disallow_sharing_agent_ipc_namespace");
    let shm = flags.parsed::<ByteSize>("default_container_shm_size");
    settings.namespaces.shm_bytes = shm.map(|size| size.bytes());
    settings.capabilities.effective = capabilities(flags, "effective_capabilities")?;
    settings.capabilities.bounding = capabilities(flags, "bounding_capabilities")?;
    Ok(config)
}

fn capabilities(flags: &Flags, name: &'static str) -> Result<Option<CapabilitySet>, FlagError> {
    let set = flags.text(name).map(str::parse).transpose();
    set.map_err(|error: UnknownCapability| flags.invalid(name, error.to_string()))
}
