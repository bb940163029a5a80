//! The agent's part in the network `cluster`, and the start of its network process.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Result, bail};
use containerizer::ProcessConfig;
use containerizer::host::rootless;
use containerizer::network::cluster::RootlessHub;
use host_network::{NetworkKeeper, network_folder};

use crate::process::log_store::STORE;
use crate::process::logging::{LogFlags, LogOutputFlags};
use crate::process::signals::{SurvivedSignals, TerminationSignals};
use crate::process::{self, random_seed};

/// Connects the containerizer to the network, if the agent is root of the host or of its user namespace. Without the
/// network, other tasks can still run.
pub(super) fn prepare(config: &mut ProcessConfig) -> Option<Arc<NetworkKeeper>> {
    if !nix::unistd::geteuid().is_root() {
        return None;
    }
    if rootless::current().is_some() {
        let hub = RootlessHub::shared(&network_folder(&config.work_dir)).inspect_err(|error| {
tracing::error!(%error, "cannot create a namespace for the network 'cluster'; start the cluster as root");
});
        config.provisioner.networks.hub = Some(hub.ok()?);
    }
    let opened = NetworkKeeper::open(config).inspect_err(|error| {
        tracing::error!(%error, "cannot store the key for the network 'cluster'; repair --work_dir, and restart the agent");
    });
    let keeper = Arc::new(opened.ok()?);
    config.provisioner.networks.cluster = Some(keeper.clone());
    Some(keeper)
}

/// Runs the network process. Its log is beside the agent's in the work directory.
pub(crate) fn run_process(arguments: &[OsString]) -> Result<ExitCode> {
    let [work_dir] = arguments else { bail!("expected the work directory of an agent") };
    let work_dir = Path::new(work_dir);
    let flags = LogFlags { logging_level: "INFO".parse()?, output: LogOutputFlags::default() };
    let log = flags.start_in(work_dir, "network")?;
    process::raise_open_file_limit();
    let result = process::block_on(async {
        SurvivedSignals::listen(false)?.handle(&log);
        let mut signals = TerminationSignals::listen()?;
        let terminated = Box::pin(async {
            signals.next().await;
        });
        host_network::serve(work_dir, random_seed()?, terminated).await?;
        anyhow::Ok(ExitCode::SUCCESS)
    });
    if let Err(error) = &result {
        tracing::error!(%error, "network process failed");
    }
    STORE.wait_for_write();
    result
}
