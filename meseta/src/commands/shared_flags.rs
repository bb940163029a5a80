//! Flags that several commands have.

use crate::flags::{Flag, FlagGroup, FlagKind};

/// Cluster that a command connects to.
pub const MASTER_FLAG: Flag = Flag::new(
    "master",
    FlagKind::Text("HOST:PORT,..."),
    "Masters of the cluster; one is enough (default: those of the context, or the master of this host)",
);

pub const CONTEXT_FLAG: Flag = Flag::new(
    "context",
    FlagKind::Text("CONTEXT"),
    "Cluster and login to use (default: MESETA_CONTEXT, or the current context)",
);

/// Masters that agents and frameworks register with.
pub const MASTERS_FLAG: Flag = Flag::new(
    "master",
    FlagKind::Text("HOST:PORT,..."),
    "Masters of the cluster; one that answers is enough to find the others",
);

pub const JSON_FLAG: Flag =
    Flag::new("json", FlagKind::Switch, "Print JSON instead of a table").default_value("false");

/// Time for which a command looks for the leader: longer than an election takes.
pub const LEADER_TIMEOUT_FLAG: Flag = Flag::new(
    "timeout",
    FlagKind::Duration,
    "Time to look for a leading master; if set, also while no master runs",
)
.default_value("30secs");

pub const LISTEN_IP_FLAG: Flag = Flag::new(
    "ip",
    FlagKind::Text("ADDRESS"),
    "IP address to listen on (default: 127.0.0.1, or all addresses if the masters are on other hosts)",
);

pub const ADVERTISE_IP_FLAG: Flag = Flag::new(
    "advertise_ip",
    FlagKind::Text("ADDRESS"),
    "IP address at which other hosts reach this process (default: the address it listens on, or that of this host)",
);

pub const ADVERTISE_PORT_FLAG: Flag = Flag::new(
    "advertise_port",
    FlagKind::Port,
    "Port at which other hosts reach this process (default: --port)",
);

pub const HOSTNAME_LOOKUP_FLAG: Flag = Flag::new(
    "hostname_lookup",
    FlagKind::Switch,
    "Use the name of this host if --hostname is not set; with --no-hostname_lookup, its IP address",
)
.default_value("true");

pub const QUIET_FLAG: Flag = Flag::new("quiet", FlagKind::Switch, "Log errors only").default_value("false");

pub const LOG_DIR_FLAG: Flag = Flag::new(
    "log_dir",
    FlagKind::Text("DIR"),
    "Directory for log files; warnings and errors also go to standard error (default: log only to standard error)",
);

const LOGGING_LEVEL_FLAG: Flag = Flag::new(
    "logging_level",
    FlagKind::Text("LEVEL"),
    "INFO, WARNING, ERROR or DEBUG, or levels of modules such as libactor=debug,info",
);

/// Log flags of a master or an agent.
pub const DAEMON_LOGGING: FlagGroup = FlagGroup {
    title: "Logging",
    flags: &[
        LOGGING_LEVEL_FLAG.default_value("INFO"),
        QUIET_FLAG,
        LOG_DIR_FLAG,
        Flag::new(
            "external_log_file",
            FlagKind::Text("FILE"),
            "File that another program writes the log to; only shown at /files (default: the file in --log_dir)",
        ),
    ],
};

/// Log flags of a command that prints its errors itself.
pub const CLIENT_LOGGING: FlagGroup = FlagGroup {
    title: "Logging",
    flags: &[LOGGING_LEVEL_FLAG.default_value("ERROR"), QUIET_FLAG, LOG_DIR_FLAG],
};

/// Limits for HTTP clients of a daemon.
pub const HTTP_LIMITS: FlagGroup = FlagGroup {
    title: "HTTP limits",
    flags: &[
        Flag::new("http_max_head_size", FlagKind::Size, "Maximum size of a request's headers")
            .default_value("128KB"),
        Flag::new("http_max_body_size", FlagKind::Size, "Maximum size of a request's body, uncompressed")
            .default_value("16MB"),
        Flag::new("http_head_timeout", FlagKind::Duration, "Time for a client to send the headers")
            .default_value("30secs"),
        Flag::new("http_body_timeout", FlagKind::Duration, "Time for a client to send the body")
            .default_value("1mins"),
        Flag::new(
            "http_write_timeout",
            FlagKind::Duration,
            "Close the connection if the client reads none of the response for this long",
        )
        .default_value("1mins"),
        Flag::new(
            "http_stream_buffer",
            FlagKind::Size,
            "Close an event stream whose client leaves more than this unread",
        )
        .default_value("1MB"),
        Flag::new("http_max_connections", FlagKind::Number, "Maximum number of connections")
            .default_value("8192"),
        Flag::new(
            "http_browser_hosts",
            FlagKind::Text("NAME,..."),
            "Further host names under which browsers can use this process, and sites whose pages can send it requests",
        ),
        Flag::new(
            "http_jsonp",
            FlagKind::Switch,
            "Let pages of any site read responses with JSONP, as the web pages of Mesos do",
        )
        .default_value("false"),
    ],
};
