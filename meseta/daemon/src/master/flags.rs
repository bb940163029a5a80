//! Flags of a master.

use super::super::mesos_flags::{COMMON, DOMAIN, MASTER_SECURITY, PERMISSIONS, SECURITY};
use super::super::security_flags;
use super::super::shared_flags::{
    ADVERTISE_IP_FLAG, ADVERTISE_PORT_FLAG, DAEMON_LOGGING, HOSTNAME_LOOKUP_FLAG, HTTP_LIMITS, LISTEN_IP_FLAG,
};
use super::mesos_flags::MESOS;
use crate::flags::{Flag, FlagGroup, FlagKind};

pub const FLAGS: &[FlagGroup] = &[
    GENERAL,
    MEMBERSHIP,
    ALLOCATION,
    PRIORITIES,
    AGENTS,
    HISTORY,
    super::super::scheduler::EMBEDDED,
    PERMISSIONS,
    DAEMON_LOGGING,
    HTTP_LIMITS,
    security_flags::LOGINS,
    security_flags::MASTER,
    MESOS,
    COMMON,
    SECURITY,
    MASTER_SECURITY,
];

const GENERAL: FlagGroup = FlagGroup {
    title: "General",
    flags: &[
        Flag::new(
            "work_dir",
            FlagKind::Text("DIR"),
            "Directory for the registry; only one master can use it at a time",
        ),
        LISTEN_IP_FLAG,
        Flag::new("port", FlagKind::Port, "Port to listen on; 0 selects any free port").default_value("5050"),
        ADVERTISE_IP_FLAG,
        ADVERTISE_PORT_FLAG,
        Flag::new(
            "worker_threads",
            FlagKind::Number,
            "Threads for the replica and the master, besides the one that serves connections; more than 2 have no effect",
        )
        .default_value("2"),
        Flag::new(
            "hostname",
            FlagKind::Text("NAME"),
            "Host name that the web pages show (default: the name of this host)",
        ),
        HOSTNAME_LOOKUP_FLAG,
        Flag::new("cluster", FlagKind::Text("NAME"), "Name of the cluster that the web pages show"),
        Flag::new("config", FlagKind::Text("FILE"), "TOML file with flags (default: /etc/meseta/master.toml, if it exists)"),
        Flag::new("webui_dir", FlagKind::Text("DIR"), "Serve the web interface from this copy of web/ (default: built in)"),
        Flag::new("hooks", FlagKind::Text("PROGRAM,..."), "Programs that are called for launched tasks and removed agents"),
        Flag::new(
            "flags_dir",
            FlagKind::Text("DIR"),
            "Directory with one file per flag (default: /etc/mesos-master, if it exists)",
        ),
    ],
};

const MEMBERSHIP: FlagGroup = FlagGroup {
    title: "Replication",
    flags: &[
        Flag::new(
            "id",
            FlagKind::Number,
            "ID of this master in its cluster (default: the ID that the work directory records, or 1)",
        ),
        Flag::new(
            "peers",
            FlagKind::Text("ID=HOST:PORT,..."),
            "All masters of a new cluster, including this one (default: this master alone)",
        ),
        Flag::new(
            "join",
            FlagKind::Text("HOST:PORT,..."),
            "Masters of an existing cluster; this master waits until 'meseta masters add' adds it",
        ),
        Flag::new(
            "election_timeout",
            FlagKind::Duration,
            "Replace a leader that is silent for this long, or up to twice as long; 50ms to 1mins",
        )
        .default_value("250ms"),
        Flag::new(
            "registry",
            FlagKind::OneOf(&["replicated_log", "in_memory"]),
            "Storage of the registry: the work directory, or memory for tests",
        )
        .default_value("replicated_log"),
    ],
};

const ALLOCATION: FlagGroup = FlagGroup {
    title: "Offers",
    flags: &[
        Flag::new("allocation_interval", FlagKind::Duration, "Longest time for which a busy master delays offers; free resources are normally offered at once")
            .default_value("1secs"),
        Flag::new(
            "offer_timeout",
            FlagKind::Duration,
            "Rescind offers that are neither accepted nor declined for this long (default: never)",
        ),
Flag::new("contested_offer_timeout", FlagKind::Duration, "Rescind offers that are unanswered for this long if another framework could use them; 0secs: never").default_value("45secs"),
Flag::new("allocator", FlagKind::Text("NAME"), "Allocator: HierarchicalDRF, or a plug-in").default_value("HierarchicalDRF"),
Flag::new("allocator_agent_recovery_factor", FlagKind::Text("0..1"), "If there are quotas, a new leader makes no offers until this share of the agents has returned").default_value("0.8"),
Flag::new("allocator_recovery_timeout", FlagKind::Duration, "Longest time that a new leader waits for these agents").default_value("10mins"),
Flag::new("roles", FlagKind::Text("ROLE,..."), "Roles besides * to which frameworks may subscribe (default: all)"),
        Flag::new(
            "whitelist",
            FlagKind::Text("FILE"),
            "Offer only agents of the hosts in this file, one name in each line; it is read again every 5 seconds (default: all)",
        ),
        DOMAIN,
        Flag::new(
            "require_agent_domain",
            FlagKind::Switch,
            "Reject agents that are started without --domain",
        )
        .default_value("false"),
        Flag::new(
            "offer_constraints_re2_max_mem",
            FlagKind::Size,
            "Maximum memory of a regular expression in the offer constraints of a framework",
        )
        .default_value("4KB"),
        Flag::new(
            "offer_constraints_re2_max_program_size",
            FlagKind::Number,
            "Maximum number of instructions of a regular expression in the offer constraints of a framework",
        )
        .default_value("100"),
        Flag::new("weights", FlagKind::Weights, "Weights of roles; other roles have the weight 1"),
        Flag::new(
            "role_sorter",
            FlagKind::Text("NAME"),
            "Order of the roles: drf (the lowest dominant share first), random, or a plug-in",
        )
        .default_value("drf")
        .aliases(&["user_sorter"]),
        Flag::new(
            "framework_sorter",
            FlagKind::Text("NAME"),
            "Order of the frameworks in a role: drf, random, or a plug-in",
        )
        .default_value("drf"),
        Flag::new(
            "min_allocatable_resources",
            FlagKind::Text("RESOURCES|..."),
            "Offer an agent only if it has at least the resources of one alternative",
        )
        .default_value("cpus:0.01|mem:32"),
        Flag::new(
            "filter_gpu_resources",
            FlagKind::Switch,
            "Offer agents with GPUs only to frameworks with the capability GPU_RESOURCES",
        )
        .default_value("true"),
        Flag::new(
            "fair_sharing_excluded_resource_names",
            FlagKind::Text("NAME,..."),
            "Resources that do not count towards fair shares",
        ),
    ],
};

const PRIORITIES: FlagGroup = FlagGroup {
    title: "Priorities and gangs",
    flags: &[
        Flag::new(
            "priorities",
            FlagKind::Text("ROLE=N,..."),
            "Priorities of roles among their siblings; the highest is offered resources first, and others have 0",
        ),
        Flag::new(
            "max_framework_priority",
            FlagKind::Number,
            "Highest value of the label meseta.priority, which orders the frameworks of a role",
        )
        .default_value("0"),
        Flag::new(
            "placement",
            FlagKind::OneOf(&["random", "pack", "spread"]),
            "Order in which agents are offered: random, the fullest first, or the emptiest first",
        )
        .default_value("random"),
        Flag::new(
            "gang_hold_timeout",
            FlagKind::Duration,
            "Time for which an incomplete gang may hold resources",
        )
        .default_value("5mins"),
        Flag::new(
            "preemption_notice",
            FlagKind::Duration,
            "Let gangs preempt tasks with lower priorities, this long after an inverse offer (default: no preemption)",
        ),
        Flag::new(
            "preemptible_roles",
            FlagKind::Text("ROLE,..."),
            "Roles whose tasks may be preempted even without the label meseta.preemptible",
        ),
    ],
};

const AGENTS: FlagGroup = FlagGroup {
    title: "Agents",
    flags: &[
        Flag::new("agent_ping_timeout", FlagKind::Duration, "Time for an agent to answer a ping")
            .aliases(&["slave_ping_timeout"])
            .default_value("15secs"),
        Flag::new(
            "max_agent_ping_timeouts",
            FlagKind::Number,
            "Mark an agent unreachable after this many unanswered pings",
        )
        .aliases(&["max_slave_ping_timeouts"])
        .default_value("5"),
        Flag::new(
            "agent_reregister_timeout",
            FlagKind::Duration,
            "Time for a disconnected agent to reregister before it is marked unreachable",
        )
        .aliases(&["slave_reregister_timeout"])
        .default_value("10mins"),
        Flag::new(
            "agent_removal_rate_limit",
            FlagKind::Rate,
            "Maximum rate at which agents are marked unreachable, such as 1/10mins (default: unlimited)",
        )
        .aliases(&["slave_removal_rate_limit"]),
        Flag::new(
            "recovery_agent_removal_limit",
            FlagKind::Percent,
            "Stop a new leader, instead of removing agents, if more than this share of them does not reregister",
        )
        .aliases(&["recovery_slave_removal_limit"])
        .default_value("100%"),
    ],
};

const HISTORY: FlagGroup = FlagGroup {
    title: "History and subscribers",
    flags: &[
        Flag::new(
            "registry_gc_interval",
            FlagKind::Duration,
            "Interval at which old unreachable and gone agents are removed from the registry",
        )
        .default_value("15mins"),
        Flag::new(
            "registry_max_agent_age",
            FlagKind::Duration,
            "Time for which the registry keeps unreachable and gone agents",
        )
        .default_value("2weeks"),
        Flag::new(
            "registry_max_agent_count",
            FlagKind::Number,
            "Maximum number of unreachable agents in the registry, and of gone agents",
        )
        .default_value("102400"),
        Flag::new(
            "max_completed_frameworks",
            FlagKind::Number,
            "Maximum number of completed frameworks to keep",
        )
        .default_value("50"),
        Flag::new(
            "max_completed_tasks_per_framework",
            FlagKind::Number,
            "Maximum number of completed tasks to keep per framework",
        )
        .default_value("1000"),
        Flag::new(
            "max_unreachable_tasks_per_framework",
            FlagKind::Number,
            "Maximum number of unreachable tasks to keep per framework",
        )
        .default_value("1000"),
        Flag::new(
            "max_operator_event_stream_subscribers",
            FlagKind::Number,
            "Maximum number of event streams of the operator API; a further one replaces the oldest",
        )
        .default_value("1000"),
    ],
};
