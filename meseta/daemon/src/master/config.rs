//! Flags for offers, agents, history and logins, and their effect on the configuration of the master.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use master::core::MasterConfig;
use protocol::notation::{Percent, Rate};

use crate::flags::parsers::{SecretFile, duration, positive_duration, positive_number};
use crate::flags::{InvalidFlag, invalid};
use crate::node::DomainFlag;
use crate::node::logins::passwords;
use crate::node::policy::{LoginRules, ProtectedRealms};

/// Flags that decide when resources are offered, and from which agents.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Offers")]
pub struct OfferFlags {
    /// How long a busy master may delay offers; free resources are normally offered immediately.
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = positive_duration)]
    allocation_interval: Duration,
    /// Rescind offers that are neither accepted nor declined for this long (default: never).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    offer_timeout: Option<Duration>,
    /// Rescind an offer that goes unanswered for this long if another framework could use it; 0secs disables this.
    #[arg(long, value_name = "DURATION", default_value = "45secs", value_parser = duration)]
    contested_offer_timeout: Duration,
    /// Use only agents whose hosts are listed in this file, one per line; the file is reloaded every 5 seconds
    /// (default: all).
    #[arg(long, value_name = "FILE")]
    whitelist: Option<String>,
    /// Region and zone of this host: {"fault_domain": {"region": {"name": "R"}, "zone": {"name": "Z"}}}.
    #[arg(long, value_name = "JSON")]
    domain: Option<DomainFlag>,
    /// Reject agents that are started without --domain.
    #[arg(long)]
    require_agent_domain: bool,
    /// Stop offering an agent while it runs this many executors; each command task has one (default: unlimited).
    #[arg(long, value_name = "N", value_parser = positive_number::<usize>, alias = "max_executors_per_slave")]
    max_executors_per_agent: Option<usize>,
}

impl OfferFlags {
    /// Applies the flags to the configuration of a master.
    pub fn apply(&self, config: &mut MasterConfig) {
        config.allocation_interval = self.allocation_interval;
        config.offer_timeout = self.offer_timeout;
        config.contested_offer_timeout = Some(self.contested_offer_timeout).filter(|time| !time.is_zero());
        config.domain = DomainFlag::of(&self.domain);
        config.require_agent_domain = self.require_agent_domain;
        config.max_executors_per_agent = self.max_executors_per_agent;
    }

    /// Returns the file with the hosts whose agents are offered. `*` stands for all hosts.
    pub(super) fn whitelist(&self) -> Result<Option<PathBuf>, InvalidFlag> {
        let Some(path) = self.whitelist.as_deref().filter(|path| !["", "*"].contains(path)) else {
            return Ok(None);
        };
        match std::fs::File::open(path) {
            Ok(_) => Ok(Some(path.into())),
            Err(error) => Err(invalid("whitelist", format!("cannot read the file: {error}"))),
        }
    }
}

/// Flags that decide when an agent is marked unreachable.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Agents")]
pub struct AgentHealthFlags {
    /// How long to wait for an agent to answer a ping.
    #[arg(long, value_name = "DURATION", default_value = "15secs")]
    #[arg(value_parser = positive_duration, alias = "slave_ping_timeout")]
    agent_ping_timeout: Duration,
    /// Mark an agent unreachable after this many unanswered pings.
    #[arg(long, value_name = "N", default_value = "5")]
    #[arg(value_parser = positive_number::<u32>, alias = "max_slave_ping_timeouts")]
    max_agent_ping_timeouts: u32,
    /// How long a disconnected agent has to reregister before it is marked unreachable.
    #[arg(long, value_name = "DURATION", default_value = "10mins")]
    #[arg(value_parser = duration, alias = "slave_reregister_timeout")]
    agent_reregister_timeout: Duration,
    /// Maximum rate at which agents are marked unreachable, such as 1/10mins (default: unlimited).
    #[arg(long, value_name = "N/DURATION", alias = "slave_removal_rate_limit")]
    agent_removal_rate_limit: Option<Rate>,
    /// If more than this percentage of agents fails to reregister, a new leader exits instead of removing them.
    #[arg(long, value_name = "PERCENT", default_value = "100%", alias = "recovery_slave_removal_limit")]
    recovery_agent_removal_limit: Percent,
}

impl AgentHealthFlags {
    /// Applies the flags to the configuration of a master.
    pub fn apply(&self, config: &mut MasterConfig) {
        config.agent_ping_timeout = self.agent_ping_timeout;
        config.max_agent_ping_timeouts = self.max_agent_ping_timeouts;
        config.agent_reregister_timeout = self.agent_reregister_timeout;
        config.agent_removal_rate_limit = self.agent_removal_rate_limit.map(|rate| (rate.permits, rate.per));
        config.recovery_agent_removal_limit =
            u32::try_from(self.recovery_agent_removal_limit.of(100)).unwrap_or(100);
    }
}

/// Flags that limit how much a master remembers, and how many clients follow its events.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "History and subscribers")]
pub struct HistoryFlags {
    /// How often to remove old records of unreachable and gone agents from the registry.
    #[arg(long, value_name = "DURATION", default_value = "15mins", value_parser = positive_duration)]
    registry_gc_interval: Duration,
    /// How long the registry remembers gone agents.
    #[arg(long, value_name = "DURATION", default_value = "2weeks", value_parser = duration)]
    registry_max_agent_age: Duration,
    /// Maximum number of unreachable agents that the registry remembers; the same limit applies to gone agents.
    #[arg(long, value_name = "N", default_value = "102400")]
    registry_max_agent_count: usize,
    /// Maximum number of completed frameworks to keep.
    #[arg(long, value_name = "N", default_value = "50")]
    max_completed_frameworks: usize,
    /// Maximum number of completed tasks to keep per framework.
    #[arg(long, value_name = "N", default_value = "1000")]
    max_completed_tasks_per_framework: usize,
    /// Maximum number of unreachable tasks to keep per framework.
    #[arg(long, value_name = "N", default_value = "1000")]
    max_unreachable_tasks_per_framework: usize,
    /// Maximum number of operator API event streams; at the limit, a new stream replaces the oldest.
    #[arg(long, value_name = "N", default_value = "1000")]
    pub max_operator_event_stream_subscribers: usize,
    /// Whether to publish about sixty metrics for each framework, including the completed ones.
    #[arg(long, default_value_t = true)]
    publish_per_framework_metrics: bool,
}

impl HistoryFlags {
    /// Applies the limits of the history to the configuration of a master.
    pub fn apply(&self, config: &mut MasterConfig) {
        config.registry_gc_interval = self.registry_gc_interval;
        config.registry_max_agent_age = self.registry_max_agent_age;
        config.registry_max_agent_count = self.registry_max_agent_count;
        config.max_completed_frameworks = self.max_completed_frameworks;
        config.max_completed_tasks_per_framework = self.max_completed_tasks_per_framework;
        config.max_unreachable_tasks_per_framework = self.max_unreachable_tasks_per_framework;
        config.publish_per_framework_metrics = self.publish_per_framework_metrics;
    }
}

/// Flags for the logins of frameworks and of Mesos's agents.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Security")]
pub struct LoginRequirementFlags {
    /// File of names and passwords for agents, frameworks and HTTP clients, in Mesos's format.
    #[arg(long, value_name = "FILE")]
    credentials: Option<SecretFile>,
    /// Whether frameworks must log in to use the scheduler API (default: true).
    #[arg(long)]
    authenticate_http_frameworks: Option<bool>,
    /// Whether Apache Mesos drivers must log in with --credentials (default: yes, unless they run as this user on
    /// this host).
    #[arg(long, alias = "authenticate")]
    authenticate_frameworks: Option<bool>,
    /// Whether Apache Mesos agents must log in with --credentials (default: yes, unless they run as this user on
    /// this host).
    #[arg(long, alias = "authenticate_slaves")]
    authenticate_agents: Option<bool>,
}

impl LoginRequirementFlags {
    /// Returns the rules for HTTP clients that follow from these flags.
    ///
    /// # Errors
    /// The file with the passwords is not valid.
    pub fn rules(&self) -> Result<LoginRules, InvalidFlag> {
        let mut rules = LoginRules::new("master");
        rules.expects_certificate = true;
        self.protect(&mut rules.protected);
        rules.passwords = passwords("credentials", &self.credentials)?;
        Ok(rules)
    }

    /// Applies the flag that requires a login for the scheduler API.
    pub fn protect(&self, protected: &mut ProtectedRealms) {
        protected.schedulers = self.authenticate_http_frameworks.unwrap_or(true);
    }

    /// Applies the flags for clients of libprocess to the configuration of a master.
    ///
    /// # Errors
    /// A flag requires a login although the master is open to everyone, or waives one that teams need.
    pub fn apply(&self, is_insecure: bool, config: &mut MasterConfig) -> Result<(), InvalidFlag> {
        let separates_teams = !is_insecure && config.rules.model == access::PermissionModel::Teams;
        for (flag, is_required) in [
            ("authenticate_http_frameworks", self.authenticate_http_frameworks),
            ("authenticate_frameworks", self.authenticate_frameworks),
            ("authenticate_agents", self.authenticate_agents),
        ] {
            if separates_teams && is_required == Some(false) {
                let problem = "clients without a login could reach the tasks of every team; give them passwords \
                               with --credentials, or add --permissions=mesos";
                return Err(invalid(flag, problem));
            }
        }
        let checked = |flag, is_required: Option<bool>| {
            if is_insecure && is_required == Some(true) {
                return Err(invalid(flag, "with --insecure, nobody has to log in; remove one of the two"));
            }
            Ok(is_required)
        };
        config.authenticate_frameworks = checked("authenticate_frameworks", self.authenticate_frameworks)?;
        config.authenticate_agents = checked("authenticate_agents", self.authenticate_agents)?;
        Ok(())
    }
}
