//! Requests of commands to the leading master.

use serde_json::Value;

use super::shared_flags::{CONTEXT_FLAG, JSON_FLAG, LEADER_TIMEOUT_FLAG, MASTER_FLAG};
use super::{Command, CommandError, daemon, master_addresses};
use crate::exit::ExitError;
use crate::flags::{FlagGroup, FlagSources, Flags, Positional};
use crate::master_client::{MasterClient, Request, Response};

/// Flags of commands that show and change a part of the registry.
pub(super) const CLUSTER_FLAGS: FlagGroup =
    FlagGroup { title: "Cluster", flags: &[MASTER_FLAG, CONTEXT_FLAG, JSON_FLAG, LEADER_TIMEOUT_FLAG] };

/// Flags that select the cluster, for commands without JSON output.
pub(super) const CONNECTION_FLAGS: FlagGroup =
    FlagGroup { title: "Cluster", flags: &[MASTER_FLAG, CONTEXT_FLAG, LEADER_TIMEOUT_FLAG] };

/// Reads the flags of a command that mixes them with other arguments, and starts its log.
pub(super) fn load_flags(command: &Command, arguments: &[String]) -> Result<Flags, CommandError> {
    let flags = Flags::load(
        command.name,
        command.flags,
        Positional::Anywhere,
        arguments,
        &FlagSources::of_process(),
    )?;
    daemon::start_log(&flags, command.name, "ERROR")?;
    Ok(flags)
}

/// Creates the client for a command with [`MASTER_FLAG`] and [`LEADER_TIMEOUT_FLAG`].
pub(super) fn client(flags: &Flags) -> Result<MasterClient, CommandError> {
    let timeout = flags.duration("timeout").unwrap_or_default();
    let mut client = MasterClient::new(master_addresses(flags, "master")?, timeout);
    client.fails_fast = !flags.is_set("timeout");
    Ok(client)
}

/// Posts a JSON document to the leading master and returns its response. `failure` starts the error message.
///
/// # Errors
/// The master rejects the request, or no master leads.
pub async fn post(
    client: &mut MasterClient,
    path: &'static str,
    body: &Value,
    failure: &str,
) -> Result<Value, CommandError> {
    // If the response is lost, a repeated creation leaves a token whose secret nobody knows.
    let response = client.ask_leader(&Request::Post { path, body: body.to_string() }).await?;
    read(failure, &response)
}

/// Requests a JSON document from the leading master. `failure` starts the error message.
///
/// # Errors
/// The master rejects the request, or no master leads.
pub async fn get(client: &mut MasterClient, path: &str, failure: &str) -> Result<Value, CommandError> {
    read(failure, &client.ask_leader(&Request::Query(path.to_owned())).await?)
}

/// Returns the JSON document of a successful response, or null if it has none. `failure` starts the error message.
fn read(failure: &str, response: &Response) -> Result<Value, CommandError> {
    let reason = response.body.trim();
    match response.status {
        200 | 202 if reason.is_empty() => Ok(Value::Null),
        200 => serde_json::from_str(reason)
            .map_err(|error| format!("{failure}: the response can't be read: {error}").into()),
        404 if reason == "404 Not Found." => {
            Err(format!("{failure}: the master runs an older version; upgrade all masters first").into())
        }
        status @ (400..500 | 502) => Err(ExitError::of_http(status, format!("{failure}: {reason}")).into()),
        status => Err(format!("{failure}: the master responds with {status} {reason}").into()),
    }
}
