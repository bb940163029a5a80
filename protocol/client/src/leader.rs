//! The search for the leading master, and requests to it.
//!
//! The user names one or more masters. The client asks them for their status; each answer names all members
//! of the cluster, and one of them reports that it leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use api::masters::MasterStatus;
use libactor::Clock;
use libactor::login::Token;
use libactor::sync::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::http::StatusCode;

use crate::contexts::job::EnclosingJob;
use crate::error::NAME_OTHERS;
use crate::http::{CONNECT_TIMEOUT, ServerConnection};
use crate::listeners;
use crate::login::{ExportedTrust, Login, Server};
use crate::patience::GrowingTimeout;
use crate::recent::{REUSE_INTERVAL, RecentConnection, STEADY_REUSE_INTERVAL};
use crate::{ClientError, Cluster, ClusterStatus, ConfiguredCluster, ConnectionError, Request, Response};

/// First time for a master to report its status, which it does without asking others.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1800);
/// Further time for the others if the leader misses a member. That member may lead a recovered cluster.
const MISSED_MEMBER_GRACE: Duration = Duration::from_millis(250);
/// Pause before masters are asked again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a client that fails fast reports why it still waits.
const REPORTED_DELAY: Duration = Duration::from_millis(1500);
/// Number of addresses from which on no further ones are learned. Asking a master takes a thread.
const MAX_ADDRESSES: usize = 256;
/// The remark about a master that has accepted a connection, but has not answered in time.
const MAY_BE_SLOW: &str = "the master runs, but may be overloaded or far away";

/// A client of one cluster. Its methods block.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<SharedKnowledge>,
    clock: Clock,
    /// Time for which a request is repeated while no master serves it.
    leader_timeout: Duration,
    /// Time after a response in which its connection is used again.
    reuse_interval: Duration,
    /// Present if the client fails fast. Receives the reason of a delay.
    on_delay: Option<fn(&str)>,
    /// The team of the jobs whose names have none.
    team: Option<protocol::TeamName>,
    /// Returns the cluster of this host's agent.
    configured: fn() -> Option<ConfiguredCluster>,
}

/// Facts about the cluster that all clones of a client share.
#[derive(Debug)]
struct SharedKnowledge {
    login: Login,
    /// Masters as `host:port`: those that the user has named, and further members of the cluster.
    addresses: Mutex<Vec<String>>,
    /// Address of the master that has served the last request.
    leader: Mutex<Option<String>>,
    /// Whether a leader has ever served a request.
    was_served: AtomicBool,
    recent: RecentConnection,
    status_timeout: GrowingTimeout,
}

/// The answers of masters to requests for their status.
#[derive(Default)]
struct Survey {
    status: ClusterStatus,
    /// The reasons why masters have not answered, by address.
    errors: BTreeMap<String, ConnectionError>,
    /// The time after which a leader has answered.
    time_to_leader: Option<Duration>,
}

/// The answer of one master to a request for its status.
struct StatusAnswer {
    address: String,
    result: Result<MasterStatus, ConnectionError>,
}

impl Client {
    /// Creates a client that sends each request once, and does not wait for a leader.
    pub fn new(cluster: Cluster) -> Self {
        let shared = SharedKnowledge {
            login: Login::new(cluster.token),
            addresses: Mutex::new(cluster.masters),
            leader: Mutex::default(),
            was_served: AtomicBool::new(false),
            recent: RecentConnection::default(),
            status_timeout: GrowingTimeout::new(STATUS_TIMEOUT),
        };
        Self {
            shared: Arc::new(shared),
            clock: Clock::real(),
            leader_timeout: Duration::ZERO,
            reuse_interval: REUSE_INTERVAL,
            on_delay: None,
            team: None,
            configured: || None,
        }
    }

    /// Sets the time for which a request is repeated while no master leads.
    pub fn with_leader_timeout(self, leader_timeout: Duration) -> Self {
        Self { leader_timeout, ..self }
    }

    /// Lets the first request fail at once if no master can be reached at all. If masters answer but none
    /// leads, the request waits as usual, and `on_delay` receives a sentence about the reason.
    pub fn failing_fast(self, on_delay: fn(&str)) -> Self {
        Self { on_delay: Some(on_delay), ..self }
    }

    /// Lets a client that polls the masters every second keep its connections open.
    pub fn polling(self) -> Self {
        Self { reuse_interval: STEADY_REUSE_INTERVAL, ..self }
    }

    /// Selects the team of the jobs whose names have none, and lists only the jobs of this team.
    pub fn with_team(self, team: Option<protocol::TeamName>) -> Self {
        Self { team, ..self }
    }

    /// Names the cluster of this host's agent. If that is closed, its masters must prove their identity.
    pub fn with_configured_cluster(self, configured: fn() -> Option<ConfiguredCluster>) -> Self {
        Self { configured, ..self }
    }

    /// Returns the team that [`Self::with_team`] has selected.
    pub fn selected_team(&self) -> Option<&protocol::TeamName> {
        self.team.as_ref()
    }

    /// Returns a client for the same cluster that does not wait for a leader.
    pub fn without_retries(&self) -> Self {
        Self { leader_timeout: Duration::ZERO, on_delay: None, ..self.clone() }
    }

    /// Makes a request. If no master runs, it prints a note, and waits for one also in a client that fails fast.
    ///
    /// # Errors
    /// The error of the request.
    pub fn patiently<T>(
        &self,
        note: fn(&str),
        request: impl Fn(&Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        const PATIENCE: Duration = Duration::from_secs(30);
        let error = match request(self) {
            Err(error @ ClientError::NoMaster(_)) => error,
            result => return result,
        };
        note(&format!("{error}; still trying"));
        request(&self.without_retries().with_leader_timeout(PATIENCE))
    }

    /// Returns the clock by which the client measures its timeouts.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the masters as `host:port`: those that the user has named, then those that were learned.
    pub fn masters(&self) -> Vec<String> {
        lock(&self.shared.addresses).clone()
    }

    /// Returns the token with which the client logs in, if it has one.
    pub fn token(&self) -> Option<&Token> {
        self.login().token()
    }

    /// Returns the certificates that earlier requests have used, or `None` if they needed no TLS.
    pub fn exported_trust(&self) -> Option<ExportedTrust> {
        self.login().exported_trust()
    }

    /// Waits for half a second, before the masters are asked again.
    #[allow(clippy::disallowed_methods, reason = "the masters are polled, and the client has no runtime")]
    pub fn pause(&self) {
        self.shared.recent.close();
        thread::sleep(RETRY_INTERVAL);
    }

    /// Reads a value again for as long as it may change. After `patience`, returns the last one.
    pub fn poll<T>(
        &self,
        patience: Duration,
        mut read: impl FnMut() -> T,
        may_change: impl Fn(&T) -> bool,
    ) -> T {
        let start = self.clock.now();
        loop {
            let value = read();
            if !may_change(&value) || self.clock.now().since(start) >= patience {
                return value;
            }
            self.pause();
        }
    }

    /// Repeats a request for up to `patience` while its master or agent cannot be reached.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn retry_while_unreachable<T>(
        &self,
        patience: Duration,
        request: impl FnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.poll(patience, request, |result| result.as_ref().is_err_and(ClientError::is_unreachable))
    }

    /// Requests a JSON document.
    ///
    /// # Errors
    /// As for [`Self::send`], or the response does not have this type.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(&Request::get(path))?.json()
    }

    /// Requests a JSON document, with the fields of `query` as parameters.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn get_with<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send(&Request::get(path).with_query(query))?.json()
    }

    /// Posts a JSON document, and returns that of the response.
    ///
    /// # Errors
    /// As for [`Self::get`].
    pub fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, ClientError> {
        self.send(&Request::post(path, body))?.json()
    }

    /// Sends a request to the leading master, and returns its successful response. If a response is lost, the
    /// request is sent again, so it must be idempotent.
    ///
    /// # Errors
    /// The master rejects the request, or no master leads for too long.
    pub fn send(&self, request: &Request) -> Result<Response, ClientError> {
        let response = self.ask_leader(request)?;
        response.accepted_for(request, Server::Master)
    }

    /// Sends a request once to the master at `host:port`, which need not lead.
    ///
    /// # Errors
    /// That master does not answer, or rejects the request.
    pub fn send_to(&self, address: &str, request: &Request) -> Result<Response, ClientError> {
        let response = self.exchange(address, Server::Master, request).map_err(|error| error.at(address))?;
        response.accepted_for(request, Server::Master)
    }

    /// Returns the status of every master that answers. If all are slow, it asks them again for as long as their time grows.
    ///
    /// # Errors
    /// No master answers.
    pub fn status(&self) -> Result<ClusterStatus, ClientError> {
        loop {
            let timeout = self.shared.status_timeout.current();
            match self.survey(|_| false) {
                Err(_) if self.shared.status_timeout.current() > timeout => {}
                result => return result,
            }
        }
    }

    /// Asks the master at `host:port` for its status.
    ///
    /// # Errors
    /// The server does not answer, or is not a master of Meseta.
    pub fn status_of(&self, address: &str) -> Result<MasterStatus, ConnectionError> {
        let (sender, answers) = sync_channel(1);
        let timeout = self.shared.status_timeout.current();
        self.request_status(address, timeout, sender)?;
        answers.recv_timeout(timeout).map_err(|_| ConnectionError::Timeout(timeout))?.result
    }

    /// Returns the address of the master that has served the last request, or else looks for the leader once.
    ///
    /// # Errors
    /// No master answers, or none leads.
    pub fn leader(&self) -> Result<String, ClientError> {
        let known = lock(&self.shared.leader).clone();
        if let Some(leader) = known {
            return Ok(leader);
        }
        let status = self.survey(|status| status.leader().is_some())?;
        match status.leader() {
            Some(leader) => Ok(leader.answered_at.clone()),
            None => Err(ClientError::NoLeader(status.leaderless_reason().unwrap_or_default())),
        }
    }

    /// Requests a login from a master of this host, for masters or agents that have demanded one. Returns
    /// whether the client has such a login now.
    pub fn log_in_at(&self, servers: &[String]) -> bool {
        self.login().log_in_locally(servers, &self.masters())
    }

    pub(crate) fn login(&self) -> &Login {
        &self.shared.login
    }

    /// Prepares connections to the master or agent at `host:port`.
    pub(crate) fn connect(&self, address: &str, server: Server) -> Result<ServerConnection, ConnectionError> {
        Ok(ServerConnection::new(address, server, self.login())?.with_connect_timeout(self.connect_timeout()))
    }

    /// Returns the time to connect to any server. If the masters are slow, the cause may be the network.
    pub(crate) fn connect_timeout(&self) -> Duration {
        self.shared.status_timeout.scale(CONNECT_TIMEOUT)
    }

    /// Records whether a master has served a request as the leader.
    pub(crate) fn record_leader(&self, address: &str, has_served: bool) {
        let mut leader = lock(&self.shared.leader);
        if has_served {
            *leader = Some(address.to_owned());
            self.shared.was_served.store(true, Ordering::Relaxed);
        } else {
            leader.take_if(|known| known == address);
        }
    }

    /// Sends a request to a master or agent. A server that demands a login gets the request again
    /// if a master of this host issues one.
    pub(crate) fn exchange(
        &self,
        address: &str,
        server: Server,
        request: &Request,
    ) -> Result<Response, ConnectionError> {
        let had_login = self.login().is_local();
        let send = || match server {
            Server::Master => self.exchange_with_master(address, request, |_| true),
            Server::Agent => self.connect(address, server)?.exchange(request),
        };
        let response = send()?;
        if response.status != StatusCode::UNAUTHORIZED || had_login {
            return Ok(response);
        }
        if self.log_in_at(&[address.to_owned()])
            || (server == Server::Master && self.login().fall_back_to_job())
        {
            return send();
        }
        Ok(response)
    }

    /// Sends a request once. After a success for which `will_continue` holds, the next request can use its connection.
    fn exchange_with_master(
        &self,
        address: &str,
        request: &Request,
        will_continue: fn(&Response) -> bool,
    ) -> Result<Response, ConnectionError> {
        let login = self.login().kind();
        let connection = match self.shared.recent.take(address, login, self.clock.now()) {
            Some(recent) => recent,
            None => ServerConnection::to_master(address, self.login())?,
        };
        let connection = connection.with_connect_timeout(self.connect_timeout());
        let response = connection.exchange(request)?;
        if response.status.is_success() && will_continue(&response) {
            self.shared.recent.store(connection, login, self.clock.now() + self.reuse_interval);
        }
        Ok(response)
    }

    /// Repeats a request until a leader responds, with any status.
    fn ask_leader(&self, request: &Request) -> Result<Response, ClientError> {
        let start = self.clock.now();
        let mut on_delay = self.on_delay.filter(|_| !self.shared.was_served.load(Ordering::Relaxed));
        let mut fails_fast = on_delay.is_some();
        let mut was_sent = false;
        let timeout = GrowingTimeout::new(request.timeout);
        loop {
            let leader = self.leader();
            was_sent |= leader.is_ok();
            let remaining = self.leader_timeout.saturating_sub(self.clock.now().since(start));
            let (problem, advice) =
                match leader.and_then(|leader| self.ask_once(&leader, request, &timeout, remaining)) {
                    Err(ClientError::NoLeader(problem)) => (problem, None),
                    Err(ClientError::NoMaster(problem)) if !fails_fast => (problem, Some(NAME_OTHERS)),
                    result => return result,
                };
            // A master may have executed the request, which only a repetition reveals.
            fails_fast = false;
            let waited = self.clock.now().since(start);
            if waited >= self.leader_timeout {
                let effect = request.possible_effect.filter(|_| was_sent);
                let parts: Vec<&str> =
                    [Some(problem.as_str()), effect, advice].into_iter().flatten().collect();
                return Err(ClientError::NoLeader(parts.join("; ")));
            }
            if waited >= REPORTED_DELAY
                && let Some(report) = on_delay.take()
            {
                report(&format!("{problem}; still trying, 'meseta cluster master list' shows the masters"));
            }
            self.pause();
        }
    }

    fn ask_once(
        &self,
        leader: &str,
        request: &Request,
        timeout: &GrowingTimeout,
        remaining: Duration,
    ) -> Result<Response, ClientError> {
        let limit = timeout.current().min(remaining);
        let longer = (limit > request.timeout).then(|| request.clone().with_timeout(limit));
        let problem = match self.exchange(leader, Server::Master, longer.as_ref().unwrap_or(request)) {
            Ok(response) if response.status == StatusCode::TEMPORARY_REDIRECT => {
                "another master leads now".to_owned()
            }
            // The master has just been elected, or deposed.
            Ok(response) if response.status == StatusCode::SERVICE_UNAVAILABLE => response.error().message,
            Ok(response) => {
                self.record_leader(leader, true);
                return Ok(response);
            }
            Err(error @ ConnectionError::Timeout(waited)) => {
                // A late handshake says nothing about the time that the request needs.
                if waited >= request.timeout {
                    timeout.expired();
                }
                format!("{error}; {MAY_BE_SLOW}")
            }
            Err(error) => error.to_string(),
        };
        self.record_leader(leader, false);
        Err(ClientError::NoLeader(format!("{leader}: {problem}")))
    }

    /// Collects the statuses of the masters. If some require a login, requests one from a master of this
    /// host.
    fn survey(&self, is_enough: fn(&ClusterStatus) -> bool) -> Result<ClusterStatus, ClientError> {
        let had_login = self.login().is_local();
        let mut survey = self.ask_all(is_enough);
        let is_complete = !survey.status.0.is_empty() && is_enough(&survey.status);
        if !is_complete && !had_login && self.log_in_at(&survey.closed_masters()) {
            survey = self.ask_all(is_enough);
        }
        let is_rejected = survey.errors.values().any(ConnectionError::is_about_login);
        if survey.status.0.is_empty() && is_rejected && self.login().fall_back_to_job() {
            survey = self.ask_all(is_enough);
        }
        if let Some(time) = survey.time_to_leader {
            self.shared.status_timeout.answered_after(time);
        } else if survey.has_slow_master() {
            self.shared.status_timeout.expired();
        }
        survey.into_status()
    }

    /// Asks all masters for their status at the same time, until enough have answered.
    fn ask_all(&self, is_enough: fn(&ClusterStatus) -> bool) -> Survey {
        let mut survey = Survey::default();
        let mut asked = BTreeSet::new();
        let mut pending = BTreeSet::new();
        let start = self.clock.now();
        let mut deadline = start;
        let mut grace_end = None;
        let timeout = self.shared.status_timeout.current();
        let (sender, answers) = sync_channel(1);
        let lacks_login = self.token().is_none() && !self.login().is_local();
        loop {
            for address in self.masters() {
                if !asked.insert(address.clone()) {
                    continue;
                }
                if let Err(error) = self.request_status(&address, timeout, sender.clone()) {
                    survey.errors.insert(address, error);
                    continue;
                }
                pending.insert(address);
                deadline = self.clock.now() + timeout;
            }
            if pending.is_empty() {
                return survey;
            }
            deadline = deadline.min(grace_end.unwrap_or(deadline));
            // The timeout of a request does not cover the verification of the authority.
            let Ok(answer) = answers.recv_timeout(deadline.since(self.clock.now())) else {
                let late = ConnectionError::Timeout(timeout);
                survey.errors.extend(pending.into_iter().map(|address| (address, late.clone())));
                return survey;
            };
            pending.remove(&answer.address);
            match answer.result {
                // Anybody could listen at the address of a master that is down.
                Ok(_) if lacks_login && let Err(error) = self.check_without_login(&answer.address) => {
                    survey.errors.insert(answer.address, error);
                }
                Ok(master) => {
                    self.learn_members(&master);
                    survey.status.add(master);
                    if survey.status.leader().is_some() {
                        survey.time_to_leader.get_or_insert(self.clock.now().since(start));
                    }
                    if is_enough(&survey.status) {
                        if !survey.status.leader_misses_member() {
                            return survey;
                        }
                        grace_end.get_or_insert(self.clock.now() + MISSED_MEMBER_GRACE);
                    }
                }
                Err(error) => {
                    survey.errors.insert(answer.address, error);
                }
            }
        }
    }

    /// Checks that a server may count as one of the masters, although it has proven no identity.
    fn check_without_login(&self, address: &str) -> Result<(), ConnectionError> {
        if listeners::is_checked(address) {
            return Ok(());
        }
        match self.is_closed() {
            Some(true) => Err(ConnectionError::NoLogin),
            Some(false) => Ok(()),
            None if listeners::trusts_open_cluster() => Ok(()),
            None => Err(ConnectionError::UnprovenServer),
        }
    }

    /// Reports whether the masters have certificates, if this host's agent or the enclosing job shows that.
    fn is_closed(&self) -> Option<bool> {
        let own = self.masters();
        let overlaps = |masters: &[String]| masters.iter().any(|master| own.contains(master));
        let job = EnclosingJob::from_environment().filter(|job| overlaps(&job.masters));
        let of_job = job.and_then(|job| Some(job.token?.fingerprint().is_some()));
        let agent = (self.configured)().filter(|cluster| overlaps(&cluster.masters));
        of_job.max(agent.map(|cluster| cluster.is_closed))
    }

    fn learn_members(&self, master: &MasterStatus) {
        let mut addresses = lock(&self.shared.addresses);
        for member in &master.masters {
            if addresses.len() < MAX_ADDRESSES && !addresses.contains(&member.address) {
                addresses.push(member.address.clone());
            }
        }
    }

    /// Requests the status of a master on a thread of its own, which does not delay the end of the process.
    fn request_status(
        &self,
        address: &str,
        timeout: Duration,
        answers: SyncSender<StatusAnswer>,
    ) -> Result<(), ConnectionError> {
        let client = self.clone();
        let address = address.to_owned();
        in_background(answers, move || StatusAnswer {
            result: read_status(&client, &address, timeout),
            address,
        })
    }
}

/// Runs a request on a new thread, and sends its result.
pub(crate) fn in_background<T: Send + 'static>(
    results: SyncSender<T>,
    request: impl FnOnce() -> T + Send + 'static,
) -> Result<(), ConnectionError> {
    let thread = thread::Builder::new().name("http".into()).spawn(move || {
        // An error means that the caller no longer waits for the result.
        let _ = results.send(request());
    });
    thread.map(drop).map_err(|error| ConnectionError::Disconnected(format!("cannot start a thread: {error}")))
}

fn read_status(client: &Client, address: &str, timeout: Duration) -> Result<MasterStatus, ConnectionError> {
    let request = Request::get(api::masters::STATUS).with_timeout(timeout);
    let leads =
        |response: &Response| response.json::<MasterStatus>().is_ok_and(|own| own.leader == Some(own.id));
    let response = client.exchange_with_master(address, &request, leads)?;
    match response.status.as_u16() {
        200 => match serde_json::from_slice(&response.body) {
            Ok(status) => Ok(MasterStatus { answered_at: address.to_owned(), ..status }),
            Err(error) => Err(ConnectionError::Disconnected(format!("its status can't be read: {error}"))),
        },
        503 => Err(ConnectionError::Unavailable(response.error().message)),
        401 | 403 if client.token().is_none() => Err(ConnectionError::NoLogin),
        401 | 403 | 429 => {
            Err(ConnectionError::Login("the token is not valid, or has expired or been revoked"))
        }
        code => {
            Err(ConnectionError::Disconnected(format!("it answers with {code}; is it a master of Meseta?")))
        }
    }
}

impl Survey {
    fn has_slow_master(&self) -> bool {
        self.errors.values().any(|error| matches!(error, ConnectionError::Timeout(_)))
    }

    /// Returns the masters that have demanded a login, or that could prove their identity to a client with one.
    fn closed_masters(&self) -> Vec<String> {
        let needs_login = |error: &ConnectionError| {
            matches!(
                error,
                ConnectionError::NoLogin
                    | ConnectionError::UntrustedListener { .. }
                    | ConnectionError::UnprovenServer
            )
        };
        let closed = self.errors.iter().filter(|(_, error)| needs_login(error));
        closed.map(|(address, _)| address.clone()).collect()
    }

    /// Returns the statuses, or explains why there is none.
    fn into_status(self) -> Result<ClusterStatus, ClientError> {
        if !self.status.0.is_empty() {
            return Ok(self.status);
        }
        if self.errors.values().all(|error| *error == ConnectionError::NoLogin) {
            return Err(ClientError::NoLogin);
        }
        let reasons: Vec<_> =
            self.errors.iter().map(|(address, error)| format!("{address}: {error}")).collect();
        let reasons = reasons.join("; ");
        if self.errors.values().any(ConnectionError::is_about_login) {
            return Err(ClientError::LoginRejected(reasons));
        }
        if self.has_slow_master() {
            return Err(ClientError::NoLeader(format!(
                "no master answers in time ({reasons}); {MAY_BE_SLOW}"
            )));
        }
        let problem = format!("no master answers ({reasons})");
        if self.errors.values().any(|error| matches!(error, ConnectionError::Unavailable(_))) {
            Err(ClientError::NoLeader(problem))
        } else {
            Err(ClientError::NoMaster(problem))
        }
    }
}

#[cfg(test)]
mod tests;
