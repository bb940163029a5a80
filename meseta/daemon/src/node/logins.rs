//! Flags that protect the daemons. Those of Mesos have the same names and meanings.

use crate::flags::{Flag, FlagGroup, FlagKind};

const JOIN_TOKEN_FLAG: Flag = Flag::new(
    "join_token",
    FlagKind::Secret("TOKEN"),
    "Token with which this process joins a cluster of other hosts, or a file that contains it; 'meseta token' on the host of a \
     master shows it",
);

/// Logins of clients.
pub const LOGINS: FlagGroup = FlagGroup {
    title: "Security",
    flags: &[
        Flag::new(
            "insecure",
            FlagKind::Switch,
            "Serve everyone who reaches this process, without encryption and logins",
        )
        .default_value("false"),
        Flag::new(
            "http_credentials",
            FlagKind::Text("FILE"),
            "File with the names and passwords of HTTP clients, as of Mesos",
        ),
        Flag::new(
            "http_authenticators",
            FlagKind::Text("PROGRAM,..."),
            "Programs that check the logins of HTTP clients, after passwords and tokens ('basic')",
        ),
        Flag::new(
            "authenticate_http_readonly",
            FlagKind::Switch,
            "Whether clients must log in to read the state (default: true)",
        ),
        Flag::new(
            "authenticate_http_readwrite",
            FlagKind::Switch,
            "Whether clients must log in to use the operator API (default: true)",
        )
        .aliases(&["authenticate_http"]),
        Flag::new(
            "https_certificate",
            FlagKind::Text("FILE"),
            "Certificate for HTTPS clients, in PEM format (default: one of the cluster's own authority)",
        ),
        Flag::new(
            "require_https",
            FlagKind::Switch,
            "Reject HTTP clients of other users and hosts that do not encrypt the connection",
        )
        .default_value("false"),
        Flag::new("https_key", FlagKind::Text("FILE"), "Private key of --https_certificate, in PEM format"),
    ],
};

/// Logins and certificates of a master.
pub const MASTER: FlagGroup = FlagGroup {
    title: "Security of masters",
    flags: &[
        JOIN_TOKEN_FLAG,
        Flag::new(
            "credentials",
            FlagKind::Text("FILE"),
            "File with the names and passwords of frameworks and HTTP clients, as of Mesos",
        ),
        Flag::new(
            "authenticate_http_frameworks",
            FlagKind::Switch,
            "Whether frameworks must log in to use the scheduler API (default: true)",
        ),
        Flag::new(
            "authenticate_frameworks",
            FlagKind::Switch,
            "Whether drivers of Apache Mesos must log in with --credentials (default: all but those of this user on this host)",
        )
        .aliases(&["authenticate"]),
        Flag::new(
            "authenticate_agents",
            FlagKind::Switch,
            "Whether agents of Apache Mesos must log in with --credentials (default: all but those of this user on this host)",
        )
        .aliases(&["authenticate_slaves"]),
    ],
};

/// Logins and certificates of an agent.
pub const AGENT: FlagGroup = FlagGroup {
    title: "Security of agents",
    flags: &[
        JOIN_TOKEN_FLAG,
        Flag::new(
            "authenticate_http_executors",
            FlagKind::Switch,
            "Reject executors without a token, even if they run in the container of their task",
        )
        .default_value("false"),
        Flag::new(
            "jwt_secret_key",
            FlagKind::Text("FILE"),
            "File with the secret that signs the tokens of executors (default: one in the work directory)",
        )
        .aliases(&["executor_secret_key"]),
        Flag::new(
            "mesos_masters",
            FlagKind::Switch,
            "Also follow masters of Apache Mesos, which are trusted by their address (default: with --credential or --insecure)",
        ),
        Flag::new("credential", FlagKind::Text("FILE"), "File with the login for masters of Apache Mesos"),
    ],
};
