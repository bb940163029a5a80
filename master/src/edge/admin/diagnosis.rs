//! The condition and the logs of all daemons, which any master collects for an operator. Not in Mesos.
//!
//! Diagnosis is needed most while something is broken, so it depends on no leader, no machine, and no free disk.
//! Daemons report facts, and the command judges them.
//!
//! ```text
//! meseta doctor ── HTTP ──► any master ── meseta.master.Diagnose ──► actor `diagnosis` of each master and agent
//! meseta doctor --host ── files ──► <work_dir>/log/
//! ```
//!
//! | part | code |
//! |---|---|
//! | the facts and the paths | `protocol/api/src/diagnosis.rs` |
//! | measures the facts, and answers masters | `meseta/daemon/src/node/diagnosis.rs` |
//! | authorizes the client, and asks the daemons | `master/src/edge/admin/diagnosis.rs` |
//! | finds the daemons of a host | `meseta/daemon/src/doctor.rs` |
//! | checks, advice and the archive | `meseta/cli/src/doctor/` |
//!
//! To add a check, add its fact to `DaemonReport`, measure it in `RunRecord::measure`, and judge it in
//! `meseta/cli/src/doctor/rules.rs`. It then works for a cluster and for a host.
//!
//! - **Scale.** A master asks 200 agents at the same time over its existing connections, and waits five seconds at
//!   most. The client requests page after page.
//! - **No leader.** The registry has no IP addresses of agents, so a master that does not lead resolves their host
//!   names.
//! - **Clocks.** A measurement is an interval whose width is the round trip. Only the distance between two intervals
//!   counts, so load causes no false alarm.
//! - **Trust.** Clients need the role `operator` and the action `access_mesos_logs`. Only masters may send
//!   `Diagnose`. Clients name a daemon by its ID, and never by an address. The texts of daemons are escaped before
//!   they reach a terminal.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use access::{ActionKind, Level, RequestSlot, RequestSlots, Requirement};
use api::diagnosis::{
    AGENTS, ClockOffset, DETAILS, DaemonDetails, DaemonQuery, DaemonReport, DaemonSurvey, LOG, LogPart,
    LogSelection, MASTERS, SurveyQuery, SurveyedDaemon,
};
use api::{ApiError, ErrorCode};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use libactor::{Node, Pid, message};
use protocol::{AgentId, UnixTime};
use registry::State;
use registry::replication::{MembersRequest, ReplicaResponse};
use router::{Failure, Json, Query};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::administrator::RegistryClient;
use super::masters::ask_replica;
use crate::edge::Api;
use crate::edge::responses::unavailable;
use crate::edge::snapshot::Snapshot;

/// Name of the actor that answers [`Diagnose`] in each master and agent.
pub const DIAGNOSIS_ACTOR: &str = "diagnosis";

/// Time to find a daemon and to receive its answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Number of agents that one request asks, all at the same time.
const PAGE_SIZE: usize = 200;
/// Maximum size of a report, in bytes: many times that of an honest daemon.
const MAX_REPORT_BYTES: usize = 16 << 10;

/// Limits the requests that wait for daemons, and thus the memory for their answers.
static PENDING: LazyLock<RequestSlots> = LazyLock::new(|| RequestSlots::with_part(64, 32));

/// The request of a master to a daemon. The reply is JSON, so that versions can add facts, or else the
/// reason of a failure.
#[message(reply = Result<String, String>, name = "meseta.master.Diagnose")]
pub struct Diagnose(pub DiagnosisTopic);

/// The subject of a [`Diagnose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiagnosisTopic {
    /// Requests a [`DaemonReport`].
    Report,
    /// Requests the [`DaemonDetails`].
    Details,
    /// Requests a [`LogPart`].
    Log(LogSelection),
}

/// Collects health reports from all masters.
#[utoipa::path(get, path = MASTERS, tag = "diagnosis", responses(
    (status = OK, description = "The answers that this master has received", body = DaemonSurvey),
))]
pub(crate) async fn survey_masters(examiner: Examiner) -> Result<Json<DaemonSurvey>, Failure> {
    Ok(Json(examiner.survey(examiner.masters().await?).await?))
}

/// Collects health reports from up to 200 agents.
///
/// If you send the request to the leader, it queries the agents that are connected to it. If you send it to
/// another master, that master contacts the agents listed in its copy of the registry, using their host
/// names.
#[utoipa::path(get, path = AGENTS, tag = "diagnosis", params(SurveyQuery), responses(
    (status = OK, description = "The answers that this master has received", body = DaemonSurvey),
))]
pub(crate) async fn survey_agents(
    examiner: Examiner,
    Query(query): Query<SurveyQuery>,
) -> Result<Json<DaemonSurvey>, Failure> {
    let snapshot = examiner.snapshot().await;
    let is_connected = |id: &AgentId| {
        snapshot.as_ref().is_none_or(|state| state.agents.get(id).is_some_and(|agent| agent.connected))
    };
    let registry = examiner.registry().await?;
    let mut page: Vec<DaemonAddress> = registry
        .admitted
        .iter()
        .filter(|(id, _)| Some(*id) > query.after.as_ref() && is_connected(id))
        .map(|(id, agent)| DaemonAddress::of_agent(id, &agent.info.hostname, agent.info.port, &snapshot))
        .take(PAGE_SIZE + 1)
        .collect();
    // The replica must copy a state that is still shared when it changes.
    drop(registry);
    let next = (page.len() > PAGE_SIZE).then(|| page[PAGE_SIZE - 1].id.as_str().into());
    page.truncate(PAGE_SIZE);
    Ok(Json(DaemonSurvey { next, ..examiner.survey(page).await? }))
}

/// Reads the flags and the last crash report of a master or an agent.
#[utoipa::path(get, path = DETAILS, tag = "diagnosis", params(DaemonQuery), responses(
    (status = OK, description = "The details of the daemon", body = DaemonDetails),
))]
pub(crate) async fn read_daemon_details(
    examiner: Examiner,
    Query(query): Query<DaemonQuery>,
) -> Result<Json<DaemonDetails>, Failure> {
    Ok(Json(examiner.find(query).await?.ask(examiner.node(), DiagnosisTopic::Details).await?))
}

/// Reads part of a master's or agent's log.
#[utoipa::path(get, path = LOG, tag = "diagnosis", params(DaemonQuery, LogSelection), responses(
    (status = OK, description = "A part of the log", body = LogPart),
))]
pub(crate) async fn read_daemon_log(
    examiner: Examiner,
    Query(query): Query<DaemonQuery>,
    Query(selection): Query<LogSelection>,
) -> Result<Json<LogPart>, Failure> {
    if selection.offset.is_some() && selection.tail.is_some() {
        return Err(ApiError::invalid("Expected either 'offset' or 'tail'").into());
    }
    Ok(Json(examiner.find(query).await?.ask(examiner.node(), DiagnosisTopic::Log(selection)).await?))
}

/// A client that may examine all daemons. Their logs name the jobs of all teams.
pub(crate) struct Examiner {
    client: RegistryClient,
    _slot: RequestSlot,
}

impl FromRequestParts<Arc<Api>> for Examiner {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Self, Failure> {
        let client = RegistryClient::from_request_parts(parts, api).await?;
        let subject = client.subject();
        // The flags that open the pages of a master to everyone must not open its agents.
        if subject.principal.is_none() && subject.level != Some(Level::Admin) {
            return Err(ApiError::new(ErrorCode::Forbidden, "Examining daemons needs a login").into());
        }
        Requirement::all(ActionKind::AccessMesosLog)
            .check(&api.policy.current(), &subject)
            .map_err(|reason| ApiError::new(ErrorCode::Forbidden, reason))?;
        let busy = || ApiError::new(ErrorCode::Unavailable, "Too many daemons are being examined; try again");
        Ok(Self { client, _slot: PENDING.try_acquire(subject).ok_or_else(busy)? })
    }
}

impl Examiner {
    fn node(&self) -> &Node {
        &self.client.api.node
    }

    /// Returns the state of the master, if it leads.
    async fn snapshot(&self) -> Option<Snapshot> {
        let api = &self.client.api;
        if api.gate.redirect(&self.client.request).is_some() {
            return None;
        }
        api.view.snapshot().await
    }

    async fn ask_replica(&self, request: MembersRequest) -> Result<ReplicaResponse, Failure> {
        Ok(ask_replica(&self.client.api.replica, &self.client.request, request).await?)
    }

    async fn registry(&self) -> Result<Arc<State>, Failure> {
        match self.ask_replica(MembersRequest::LocalRegistry).await? {
            ReplicaResponse::Registry(state) => Ok(state),
            _ => Err(unavailable().into()),
        }
    }

    async fn masters(&self) -> Result<Vec<DaemonAddress>, Failure> {
        let ReplicaResponse::Status(status) = self.ask_replica(MembersRequest::Status).await? else {
            return Err(unavailable().into());
        };
        let members = status.masters.iter().map(|member| DaemonAddress {
            id: member.id.to_string(),
            host: member.address.clone(),
            socket: (member.id == status.id).then(|| self.node().address()),
        });
        Ok(members.collect())
    }

    async fn find(&self, query: DaemonQuery) -> Result<DaemonAddress, Failure> {
        match (query.master_id, query.agent) {
            (None, None) => {
                let own = self.node().address();
                Ok(DaemonAddress { id: String::new(), host: own.to_string(), socket: Some(own) })
            }
            (Some(id), None) => {
                let found = self.masters().await?.into_iter().find(|master| master.id == id.to_string());
                Ok(found.ok_or_else(|| ApiError::new(ErrorCode::NotFound, format!("unknown master {id}")))?)
            }
            (None, Some(name)) => self.find_agent(&name).await,
            (Some(_), Some(_)) => Err(ApiError::invalid("Expected either 'master_id' or 'agent'").into()),
        }
    }

    async fn find_agent(&self, name: &str) -> Result<DaemonAddress, Failure> {
        let snapshot = self.snapshot().await;
        let registry = self.registry().await?;
        let admitted =
            registry.admitted.iter().map(|(id, agent)| (id, &agent.info.hostname, agent.info.port));
        let unreachable = registry
            .unreachable
            .iter()
            .filter_map(|(id, agent)| agent.host.as_ref().map(|host| (id, &host.name, host.port)));
        // An agent chooses its host name, and must not hide another agent with it.
        let is_id = registry.admitted.contains_key(&AgentId::from(name));
        let mut found = admitted
            .chain(unreachable)
            .filter(|(id, host, _)| {
                id.as_str() == name || (!is_id && (*host == name || id.abbreviated() == name))
            })
            .map(|(id, host, port)| DaemonAddress::of_agent(id, host, port, &snapshot));
        let error = match (found.next(), found.next()) {
            (Some(agent), None) => return Ok(agent),
            (None, _) => ApiError::new(ErrorCode::NotFound, format!("unknown agent '{name:.200}'")),
            (Some(one), Some(other)) => ApiError::invalid(format!(
                "'{name}' matches several agents, such as {} and {}",
                one.id, other.id
            )),
        };
        Err(error.into())
    }

    async fn survey(&self, addresses: Vec<DaemonAddress>) -> Result<DaemonSurvey, ApiError> {
        let started_at = seconds(self.node());
        let requests: Vec<_> = addresses
            .into_iter()
            .map(|address| libactor::task::spawn(address.examine(self.node().clone())))
            .collect();
        let mut daemons = Vec::new();
        for request in requests {
            daemons.push(request.await.map_err(|error| ApiError::new(ErrorCode::Unavailable, error))?);
        }
        Ok(DaemonSurvey { started_at, finished_at: seconds(self.node()), daemons, next: None })
    }
}

fn seconds(node: &Node) -> f64 {
    UnixTime(node.clock().now().as_nanos()).as_secs_f64()
}

/// A daemon of the cluster. Clients cannot make a master connect to any other address.
struct DaemonAddress {
    id: String,
    /// The registered name, as `host:port`.
    host: String,
    /// Absent if the name must be resolved.
    socket: Option<SocketAddr>,
}

impl DaemonAddress {
    fn of_agent(id: &AgentId, hostname: &str, port: u16, snapshot: &Option<Snapshot>) -> Self {
        let registered = snapshot.as_ref().and_then(|state| state.agents.get(id));
        let socket = registered.map(|agent| agent.pid.address());
        Self { id: id.to_string(), host: format!("{hostname}:{port}"), socket }
    }

    async fn examine(self, node: Node) -> SurveyedDaemon {
        let asked_at = seconds(&node);
        let answer = self.ask::<DaemonReport>(&node, DiagnosisTopic::Report).await;
        let daemon = SurveyedDaemon { id: self.id, host: self.host, ..SurveyedDaemon::default() };
        match answer {
            Ok(report) => {
                let clock =
                    ClockOffset { min_secs: report.now - seconds(&node), max_secs: report.now - asked_at };
                SurveyedDaemon { report: Some(report), clock: Some(clock), ..daemon }
            }
            Err(error) => SurveyedDaemon { error: Some(error.message), ..daemon },
        }
    }

    async fn ask<T: DeserializeOwned>(&self, node: &Node, topic: DiagnosisTopic) -> Result<T, ApiError> {
        let json = tokio::select! {
            biased;
            () = node.clock().sleep(TIMEOUT) => return Err(self.failure(format!("no answer within {TIMEOUT:?}"))),
            answer = self.exchange(node, topic) => answer?,
        };
        if topic == DiagnosisTopic::Report && json.len() > MAX_REPORT_BYTES {
            return Err(self.failure("the report is too large"));
        }
        serde_json::from_slice(json.as_bytes()).map_err(|error| self.failure(error))
    }

    async fn exchange(&self, node: &Node, topic: DiagnosisTopic) -> Result<String, ApiError> {
        let sockets = match self.socket {
            Some(socket) => vec![socket],
            None => tokio::net::lookup_host(&self.host).await.map_err(|error| self.failure(error))?.collect(),
        };
        for socket in sockets {
            match node.ask(&Pid::new(DIAGNOSIS_ACTOR, socket), Diagnose(topic), TIMEOUT).await {
                Ok(answer) => return answer.map_err(|reason| self.failure(reason)),
                Err(libactor::AskError::Lost(_)) => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
        Err(self.failure("no connection"))
    }

    fn failure(&self, reason: impl ToString) -> ApiError {
        ApiError::new(ErrorCode::BadGateway, format!("{}: {:.300}", self.host, reason.to_string()))
    }
}
