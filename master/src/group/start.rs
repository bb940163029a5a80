//! Start parameters of a master.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use libactor::{Node, Random};
use protocol::Uuid;
use protocol::wire::common::VersionInfo;
use tokio::sync::mpsc;

use crate::core::MasterConfig;
use crate::edge::NAME;
use crate::edge::events::MAX_SUBSCRIBERS;
use crate::edge::hook::Hook;
use crate::edge::scheduler::rate_limits::RateLimits;
use crate::edge::web::WebSettings;
use registry::disk::{DiskEvent, Memory, Storage};
use registry::replication::{self, Recovered, ReplicaConfig};
use registry::{DiskId, MemberId};

/// Capacity of the channel for disk events. Not in Mesos.
const DISK_EVENTS: usize = 1024;

/// Settings of the master machine and its edges, used whenever this master becomes the leader.
#[derive(Clone, Debug)]
pub struct MasterStart {
    /// Settings of the machine; `pid` is filled in.
    pub config: MasterConfig,
    /// Effective flags by name, for `/flags`.
    pub flags: BTreeMap<String, String>,
    /// Version for `/state` and GET_VERSION.
    pub version: VersionInfo,
    /// Path of the log file, if there is one, for `/master/log`.
    pub log_file: Option<PathBuf>,
    /// Settings of the web interface.
    pub web: WebSettings,
    /// `--hooks`, in the order of their calls.
    pub hooks: Vec<Arc<dyn Hook>>,
    /// `--secret_resolver`: fetches the secrets whose names start with `external:`.
    pub secret_resolver: Option<Arc<dyn Hook>>,
    /// Maximum number of subscribers to events of the operator API: `--max_operator_event_stream_subscribers`.
    pub max_event_subscribers: usize,
    /// Maximum size of a principal's keys in the store, in bytes: `--store_quota`.
    pub store_quota: u64,
    /// Lets the settings in the registry replace these. Without it, the master neither stores nor follows any.
    pub settings: Option<Arc<dyn super::settings::SettingsReader>>,
    /// Rates of the calls of scheduler drivers: `--rate_limits`.
    pub rate_limits: RateLimits,
}

impl MasterStart {
    /// Uses these settings, and defaults for the rest.
    pub fn new(config: MasterConfig) -> Self {
        Self {
            config,
            flags: BTreeMap::new(),
            version: VersionInfo::new(env!("CARGO_PKG_VERSION")),
            log_file: None,
            web: WebSettings::default(),
            hooks: Vec::new(),
            secret_resolver: None,
            max_event_subscribers: MAX_SUBSCRIBERS,
            store_quota: 32 << 20,
            settings: None,
            rate_limits: RateLimits::default(),
        }
    }
}

/// Start parameters of a master.
pub struct Start {
    pub replica: ReplicaConfig,
    /// State recovered from the disk.
    pub recovered: Recovered,
    pub storage: Box<dyn Storage>,
    /// Events of the disk.
    pub events: mpsc::Receiver<DiskEvent>,
    /// Settings for the master machine.
    pub master: MasterStart,
    /// Seed for elections and ids. Must differ in each run.
    pub seed: u64,
}

impl Start {
    /// Returns the parameters of a single master whose registry is only in memory.
    pub fn alone(node: &Node, config: MasterConfig, seed: u64) -> Self {
        let (report, events) = mpsc::channel(DISK_EVENTS);
        let id = MemberId(1);
        let disk = DiskId(Uuid::from_random(Random::new(seed).next_u128()));
        let address = node.address().to_string();
        let mut replica = ReplicaConfig::new(node.pid(replication::NAME), node.pid(NAME));
        replica.hostname.clone_from(&config.hostname);
        replica.version.clone_from(&config.version);
        Self {
            replica,
            recovered: Recovered::founders(id, disk, &BTreeMap::from([(id, address)])),
            storage: Box::new(Memory::new(report)),
            events,
            master: MasterStart::new(config),
            seed,
        }
    }
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Start").field("replica", &self.replica).finish_non_exhaustive()
    }
}
