//! The scheduler of jobs: within a master, or apart as `meseta cluster scheduler`.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use access::messages::CLIENT;
use access::{AccessPolicy, Acls, Requirement, SharedPolicy, Subject};
use anyhow::Result;
use api::cluster::{CHANGES, ClusterQuery, ClusterUpdate};
use api::job_file::Workplace;
use api::jobs::JobDefaults;
use backup::{BackupConfig, Backups, VolumeBackups};
use clap::Args;
use cli::connection::ConnectionArgs;
use cli::exit::usage;
use cli::output::print;
use client::Client;
use jobs::core::{ClusterRange, MasterContact, PortSettings, ShareSettings};
use jobs::delivery::Courier;
use jobs::discovery::prometheus::{self, DaemonDirectory as _};
use jobs::shell::{JobsConfig, JobsService};
use libactor::http::{HttpResponse, StatusCode};
use libactor::security::NodeRole;
use libactor::{Install, Node, Stateless};
use master::GroupHandle;
use protocol::notation::ByteSize;
use protocol::{Ranges, Scalar};
use registry::replication::Leadership;

use crate::disks::{self, DiskFlags};
use crate::flags::parsers::{SecretFile, duration, ip_address, port, port_ranges};
use crate::flags::{InvalidFlag, invalid};
use crate::monitoring::{NotificationFlags, OwnMaster};
use crate::node::listen::{AddressFlags, ListenConfig};
use crate::node::logins::{PermissionFlags, passwords};
use crate::node::policy::{DaemonPolicy, LoginRules};
use crate::process;
use crate::process::logging::LogFlags;
use crate::process::signals::TerminationSignals;
use crate::program::Program;
use crate::uploads::UploadFlags;
use crate::usage::AccountingFlags;

/// Port of a scheduler that runs apart. Source: Marathon.
const DEFAULT_PORT: u16 = 8080;
/// Time for which a scheduler that runs apart lists ended jobs, as that of a master does.
const DEFAULT_HISTORY: Duration = Duration::from_secs(7 * 86_400);
/// Interval in which the leader reads the addresses and the authority that new jobs receive.
const CONTACT_INTERVAL: Duration = Duration::from_secs(5);
/// Interval in which a scheduler that runs apart reads the policy of the masters.
const POLICY_INTERVAL: Duration = Duration::from_millis(500);

/// Flags for the way in which fair share counts use.
#[derive(Debug, Args)]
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
}

impl ShareFlags {
    /// Returns the settings, with the defaults for the absent flags.
    pub fn settings(&self) -> ShareSettings {
        let default = ShareSettings::default();
        ShareSettings {
            half_life: self.share_half_life.unwrap_or(default.half_life),
            gpu_cost: self.share_gpu_cost.unwrap_or(default.gpu_cost),
            gigabyte_cost: self.share_mem_cost.unwrap_or(default.gigabyte_cost),
        }
    }
}

/// The flags that the scheduler has both in a master and as a process of its own.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct CommonSchedulerFlags {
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
}

/// Flags of a master for the scheduler that it runs.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Jobs")]
pub struct EmbeddedSchedulerFlags {
    /// Run the built-in job scheduler while this master is the leader.
    #[arg(long, default_value_t = true)]
    pub jobs: bool,
    /// How long to keep listing finished jobs and tasks; --gc_delay on the agents controls how long their logs are
    /// kept.
    #[arg(long, value_name = "DURATION", default_value = "1weeks", value_parser = duration)]
    jobs_history: Duration,
    /// Additional HTTP port, such as 8080 for Marathon clients (default: none).
    #[arg(long, value_name = "PORT", value_parser = port)]
    marathon_port: Option<u16>,
    /// Maximum amount of data that each principal may keep in the framework store.
    #[arg(long, value_name = "SIZE", default_value = "8MB")]
    pub store_quota: ByteSize,
    #[command(flatten)]
    pub common: CommonSchedulerFlags,
    #[command(flatten)]
    accounting: AccountingFlags,
    #[command(flatten)]
    uploads: UploadFlags,
    #[command(flatten)]
    notifications: NotificationFlags,
}

impl EmbeddedSchedulerFlags {
    /// Checks the flags that depend on each other.
    ///
    /// # Errors
    /// The flags for notifications or disks are invalid, or have no effect.
    pub fn check(&self) -> Result<(), InvalidFlag> {
        if !self.jobs && self.notifications.are_set() {
            return Err(invalid(
                "jobs",
                "the scheduler sends the notifications; give their flags to 'meseta cluster scheduler'",
            ));
        }
        for (flag, is_set, duty) in [
            ("default_partition", self.common.default_partition.is_some(), "places the jobs"),
            ("cluster_network", self.common.cluster_network.is_some(), "assigns the addresses"),
            ("service_ports", self.common.service_ports.is_some(), "assigns the ports"),
            ("daemon_ports", !self.common.daemon_ports.is_empty(), "assigns the ports"),
            ("disk_profiles", !self.common.disks.profiles()?.is_empty(), "manages the disks"),
            ("workplace", self.common.workplace.is_some(), "publishes the default"),
        ] {
            if is_set && !self.jobs {
                return Err(invalid(
                    flag,
                    format!("the scheduler {duty}; give the flag to 'meseta cluster scheduler'"),
                ));
            }
        }
        self.notifications.courier(None).map(drop)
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
        backups: Option<BackupConfig>,
        zk_port: Option<u16>,
    ) -> Result<()> {
        if let Some(port) = self.marathon_port {
            if !self.jobs {
                return Err(
                    invalid("marathon_port", "it needs the scheduler of jobs; remove --no-jobs").into()
                );
            }
            let address = SocketAddr::new(node.bound_address().ip(), port);
            node.listen_also(address).await.map_err(|error| invalid("marathon_port", error))?;
        }
        let accounting = self.accounting.start(node, master, work_dir)?;
        let backups = backups.map(|config| Backups::start(node, config, master.clone(), accounting.clone()));
        let peers = Box::new(crate::uploads::VotingPeers(master.clone()));
        let volume_backups = backups.clone().map(|backups| VolumeBackups::new(node, backups, peers));
        let own = OwnMaster { node: node.clone(), handle: master.clone() };
        let courier = self.notifications.courier(Some(Box::new(own.clone())))?;
        let routes = |install: &mut Install<Stateless>| {
            accounting.install_routes(install);
            if let Some(backups) = backups {
                backups.install_routes(install);
            }
            if let Some(backups) = volume_backups.clone() {
                backups.install_routes(install);
            }
            prometheus::install_routes(own.clone(), install);
        };
        if !self.jobs {
            node.spawn_with(router::ACTOR, |_| Stateless, routes)?;
            return Ok(());
        }
        let mut config =
            config(node.address().to_string(), self.jobs_history, &self.common, master.policy(), courier)?;
        config.ports.of_daemons.extend(self.marathon_port.into_iter().chain(zk_port));
        let service = install(node, config, routes)?;
        if let Some(backups) = volume_backups {
            backups.start(&service)?;
        }
        crate::job_secrets::connect(master, service.clone());
        service.accept_uploads(self.uploads.config(master, work_dir))?;
        if let Some(policy) = logins {
            policy.set_job_logins(service.logins());
        }
        let accepts_tokens = logins.is_some();
        let master = master.clone();
        libactor::task::spawn_local(async move {
            let mut leadership = master.leadership();
            loop {
                let current = leadership.borrow_and_update().clone();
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

/// Installs the scheduler with its disk profiles and the range of its network.
fn install(
    node: &Node,

    config: JobsConfig,
    routes: impl FnOnce(&mut Install<Stateless>),
) -> Result<Arc<JobsService>> {
    if !config.disk_profiles.is_empty() {
        disks::report_calls(node);
    }
    Ok(JobsService::install(node, config, routes)?)
}

fn config(
    masters: String,
    history: Duration,
    flags: &CommonSchedulerFlags,
    policy: SharedPolicy,
    courier: Arc<Courier>,
) -> Result<JobsConfig, InvalidFlag> {
    Ok(JobsConfig {
        shares: flags.shares.settings(),
        default_partition: flags.default_partition.clone(),
        defaults: JobDefaults { workplace: flags.workplace.unwrap_or_default(), ..JobDefaults::default() },
        masters,
        history,
        policy,
        courier,
        disk_profiles: flags.disks.profiles()?,
        cluster_range: flags.cluster_network.unwrap_or_default(),
        ports: PortSettings {
            of_services: flags.service_ports.clone().unwrap_or_else(|| PortSettings::default().of_services),
            of_daemons: flags.daemon_ports.iter().copied().collect(),
        },
        adapters: marathon::adapters(),
    })
}

async fn changes_over_http(client: Client, query: ClusterQuery) -> Result<ClusterUpdate> {
    Ok(tokio::task::spawn_blocking(move || client.get_with(CHANGES, &query)).await??)
}

async fn policy_over_http(client: Client, local_acls: Arc<Acls>) -> Result<AccessPolicy> {
    let policy =
        tokio::task::spawn_blocking(move || client.get::<AccessPolicy>(api::teams::POLICY)).await??;
    Ok(AccessPolicy { local_acls, ..policy })
}

/// Copies the policy of the masters. While none answers, the last one applies, and no change can be stored anyway.
async fn follow_policy(client: Client, policy: SharedPolicy) -> Infallible {
    let mut has_failed = false;
    loop {
        client.clock().sleep(POLICY_INTERVAL).await;
        let result = policy_over_http(client.clone(), policy.current().local_acls).await;
        let had_failed = std::mem::replace(&mut has_failed, result.is_err());
        match result {
            Ok(current) => policy.set(current),
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!("continuing with the last policy: {error}"),
        }
    }
}

/// Run a separate job scheduler, for masters with --no-jobs.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Scheduler")]
pub struct SchedulerFlags {
    /// IP address to listen on (default: 127.0.0.1, or all addresses if the masters are on other hosts).
    #[arg(long, value_name = "ADDRESS", value_parser = ip_address)]
    ip: Option<IpAddr>,
    /// IP address that other hosts use to reach this process (default: the listening address, or this host's
    /// address).
    #[arg(long, value_name = "ADDRESS", value_parser = ip_address)]
    advertise_ip: Option<IpAddr>,
    /// Port to listen on (default: 8080).
    #[arg(long, value_name = "PORT", value_parser = port)]
    port: Option<u16>,
    /// How long to keep listing finished jobs and tasks (default: 1weeks).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    jobs_history: Option<Duration>,
    /// Passwords for HTTP clients, in the same format as for a master. On this host, you and root need no password.
    #[arg(long, value_name = "FILE")]
    credentials: Option<SecretFile>,
    /// Let everyone who reaches the port run commands on the cluster.
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    common: CommonSchedulerFlags,
    #[command(flatten)]
    permissions: PermissionFlags,
    #[command(flatten)]
    notifications: NotificationFlags,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    log: LogFlags,
}

impl SchedulerFlags {
    /// Runs the scheduler until a signal ends it. If the masters run one and no flag of the daemon is set,
    /// the command is the plural of `job`, and lists the jobs.
    ///
    /// # Errors
    /// The masters run a scheduler themselves, reject the login, or cannot be reached.
    pub fn run(self, program: &Program) -> Result<ExitCode> {
        self.log.start("jobs")?;
        let client = self.connection.connect()?;
        if client.has_scheduler()? {
            if self.configures_daemon() {
                return Err(usage(
                    "the masters run the scheduler themselves. To list the jobs, use 'meseta status'; to run it \
                     here, give them --no-jobs",
                ));
            }
            print(&cli::tasks::job_listing(&client)?.text());
            return Ok(ExitCode::SUCCESS);
        }
        if client.tokens().is_err_and(|error| error.is_denied()) {
            return Err(usage("the scheduler acts for all users, and needs a token with the role admin"));
        }
        process::block_on_as_client(self.serve(client, program))
    }

    fn configures_daemon(&self) -> bool {
        let has_address = self.ip.is_some() || self.advertise_ip.is_some() || self.port.is_some();
        has_address
            || self.jobs_history.is_some()
            || self.common.default_partition.is_some()
            || self.common.cluster_network.is_some()
            || self.common.service_ports.is_some()
            || !self.common.daemon_ports.is_empty()
            || self.common.shares.settings() != ShareSettings::default()
            || self.notifications.are_set()
            || self.common.disks.disk_profiles.is_some()
            || self.common.workplace.is_some()
            || self.insecure
            || self.permissions.acls.is_some()
            || self.log.output.file("jobs").is_some()
    }

    fn listen_config(&self, client: &Client) -> Result<ListenConfig> {
        let address = AddressFlags::of_ip(self.ip, self.advertise_ip);
        let masters = self.connection.master.as_ref().map_or(&[][..], |masters| &masters.0);
        let mut listen = ListenConfig::new(&address, self.port.unwrap_or(DEFAULT_PORT), masters)?;
        if !self.insecure {
            let passwords = passwords("credentials", &self.credentials)?;
            listen.policy =
                Some(Arc::new(DaemonPolicy::new(LoginRules { passwords, ..LoginRules::new("master") })));
        }
        let names = self.advertise_ip.iter().map(ToString::to_string).collect();
        listen.role = Some(NodeRole {
            role: CLIENT.to_owned(),
            token: client.token().cloned(),
            names,
            directory: None,
        });
        Ok(listen)
    }

    async fn serve(self, client: Client, program: &Program) -> Result<ExitCode> {
        let masters = client.masters();
        let local_acls = self.permissions.acls(self.insecure)?;
        let policy = SharedPolicy::new(policy_over_http(client.clone(), local_acls).await?);
        let following = follow_policy(client.without_retries(), policy.clone());
        let config = config(
            masters.join(","),
            self.jobs_history.unwrap_or(DEFAULT_HISTORY),
            &self.common,
            policy.clone(),
            self.notifications.courier(None)?,
        )?;
        let mut signals = TerminationSignals::listen()?;
        let node = self.listen_config(&client)?.bind("", &program.version).await?;
        let login = client.clone();
        let certificate = tokio::task::spawn_blocking(move || login.certificate_for_driver(&masters)).await?;
        if let Some(certificate) = certificate {
            node.security().set_certificate(certificate)?;
        }
        node.authorize_http(move |request| {
            // The scheduler checks the requests for its actors itself.
            if !request.actor.is_empty() {
                return None;
            }
            let subject = Subject::new(request.identity.role(), request.identity.principal());
            let requirement = Requirement::of_node(&request.path, !request.query.is_empty());
            Some(HttpResponse::text(
                StatusCode::FORBIDDEN,
                requirement.check(&policy.current(), &subject).err()?,
            ))
        });
        let service = install(&node, config, |_| {})?;
        tracing::info!("scheduler listening on {}", node.address());
        let mut has_failed = false;
        let changes = async |query| {
            let result = changes_over_http(client.clone(), query).await;
            let had_failed = std::mem::replace(&mut has_failed, result.is_err());
            if !had_failed && let Err(error) = &result {
                tracing::warn!("cannot read the changes of the cluster: {error}");
            }
            result.ok()
        };
        tokio::select! {
            never = service.run(changes) => match never {},
            never = following => match never {},
            never = crate::job_secrets::poll(client.without_retries(), &service) => match never {},
            signal = signals.next() => tracing::info!(signal, "shutting down; the tasks continue"),
        }
        node.shutdown().await;
        Ok(ExitCode::SUCCESS)
    }
}
