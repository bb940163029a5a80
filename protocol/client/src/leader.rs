//! Client for the masters of a cluster, over HTTP. All commands find the leading master with it.
//!
//! The user names one or more masters. [`MasterClient`] asks them for their status at `/masters/status`; each answer
//! names all members of the cluster, and one of them says that it leads.

mod containers;
#[cfg(test)]
pub mod fake;
mod http;
mod login;
mod mesos_output;
mod sandbox;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::Clock;
use tokio::task::JoinSet;

pub use self::containers::ContainerEndpoint;
pub use self::http::{BlockingClient, HttpError, Request, Response, query, send, send_to_scheduler};
pub use self::login::{certificate_for_driver, token, use_token};
pub use self::sandbox::{FileEntry, SandboxClient, TaskSandbox};
#[cfg(test)]
pub use self::status::tests as status_tests;
pub use self::status::{ClusterStatus, MasterStatus, Member, MemberRole};
use crate::commands::{CommandError, print_error};
use crate::exit::{self, ExitError};

/// Time for a master to report its status, which it does without asking others.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1800);
/// Time for the leader to execute a request, which may have to wait for the disks of a majority.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before masters are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Reason why no master serves a request.
#[derive(Debug, thiserror::Error)]
enum NotServed {
    /// Masters exist, but none leads, or they are slow.
    #[error("{0}")]
    Unavailable(String),
    /// No address accepts a connection, or belongs to a master.
    #[error("{0}")]
    Unreachable(String),
    /// All masters reject the login, so a retry is of no use.
    #[error("{0}")]
    Denied(String),
}

impl NotServed {
    fn into_error(self) -> CommandError {
        let advice = "start a master, or name others with --master or 'meseta context'";
        Box::new(match self {
            Self::Denied(problem) => ExitError::new(exit::DENIED, problem),
            problem => ExitError::new(exit::UNREACHABLE, format!("{problem}; {advice}")),
        })
    }
}

#[derive(Clone, Debug)]
pub struct MasterClient {
    pub clock: Clock,
    /// Masters as `host:port`: those that the user named, and further members of the cluster.
    addresses: Vec<String>,
    /// Address of the leader, once it is known.
    leader: Option<String>,
    /// Time for which [`MasterClient::ask_leader`] retries.
    leader_timeout: Duration,
    /// Whether the first request fails at once if no master can be reached, and says why it waits otherwise.
    pub fails_fast: bool,
}

impl MasterClient {
    pub fn new(addresses: Vec<String>, leader_timeout: Duration) -> Self {
        Self { clock: Clock::real(), addresses, leader: None, leader_timeout, fails_fast: false }
    }

    /// Returns a client for the same masters that does not wait for a leader.
    pub fn without_retries(&self) -> Self {
        Self { leader_timeout: Duration::ZERO, fails_fast: false, ..self.clone() }
    }

    /// Waits before masters are asked again.
    pub async fn pause(&self) {
        self.clock.sleep(RETRY_INTERVAL).await;
    }

    /// Returns the status of every master that answers.
    ///
    /// # Errors
    /// No master answers.
    pub async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let status = self.survey(|_| false).await;
        status.map_err(NotServed::into_error)
    }

    /// Explains why no master accepts connections, if that is so.
    pub async fn unreachable_reason(&mut self) -> Option<CommandError> {
        let problem = self.survey(|_| true).await.err()?;
        matches!(problem, NotServed::Unreachable(_)).then(|| problem.into_error())
    }

    /// Sends a request to the leading master and returns its response. If the response is lost, the request is sent
    /// again, so it must be idempotent.
    ///
    /// # Errors
    /// No master leads for too long.
    pub async fn ask_leader(&mut self, request: &Request) -> Result<Response, CommandError> {
        let (start, fails_fast) = (self.clock.now(), std::mem::take(&mut self.fails_fast));
        let mut reports_delay = fails_fast;
        loop {
            let problem = match self.find_leader().await {
                Ok(leader) => match send(&leader, request, REQUEST_TIMEOUT).await {
                    Ok(Response { status: 307, .. }) => format!("{leader}: another master leads now"),
                    // The status of masters needs no login with `--no-authenticate_http_readonly`.
                    Ok(Response { status: 401, .. })
                        if self.log_in_at(std::slice::from_ref(&leader)).await =>
                    {
                        continue;
                    }
                    // The master has just been elected, or deposed.
                    Ok(Response { status: 503, body }) => format!("{leader}: {body}"),
                    Ok(response) => {
                        self.leader = Some(leader);
                        return Ok(response);
                    }
                    Err(error) => format!("{leader}: {error}"),
                },
                Err(NotServed::Unavailable(problem)) => problem,
                Err(NotServed::Unreachable(problem)) if !fails_fast => problem,
                Err(problem) => return Err(problem.into_error()),
            };
            let waited = self.clock.now().since(start);
            if waited >= self.leader_timeout {
                return Err(NotServed::Unavailable(problem).into_error());
            }
            if waited >= 3 * RETRY_INTERVAL && std::mem::take(&mut reports_delay) {
                print_error("", &format!("{problem}; still trying, 'meseta master list' shows the masters"));
            }
            self.pause().await;
        }
    }

    /// Requests a login from a master of this host, for masters or agents that have demanded one. Returns whether there is a new one.
    pub async fn log_in_at(&self, servers: &[String]) -> bool {
        !servers.is_empty() && login::log_in_locally(servers, &self.addresses).await
    }

    /// Returns the address of the leader, or explains why there is none.
    async fn find_leader(&mut self) -> Result<String, NotServed> {
        if let Some(leader) = self.leader.take() {
            return Ok(leader);
        }
        let status = self.survey(|status| status.leader().is_some()).await?;
        match status.leader() {
            Some(leader) => Ok(leader.answered_at.clone()),
            None => Err(NotServed::Unavailable(status.leaderless_reason().unwrap_or_default())),
        }
    }

    /// Collects the statuses of the masters. If some require a login, requests one from the master of this host.
    async fn survey(&mut self, enough: fn(&ClusterStatus) -> bool) -> Result<ClusterStatus, NotServed> {
        let (mut status, mut errors) = self.ask_all(enough).await;
        let needs_login = |error: &HttpError| *error == HttpError::NoLogin;
        let closed: Vec<String> = errors
            .iter()
            .filter(|(_, error)| needs_login(error))
            .map(|(address, _)| address.clone())
            .collect();
        if !enough(&status) && self.log_in_at(&closed).await {
            (status, errors) = self.ask_all(enough).await;
        }
        if !status.0.is_empty() {
            return Ok(status);
        }
        if errors.values().all(needs_login) {
            return Err(NotServed::Denied(HttpError::NoLogin.to_string()));
        }
        let list: Vec<_> = errors.iter().map(|(address, error)| format!("{address}: {error}")).collect();
        let (list, any) = (list.join("; "), |is: fn(&HttpError) -> bool| errors.values().any(is));
        Err(if any(|error| matches!(error, HttpError::Login(_) | HttpError::NoLogin)) {
            NotServed::Denied(list)
        } else if any(|error| matches!(error, HttpError::Timeout(_) | HttpError::Unavailable(_))) {
            NotServed::Unavailable(format!("no master answers ({list})"))
        } else {
            NotServed::Unreachable(format!("no master answers ({list})"))
        })
    }

    /// Asks all masters for their status at the same time, until `enough` have answered. Also returns the errors by address.
    async fn ask_all(
        &mut self,
        enough: fn(&ClusterStatus) -> bool,
    ) -> (ClusterStatus, BTreeMap<String, HttpError>) {
        let mut status = ClusterStatus::default();
        let mut errors = BTreeMap::new();
        let mut asked = BTreeSet::new();
        let mut pending = JoinSet::new();
        loop {
            for address in self.addresses.iter().filter(|address| asked.insert((*address).clone())) {
                let address = address.clone();
                pending.spawn(async move { (status_of(&address).await, address) });
            }
            match pending.join_next().await {
                Some(Ok((Ok(master), _))) => {
                    let members = master.masters.iter().map(|member| &member.address);
                    let unknown = members.filter(|address| !self.addresses.contains(address)).cloned();
                    self.addresses.extend(unknown.collect::<BTreeSet<_>>());
                    status.0.insert(master.id, master);
                    if enough(&status) {
                        break;
                    }
                }
                Some(Ok((Err(error), address))) => {
                    errors.insert(address, error);
                }
                Some(Err(_)) => {}
                None => break,
            }
        }
        (status, errors)
    }
}

/// Asks the master at `host:port` for its status.
///
/// # Errors
/// The server does not answer, or is not a master of Meseta.
pub async fn status_of(address: &str) -> Result<MasterStatus, HttpError> {
    // The timeout of the request does not cover the verification of the authority.
    let request = Request::Get("/masters/status");
    let response = tokio::time::timeout(STATUS_TIMEOUT, send(address, &request, STATUS_TIMEOUT)).await;
    let response = response.unwrap_or(Err(HttpError::Timeout(STATUS_TIMEOUT)))?;
    let status = serde_json::from_str::<MasterStatus>(&response.body);
    match (response.status, status) {
        (200, Ok(status)) => Ok(MasterStatus { answered_at: address.to_owned(), ..status }),
        (200, Err(error)) => Err(HttpError::Disconnected(format!("its status can't be read: {error}"))),
        (503, _) => Err(HttpError::Unavailable(response.body.trim().to_owned())),
        (401 | 403, _) if login::token()?.is_none() => Err(HttpError::NoLogin),
        (401 | 403 | 429, _) => {
            Err(HttpError::Login("the token is not valid, or has expired or been revoked".to_owned()))
        }
        (code, _) => {
            Err(HttpError::Disconnected(format!("it answers with {code}; is it a master of Meseta?")))
        }
    }
}

#[cfg(test)]
mod tests;
