//! Flags of an agent.

mod containers;
mod sandboxes;

use super::super::mesos_flags::{AGENT_SECURITY, COMMON, DOMAIN, PERMISSIONS, SECURITY};
use super::super::security_flags;
use super::super::shared_flags::{
    ADVERTISE_IP_FLAG, ADVERTISE_PORT_FLAG, DAEMON_LOGGING, HOSTNAME_LOOKUP_FLAG, HTTP_LIMITS,
    LISTEN_IP_FLAG, MASTERS_FLAG,
};
use super::mesos_flags;
use crate::flags::{Flag, FlagGroup, FlagKind};

pub(super) const FLAGS: &[FlagGroup] = &[
    GENERAL,
    EXECUTORS,
    RECOVERY,
    containers::CONTAINERS,
    super::images::IMAGES,
    super::images::NETWORKS,
    containers::CGROUPS,
    containers::PRIVILEGES,
    containers::GPUS,
    super::oversubscription::FLAGS,
    sandboxes::FETCHER,
    sandboxes::SANDBOXES,
    sandboxes::OUTPUT,
    sandboxes::PORTS,
    PERMISSIONS,
    DAEMON_LOGGING,
    HTTP_LIMITS,
    security_flags::LOGINS,
    security_flags::AGENT,
    mesos_flags::CONTAINERS,
    mesos_flags::OTHERS,
    super::plugins::FLAGS,
    COMMON,
    SECURITY,
    AGENT_SECURITY,
];

const GENERAL: FlagGroup = FlagGroup {
    title: "General",
    flags: &[
        MASTERS_FLAG,
        Flag::new(
            "work_dir",
            FlagKind::Text("DIR"),
            "Directory for sandboxes and the checkpoint of the agent",
        ),
        LISTEN_IP_FLAG,
        Flag::new("port", FlagKind::Port, "Port to listen on; 0 selects any free port").default_value("5051"),
        ADVERTISE_IP_FLAG,
        ADVERTISE_PORT_FLAG,
        Flag::new("hostname", FlagKind::Text("NAME"), "Host name in offers (default: the name of this host)"),
        HOSTNAME_LOOKUP_FLAG,
        Flag::new(
            "resources",
            FlagKind::Resources,
            "Resources to offer, such as cpus:4;mem:2048, or Mesos's JSON format; the others are detected",
        ),
        Flag::new("attributes", FlagKind::Attributes, "Agent attributes, for example rack:r1;zone:a"),
        DOMAIN,
        Flag::new("default_role", FlagKind::Text("ROLE"), "Role of resources without a role")
            .default_value("*"),
        Flag::new(
            "registration_backoff_factor",
            FlagKind::Duration,
            "Maximum delay before the second attempt to register; it doubles with each attempt, up to 1mins",
        )
        .default_value("1secs"),
        Flag::new(
            "config",
            FlagKind::Text("FILE"),
            "TOML file with flags (default: /etc/meseta/agent.toml, if it exists)",
        ),
        Flag::new(
            "flags_dir",
            FlagKind::Text("DIR"),
            "Directory with one file per flag (default: /etc/mesos-agent and /etc/mesos-slave, if they exist)",
        ),
    ],
};

const EXECUTORS: FlagGroup = FlagGroup {
    title: "Executors",
    flags: &[
        Flag::new("executor_registration_timeout", FlagKind::Duration, "Time for an executor to register")
            .default_value("1mins"),
        Flag::new(
            "executor_shutdown_grace_period",
            FlagKind::Duration,
            "Time for an executor to shut down before it is killed",
        )
        .default_value("5secs"),
        Flag::new(
            "executor_environment_variables",
            FlagKind::Text("NAME=VALUE,..."),
            "Environment variables for all executors and their tasks; also as a JSON object",
        ),
        Flag::new("switch_user", FlagKind::Switch, "Run tasks as the user that they request; needs root")
            .default_value("true"),
    ],
};

const RECOVERY: FlagGroup = FlagGroup {
    title: "Recovery",
    flags: &[
        Flag::new(
            "recover",
            FlagKind::OneOf(&["reconnect", "cleanup"]),
            "What to do with the executors of the previous agent process: reconnect to them; or kill them, report it, \
             unregister and exit. The next start after a cleanup registers a new agent",
        )
        .default_value("reconnect"),
        Flag::new(
            "strict",
            FlagKind::Switch,
            "Exit if the checkpoint is damaged; with --no-strict, set the unreadable part aside and continue",
        )
        .default_value("true"),
        Flag::new(
            "reconfiguration_policy",
            FlagKind::OneOf(&["equal", "additive", "compatible"]),
            "Changes of resources and attributes that a restart may make: none; additions; or any, as long as the running \
             tasks fit",
        )
        .default_value("compatible"),
        Flag::new(
            "recovery_timeout",
            FlagKind::Duration,
            "Time that executors wait for a stopped agent to restart, if their framework uses checkpoints",
        )
        .default_value("15mins"),
        Flag::new(
            "executor_reregistration_timeout",
            FlagKind::Duration,
            "Time for executors to reregister with a restarted agent",
        )
        .default_value("2secs"),
    ],
};
