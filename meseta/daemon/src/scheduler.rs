//! The scheduler of jobs, which runs within the leading master.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use accounting::AccountingRetention;
use anyhow::Result;
use api::job_file::Workplace;
use api::jobs::JobDefaults;
use backup::{Backups, VolumeBackups};
use clap::Args;
use jobs::core::{ClusterRange, MasterContact, ShareSettings};
use jobs::delivery::Courier;
use jobs::discovery::prometheus::{self, DaemonDirectory as _};
use jobs::shell::{JobsConfig, JobsService};
use jobs::uploads::UploadLimits;
use libactor::{Install, Node, Stateless};
use master::GroupHandle;
use protocol::notation::ByteSize;
use protocol::{Ranges, Role, Scalar};
use registry::replication::Leadership;
use tokio::sync::watch;

use crate::backups::MasterBackups;
use crate::disks::{self, DiskFlags};
use crate::flags::parsers::{duration, port, port_ranges, role};
use crate::flags::{InvalidFlag, invalid};
use crate::monitoring::{NotificationFlags, OwnMaster};
use crate::node::policy::DaemonPolicy;
use crate::uploads::UploadFlags;
use crate::usage::AccountingFlags;

/// Interval in which the leader reads the addresses and the authority that new jobs receive.
const CONTACT_INTERVAL: Duration = Duration::from_secs(5);

/// Flags for the way in which fair share counts use, and in which hosts with GPUs are divided.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct ShareFlags {
    /// Half-life of past usage in the fair-share calculation (default: 1weeks).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    share_half_life: Option<Duration>,
    /// Fair-share cost of one GPU, measured in CPUs (default: 16).
    #[arg(long, value_name = "CPUS")]
    share_gpu_cost: Option<Scalar>,
    /// Fair-share cost of one gigabyte of memory, measured in CPUs (default: 0.25).
    #[arg(long, value_name = "CPUS")]
    share_mem_cost: Option<Scalar>,
    /// Percentage of a host's CPUs and memory that jobs without GPUs leave for its GPUs while all of them are free; 0
    /// turns the rule off (default: 90).
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
    share_gpu_reserve: Option<u8>,
}

impl ShareFlags {
    /// Returns the settings, with the defaults for the absent flags.
    pub fn settings(&self) -> ShareSettings {
        let default = ShareSettings::default();
        ShareSettings {
            half_life: self.share_half_life.unwrap_or(default.half_life),
            gpu_cost: self.share_gpu_cost.unwrap_or(default.gpu_cost),
            gigabyte_cost: self.share_mem_cost.unwrap_or(default.gigabyte_cost),
            gpu_reserve_percent: self.share_gpu_reserve.unwrap_or(default.gpu_reserve_percent),
        }
    }
}

/// Flags of a master for the scheduler that it runs.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Jobs")]
pub struct SchedulerFlags {
    /// Run the built-in job scheduler while this master is the leader.
    #[arg(long, default_value_t = true)]
    pub jobs: bool,
    /// How long to keep listing finished jobs and tasks; --gc_delay on the agents controls how long their logs are
    /// kept.
    #[arg(long, value_name = "DURATION", default_value = "1weeks", value_parser = duration)]
    jobs_history: Duration,
    /// How long to keep the output of a finished batch task that nobody has read, even if its host is idle or its disk is
    /// full.
    #[arg(long, value_name = "DURATION", default_value = "1days", value_parser = duration)]
    keep_output: Duration,
    /// Additional HTTP port, such as 8080 for Marathon clients (default: none).
    #[arg(long, value_name = "PORT", value_parser = port)]
    marathon_port: Option<u16>,
    /// Maximum amount of data that each principal may keep in the framework store.
    #[arg(long, value_name = "SIZE", default_value = "32MB")]
    pub store_quota: ByteSize,
    /// Where batch jobs from the command line work by default: 'shared' (the submitter's directory and environment,
    /// on a shared file system), 'upload' (a copy of the project) or 'sandbox' (an empty directory) (default:
    /// sandbox; for 'meseta local', shared).
    #[arg(long, value_name = "PLACE")]
    pub workplace: Option<Workplace>,
    #[command(flatten)]
    shares: ShareFlags,
    /// Partition for the batch jobs that name none (default: all agents).
    #[arg(long, value_name = "NAME")]
    default_partition: Option<String>,
    /// Role for jobs and Marathon apps that name none and whose team has none, like Marathon's --mesos_role (default: *).
    #[arg(long, value_name = "ROLE", value_parser = role)]
    jobs_default_role: Option<Role>,
    /// Unix user for Marathon apps and other jobs that name none, like Marathon's --mesos_user; members of teams keep
    /// their own accounts (default: the name of the submitter's login).
    #[arg(long, value_name = "USER")]
    jobs_default_user: Option<String>,
    /// Addresses for containers and services in the network 'cluster'; no host may use them (default: 10.192.0.0/12).
    #[arg(long, value_name = "CIDR")]
    cluster_network: Option<ClusterRange>,
    /// Service ports that teams can choose without a grant (default: [1024-29000]).
    #[arg(long, value_name = "RANGES", value_parser = port_ranges)]
    service_ports: Option<Ranges>,
    /// Other ports that the tasks and services of teams cannot take, such as those of 'meseta cluster dns' and 'meseta cluster lb'.
    #[arg(long, value_name = "PORT,...", value_delimiter = ',', value_parser = port)]
    daemon_ports: Vec<u16>,
    #[command(flatten)]
    disks: DiskFlags,
    #[command(flatten)]
    accounting: AccountingFlags,
    #[command(flatten)]
    uploads: UploadFlags,
    #[command(flatten)]
    notifications: NotificationFlags,
}

impl SchedulerFlags {
    /// Checks the flags that depend on each other.
    ///
    /// # Errors
    /// The flags for notifications or disks are invalid, or have no effect.
    pub fn check(&self) -> Result<(), InvalidFlag> {
        if !self.jobs && self.notifications.are_set() {
            return Err(invalid(
                "jobs",
                "the scheduler sends the notifications; remove their flags, or remove --no-jobs",
            ));
        }
        for (flag, is_set, duty) in [
            ("default_partition", self.default_partition.is_some(), "places the jobs"),
            ("jobs_default_role", self.jobs_default_role.is_some(), "admits the jobs"),
            ("jobs_default_user", self.jobs_default_user.is_some(), "admits the jobs"),
            ("cluster_network", self.cluster_network.is_some(), "assigns the addresses"),
            ("service_ports", self.service_ports.is_some(), "assigns the ports"),
            ("daemon_ports", !self.daemon_ports.is_empty(), "assigns the ports"),
            ("disk_profiles", !self.disks.profiles()?.is_empty(), "manages the disks"),
            ("workplace", self.workplace.is_some(), "publishes the default"),
        ] {
            if is_set && !self.jobs {
                return Err(invalid(
                    flag,
                    format!("the scheduler {duty}; remove this flag, or remove --no-jobs"),
                ));
            }
        }
        self.notifications.courier(None).map(drop)
    }

    async fn listen_for_marathon(&self, node: &Node) -> Result<()> {
        if let Some(port) = self.marathon_port {
            if !self.jobs {
                return Err(
                    invalid("marathon_port", "it needs the scheduler of jobs; remove --no-jobs").into()
                );
            }
            let address = SocketAddr::new(node.bound_address().ip(), port);
            node.listen_also(address).await.map_err(|error| invalid("marathon_port", error))?;
        }
        Ok(())
    }

    /// Returns the settings for a term. `base` has those of the host.
    fn config(&self, base: &JobsConfig, own: &OwnMaster) -> JobsConfig {
        let courier = self.notifications.courier(Some(Box::new(own.clone()))).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot send mail in this term");
            Arc::new(self.notifications.courier_without_mail(Some(Box::new(own.clone()))))
        });
        let mut ports = base.ports.clone();
        ports.of_services = self.service_ports.clone().unwrap_or(ports.of_services);
        ports.of_daemons.extend(&self.daemon_ports);
        JobsConfig {
            shares: self.shares.settings(),
            default_partition: self.default_partition.clone(),
            default_role: self.jobs_default_role.clone(),
            default_user: self.jobs_default_user.clone(),
            defaults: JobDefaults { workplace: self.workplace.unwrap_or_default(), ..JobDefaults::default() },
            history: self.jobs_history,
            output_time: self.keep_output,
            courier,
            cluster_range: self.cluster_network.unwrap_or_default(),
            ports,
            ..base.clone()
        }
    }
}

/// The present settings of the scheduler, and of the services that run beside it in each master.
#[derive(Debug)]
pub struct SchedulerSettings {
    flags: watch::Sender<SchedulerFlags>,
    uploads: watch::Sender<UploadLimits>,
    accounting: watch::Sender<AccountingRetention>,
    local_ip: Option<Ipv4Addr>,
}

impl SchedulerSettings {
    /// Starts with the flags of the process.
    pub fn new(flags: &SchedulerFlags) -> Self {
        Self {
            flags: watch::Sender::new(flags.clone()),
            uploads: watch::Sender::new(flags.uploads.limits()),
            accounting: watch::Sender::new(flags.accounting.retention()),
            local_ip: None,
        }
    }

    /// Starts with the flags of a local cluster, whose agents publish ports on `ip`.
    pub fn of_local_cluster(flags: &SchedulerFlags, ip: Ipv4Addr) -> Self {
        Self { local_ip: Some(ip), ..Self::new(flags) }
    }

    /// Replaces the limits of uploads and of accounting at once, and the rest for the next term of the master.
    pub fn replace(&self, flags: &SchedulerFlags) {
        self.flags.send_replace(flags.clone());
        self.uploads.send_replace(flags.uploads.limits());
        self.accounting.send_replace(flags.accounting.retention());
    }

    /// Starts accounting and backups, and runs the scheduler whenever the master leads, unless the flags leave it out.
    ///
    /// # Errors
    /// The port for Marathon's clients cannot be used.
    pub async fn embed(
        &self,
        node: &Node,
        master: &GroupHandle,
        logins: Option<&DaemonPolicy>,
        work_dir: &Path,
        MasterBackups { config, covers_cluster }: MasterBackups,
        zk_port: Option<u16>,
    ) -> Result<()> {
        let flags = self.flags.borrow().clone();
        flags.listen_for_marathon(node).await?;
        let accounting = crate::usage::start(node, master, work_dir, self.accounting.subscribe())?;
        let backups = Backups::start(node, config, master.clone(), accounting.clone());
        let peers = Box::new(crate::uploads::VotingPeers(master.clone()));
        let volume_backups = VolumeBackups::new(node, backups.clone(), peers);
        let own = OwnMaster { node: node.clone(), handle: master.clone() };
        let routes = |install: &mut Install<Stateless>| {
            master.install_settings_routes(install);
            accounting.install_routes(install);
            if covers_cluster {
                backups.install_routes(install);
            }
            volume_backups.clone().install_routes(install);
            prometheus::install_routes(own.clone(), install);
        };
        if !flags.jobs {
            node.spawn_with(router::ACTOR, |_| Stateless, routes)?;
            return Ok(());
        }
        let mut config = JobsConfig {
            disk_profiles: flags.disks.profiles()?,
            adapters: marathon::adapters(),
            courier: Arc::new(Courier { secrets: Some(Box::new(own.clone())), ..Courier::default() }),
            record_keys: Some(Arc::new(own.clone())),
            output_time: flags.keep_output,
            ..JobsConfig::new(node.address().to_string(), flags.jobs_history, master.policy())
        };
        config.ports.local_ip = self.local_ip;
        config.ports.of_daemons.extend(flags.marathon_port.into_iter().chain(zk_port));
        if !config.disk_profiles.is_empty() {
            disks::report_calls(node);
        }
        let service = JobsService::install(node, config.clone(), routes)?;
        volume_backups.start(&service)?;
        crate::job_secrets::connect(master, service.clone());
        service.accept_uploads(crate::uploads::config(master, work_dir, self.uploads.subscribe()))?;
        if let Some(policy) = logins {
            policy.set_job_logins(service.logins());
        }
        let accepts_tokens = logins.is_some();
        let master = master.clone();
        let settings = self.flags.subscribe();
        libactor::task::spawn_local(async move {
            let mut leadership = master.leadership();
            loop {
                let current = leadership.borrow_and_update().clone();
                let flags = settings.borrow().clone();
                service.configure(flags.config(&config, &own));
                service.stand_by(match &current {
                    Leadership::Following { leader } => Some(leader.address()),
                    Leadership::Leading | Leadership::Leaderless => None,
                });
                tokio::select! {
                    biased;
                    changed = leadership.changed() => if changed.is_err() { return },
                    never = lead(&service, &own, accepts_tokens), if current == Leadership::Leading => match never {},
                }
            }
        });
        Ok(())
    }
}

/// Runs the scheduler in the leading master, and informs it of the way in which jobs reach the masters.
async fn lead(service: &JobsService, own: &OwnMaster, accepts_tokens: bool) -> Infallible {
    let publish = async || {
        let masters = own.masters().await.unwrap_or_else(|| vec![own.node.address().to_string()]);
        let authority =
            own.node.security().certificate().map(|certificate| certificate.authority_fingerprint());
        service.set_contact(MasterContact { masters: masters.join(","), authority, accepts_tokens });
    };
    publish().await;
    let follow = async {
        loop {
            own.node.clock().sleep(CONTACT_INTERVAL).await;
            publish().await;
        }
    };
    tokio::select! {
        never = service.run(async |query| own.handle.cluster_changes(query).await) => never,
        never = follow => never,
    }
}
