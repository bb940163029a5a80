//! Flags of Mesos 1.11 that Meseta does not need or does not support, as far as both daemons have them. A daemon accepts those
//! that request nothing, and rejects the others with advice: an operator who has configured a protection must not get a
//! cluster without it.

pub use crate::flags::NO_MODULES;
use crate::flags::{Flag, FlagGroup, FlagKind};

/// Flag for the fault domain of both daemons.
pub const DOMAIN: Flag = Flag::new(
    "domain",
    FlagKind::Text("JSON"),
    r#"Region and zone of this host: {"fault_domain": {"region": {"name": "R"}, "zone": {"name": "Z"}}}"#,
);

/// Permissions of both daemons.
pub const PERMISSIONS: FlagGroup = FlagGroup {
    title: "Permissions",
    flags: &[
        Flag::new(
            "acls",
            FlagKind::Acls,
            "Who may do what, in the JSON format of Mesos, or a file with it (default: no restrictions within a role)",
        ),
        Flag::unsupported("authorizers", &["local"], NO_MODULES).aliases(&["authorizer"]),
    ],
};

/// Security settings of both daemons.
pub const SECURITY: FlagGroup = FlagGroup {
    title: "Security settings of Mesos that must have their default",
    flags: &[Flag::unsupported(
        "firewall_rules",
        &[],
        "No endpoint can be disabled yet; block its path in a proxy, then remove the flag",
    )],
};

/// Security settings of masters.
pub const MASTER_SECURITY: FlagGroup = FlagGroup {
    title: "Security settings of Mesos's masters that need their default, or do nothing",
    flags: &[
        Flag::unsupported("authenticators", &["crammd5"], NO_MODULES),
        Flag::unsupported("http_framework_authenticators", &["basic"], NO_MODULES),
        Flag::fixed_switch(
            "root_submissions",
            true,
            "Frameworks of root can't be rejected yet; restrict the access to the port, then remove the flag",
        ),
        Flag::unsupported("rate_limits", &[], "The calls of frameworks are not limited yet; remove the flag"),
    ],
};

/// Security settings of agents.
pub const AGENT_SECURITY: FlagGroup = FlagGroup {
    title: "Security settings of Mesos's agents that must have their default",
    flags: &[
        Flag::unsupported("authenticatee", &["crammd5"], NO_MODULES),
        Flag::unsupported(
            "secret_resolver",
            &[],
            "The masters store secrets; add them with 'meseta secret', then remove the flag",
        ),
        Flag::fixed_switch(
            "http_executor_domain_sockets",
            false,
            "Executors connect to the port of the agent; remove the flag",
        ),
        Flag::unsupported(
            "domain_socket_location",
            &[],
            "Executors connect to the port of the agent; remove the flag",
        ),
    ],
};

/// Further flags of both daemons.
pub const COMMON: FlagGroup = FlagGroup {
    title: "Further flags of Mesos that have no effect, or must have their default",
    flags: &[
        Flag::ineffective("logbufsecs", "Log lines are written at once"),
        Flag::ineffective_switch("initialize_driver_logging", "Drivers log as their program configures it"),
        Flag::unsupported("modules", &[], NO_MODULES),
        Flag::unsupported("modules_dir", &[], NO_MODULES),
        Flag::unsupported("master_detector", &[], NO_MODULES),
        Flag::unsupported(
            "ip_discovery_command",
            &[],
            "Run the command yourself and pass its output: --ip=$(COMMAND)",
        ),
        Flag::fixed_switch(
            "memory_profiling",
            false,
            "The memory of a running process can't be profiled; remove the flag",
        ),
        Flag::ineffective(
            "zk_session_timeout",
            "Meseta does not use ZooKeeper; --election_timeout of the masters sets the time after which a silent leader is \
             replaced",
        ),
    ],
};
