//! The event `watch`, with which a plug-in reports the usage, the addresses and the exceeded limits of its containers.
//! Source: Mesos, `Isolator::watch`, `usage` and `status`.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use protocol::wire::v1::network_info::{IpAddress, Protocol};
use protocol::wire::v1::{ContainerStatus, NetworkInfo};
use protocol::{ContainerId, Reason};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::host::extension::Plugin;
use crate::plan::{Limitation, Usage};

/// Pause between two rounds of calls.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of containers in one call, because the output of a program is limited.
const MAX_WATCHED_PER_CALL: usize = 100;

/// The input of the event.
#[derive(Serialize)]
struct WatchInput<'a> {
    container_ids: &'a [ContainerId],
}

/// The output of the event for one container.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct WatchReport {
    /// The reason for which the container must be killed.
    limitation: Option<String>,
    ip_addresses: Vec<IpAddr>,
    disk_used_bytes: Option<u64>,
    disk_limit_bytes: Option<u64>,
    net_rx_bytes: Option<u64>,
    net_tx_bytes: Option<u64>,
}

/// The containers that one plug-in watches.
pub(super) struct PluginWatch {
    poller: WatchPoller,
    /// Present from the first container on. Dropping it ends the thread.
    thread: Mutex<Option<SyncSender<()>>>,
}

#[derive(Clone)]
struct WatchPoller {
    plugin: Plugin,
    reports: Arc<Mutex<BTreeMap<ContainerId, WatchReport>>>,
    limitations: mpsc::Sender<(ContainerId, Limitation)>,
}

impl PluginWatch {
    pub(super) fn new(plugin: Plugin, limitations: mpsc::Sender<(ContainerId, Limitation)>) -> Self {
        Self {
            poller: WatchPoller { plugin, reports: Arc::default(), limitations },
            thread: Mutex::default(),
        }
    }

    /// Starts to watch a container.
    pub(super) fn add(&self, container_id: &ContainerId) -> io::Result<()> {
        let mut thread = lock(&self.thread);
        if thread.is_none() {
            let (stop, stopped) = sync_channel(0);
            let poller = self.poller.clone();
            std::thread::Builder::new().name("plug-in watch".into()).spawn(move || {
                while stopped.recv_timeout(WATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    poller.poll_all();
                }
            })?;
            *thread = Some(stop);
        }
        lock(&self.poller.reports).insert(container_id.clone(), WatchReport::default());
        Ok(())
    }

    pub(super) fn remove(&self, container_id: &ContainerId) {
        lock(&self.poller.reports).remove(container_id);
    }

    /// Adds the latest reported statistics of a container.
    pub(super) fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        let reports = lock(&self.poller.reports);
        let Some(report) = reports.get(container_id) else { return };
        usage.disk_used_bytes = report.disk_used_bytes.or(usage.disk_used_bytes);
        usage.disk_limit_bytes = report.disk_limit_bytes.or(usage.disk_limit_bytes);
        if let Some(bytes) = report.net_rx_bytes {
            usage.traffic.get_or_insert_default().received.bytes = bytes;
        }
        if let Some(bytes) = report.net_tx_bytes {
            usage.traffic.get_or_insert_default().sent.bytes = bytes;
        }
    }

    /// Adds the latest reported addresses of a container.
    pub(super) fn status(&self, container_id: &ContainerId, status: &mut ContainerStatus) {
        let reports = lock(&self.poller.reports);
        for address in reports.get(container_id).into_iter().flat_map(|report| &report.ip_addresses) {
            let protocol = if address.is_ipv4() { Protocol::IPv4 } else { Protocol::IPv6 };
            let address =
                IpAddress { protocol: Some(protocol.into()), ip_address: Some(address.to_string()) };
            status.network_infos.push(NetworkInfo { ip_addresses: vec![address], ..NetworkInfo::default() });
        }
    }
}

impl WatchPoller {
    fn poll_all(&self) {
        let all: Vec<ContainerId> = lock(&self.reports).keys().cloned().collect();
        for container_ids in all.chunks(MAX_WATCHED_PER_CALL) {
            // One failed measurement must not kill all containers of the host.
            if let Err(error) = self.poll(container_ids) {
                tracing::warn!(plugin = ?self.plugin, %error, "cannot watch containers");
            }
        }
    }

    fn poll(&self, container_ids: &[ContainerId]) -> io::Result<()> {
        let input = serde_json::to_value(WatchInput { container_ids })?;
        let output = self.plugin.call("watch", &input).map_err(io::Error::other)?;
        let mut output = Option::<BTreeMap<String, WatchReport>>::deserialize(output)?.unwrap_or_default();
        for container_id in container_ids {
            let mut report = output.remove(container_id.as_str()).unwrap_or_default();
            if let Some(message) = report.limitation.take() {
                let limitation = Limitation::new(Reason::ContainerLimitation, message);
                // Fails only if the agent is shutting down.
                let _ = self.limitations.blocking_send((container_id.clone(), limitation));
            }
            if let Some(latest) = lock(&self.reports).get_mut(container_id) {
                *latest = report;
            }
        }
        Ok(())
    }
}
