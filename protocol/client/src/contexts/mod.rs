//! Selects the cluster of a command. Contexts are named clusters with their logins, which are stored in
//! `~/.config/meseta/contexts.toml`.

pub(crate) mod job;
pub(crate) mod local;

use libactor::login::Token;
use logins::{TOKEN_VARIABLE, find_token};

pub use local::{DEFAULT_PORT, LOCAL_ADDRESS_FILE, is_local_cluster, local_cluster_directory};
pub(crate) use logins::contexts::replace_token;
pub use logins::contexts::{ContextError, Contexts, SavedCluster, VARIABLE};

/// Environment variables that name the masters, in the order of their precedence.
pub const MASTER_VARIABLES: [&str; 2] = ["MESETA_MASTER", "MESOS_MASTER"];

/// Returns the masters that the environment names, as the user has written them.
pub fn masters_in_environment() -> Option<String> {
    MASTER_VARIABLES.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// The cluster in the configuration of this host's agent.
#[derive(Clone, Debug)]
pub struct ConfiguredCluster {
    /// Addresses as `host:port`.
    pub masters: Vec<String>,
    /// Whether every request needs a login, so that a server which asks for none cannot be one of these masters.
    pub is_closed: bool,
}

/// The flags by which a user names a cluster.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The value of `--master`, as `host:port`. It replaces the masters of `context`.
    pub masters: Option<Vec<String>>,
    /// The value of `--context`.
    pub context: Option<String>,
    /// Returns the masters in the configuration of this host's agent. It is only called if nothing else
    /// names a cluster.
    pub configured_masters: fn() -> Option<ConfiguredCluster>,
}

impl Default for Selection {
    fn default() -> Self {
        Self { masters: None, context: None, configured_masters: || None }
    }
}

/// The masters of a cluster, and the login for them.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Addresses as `host:port`. One is enough to find the others.
    pub masters: Vec<String>,
    /// Absent: the client requests a certificate from a master of this host, if it needs a login.
    pub token: Option<Token>,
}

impl Cluster {
    /// Returns the cluster with these masters, and the token of this user: `MESETA_TOKEN`, or else the
    /// content of `~/.config/meseta/token`.
    ///
    /// # Errors
    /// The variable or the file contains no valid token.
    pub fn with_own_token(masters: Vec<String>) -> Result<Self, ContextError> {
        let token = find_token().map_err(|problem| ContextError::InvalidToken(problem.to_string()))?;
        Ok(Self { masters, token })
    }

    /// Returns the cluster that the flags name, or else that of the job in which this process runs, of the
    /// current context, or of this host. `MESETA_TOKEN` has precedence over the token of a context.
    ///
    /// # Errors
    /// The context does not exist, the token is invalid, or the masters of this host are ambiguous.
    pub fn select(selection: Selection) -> Result<Self, ContextError> {
        if selection.context.is_none()
            && let Some(masters) = selection.masters
        {
            return Self::with_own_token(masters);
        }
        let contexts = Contexts::load()?;
        let job = job::EnclosingJob::from_environment();
        let default = job.as_ref().map_or_else(|| contexts.selected(), |job| job.context_in(&contexts));
        let Some(name) = selection.context.or(default) else {
            return Self::with_own_token(match job {
                Some(job) => job.masters,
                None => local::masters(selection.configured_masters)?,
            });
        };
        let saved = contexts.get(&name)?;
        let masters = selection.masters.unwrap_or_else(|| saved.masters.clone());
        let has_variable = std::env::var_os(TOKEN_VARIABLE).is_some_and(|token| !token.is_empty());
        let Some(token) = saved.token.as_ref().filter(|_| !has_variable) else {
            return Self::with_own_token(masters);
        };
        match token.parse() {
            Ok(token) => Ok(Self { masters, token: Some(token) }),
            Err(error) => Err(ContextError::InvalidToken(format!("the token of the context: {error}"))),
        }
    }
}
