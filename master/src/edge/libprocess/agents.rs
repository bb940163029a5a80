//! Agents of Apache Mesos.
//!
//! The machine repeats an operation until it has the result, but an agent of Mesos would apply it twice. So it gets the resulting
//! reservations and volumes instead, followed by a ping. It handles messages in order: the pong confirms the operation.

use access::{Action, ActionKind, Subject, decide};
use libactor::libprocess::{DropReason, ReceivedMessage};
use libactor::login::KeyFingerprint;
use libactor::sync::lock;
use libactor::{Identity, Pid, SendError};
use protocol::messages::{AgentCall, AgentEvent, AgentOperation, OperationOutcome, OperationResult};
use protocol::resources::Interner;
use protocol::wire::convert::libprocess::MESETA_AGENT_VERSION;
use protocol::wire::convert::libprocess::agents::{AgentReport, read_report, write_event, write_resources};
use protocol::{AgentId, FrameworkInfo, Resources};

use super::{MasterWire, decode};
use crate::core::Input;
use registry::AgentNode;

/// The state of an agent since its last registration.
#[derive(Default)]
pub(super) struct MesosAgent {
    id: Option<AgentId>,
    node: Option<AgentNode>,
    /// The resources after the confirmed operations, without revocable ones.
    confirmed: Resources,
    /// The resources in the last registration as a new agent. It may be a late copy, so they only count once it gets an ID.
    offered: Resources,
    revocable: Resources,
    /// Unconfirmed operations, with the resources after them and the number of the ping that follows them.
    pending: Vec<(OperationResult, Resources, u64)>,
    /// Results that the machine has not acknowledged.
    results: Vec<OperationResult>,
    pings: u64,
    pongs: u64,
    /// Ended tasks, which the machine accepts once the agent is registered.
    history: Option<Box<AgentCall>>,
    /// Frameworks for which the agent may have the address of a scheduler from an earlier master. It must drop these addresses.
    frameworks: Vec<FrameworkInfo>,
}

impl MesosAgent {
    /// Starts over with the resources of a registration. They show which of the unconfirmed operations have arrived.
    fn registers(&mut self, resources: &Resources) {
        let arrived =
            self.pending.iter().rposition(|(_, total, _)| total == resources).map_or(0, |last| last + 1);
        self.results.extend(self.pending.drain(..).take(arrived).map(|(result, ..)| result));
        self.confirmed = resources.clone();
        self.revocable = Resources::new();
        self.pongs = self.pings;
    }

    /// Records an operation, and returns the resources after it. Returns `None` for a repetition.
    fn apply(&mut self, operation: &AgentOperation) -> Option<Resources> {
        let AgentOperation { uuid, framework_id, operation_id, change } = operation.clone();
        if self
            .pending
            .iter()
            .map(|(result, ..)| result)
            .chain(&self.results)
            .any(|result| result.uuid == uuid)
        {
            return None;
        }
        let before = self.pending.last().map_or(&self.confirmed, |(_, total, _)| total);
        let (total, outcome, message) = match change.apply(before) {
            Ok(total) => (total, OperationOutcome::Finished, String::new()),
            Err(invalid) => (before.clone(), OperationOutcome::Dropped, invalid.0),
        };
        self.pings += 1;
        self.pending.push((
            OperationResult { uuid, framework_id, operation_id, outcome, message },
            total.clone(),
            self.pings,
        ));
        Some(total)
    }

    /// Returns the calls that follow from a pong. That of a regular ping repeats the unacknowledged results.
    fn pong(&mut self) -> Vec<AgentCall> {
        self.pongs = self.pings.min(self.pongs + 1);
        let mut first = 0;
        if self.pending.first().is_some_and(|(.., ping)| *ping <= self.pongs) {
            let (result, total, _) = self.pending.remove(0);
            self.confirmed = total;
            first = self.results.len();
            self.results.push(result);
        }
        let history = self.history.take().map(|history| *history);
        let status = |result: &OperationResult| AgentCall::OperationStatus {
            result: result.clone(),
            total: self.total(),
        };
        [AgentCall::Pong].into_iter().chain(history).chain(self.results[first..].iter().map(status)).collect()
    }

    fn total(&self) -> Resources {
        self.confirmed.clone() + self.revocable.clone()
    }
}

impl MasterWire {
    /// Returns the reason why the tasks of an event must not be sent to an agent.
    pub(crate) fn refusal(to: &Pid, event: &AgentEvent) -> Option<&'static str> {
        let AgentEvent::RunTask { task, .. } = event else { return None };
        let refers_to_secrets =
            to.is_libprocess() && task.containers().iter().any(|one| one.check_secret_values().is_err());
        refers_to_secrets.then_some(
            "Stored secrets are not sent to agents of Apache Mesos, whose connection is not encrypted",
        )
    }

    pub(crate) fn send_to_agent(&self, to: &Pid, event: &AgentEvent) -> Result<(), SendError> {
        let mut peers = lock(&self.peers);
        let mut unknown = MesosAgent::default();
        let agent = peers.get(to).and_then(|peer| peer.agent.as_deref_mut());
        let is_known = agent.is_some();
        let agent = agent.unwrap_or(&mut unknown);
        match event {
            AgentEvent::Registered { agent_id, .. } if agent.id.as_ref() != Some(agent_id) => {
                let id = Some(agent_id.clone());
                let node = agent.node;
                let confirmed = agent.offered.clone();
                *agent =
                    MesosAgent { id, node, offered: confirmed.clone(), confirmed, ..MesosAgent::default() };
            }
            AgentEvent::Reregistered { agent_id, .. } => agent.id = Some(agent_id.clone()),
            AgentEvent::Ping { .. } => agent.pings += 1,
            AgentEvent::AcknowledgeOperation { uuid } => agent.results.retain(|result| result.uuid != *uuid),
            // The agent erases volumes that the message lacks, so it must never be based on a guess.
            AgentEvent::ApplyOperation { operation } if is_known => {
                let Some(total) = agent.apply(operation) else { return Ok(()) };
                if let Err(error) = self.send(to, Some(write_resources(&total))) {
                    agent.pending.pop();
                    agent.pings -= 1;
                    return Err(error);
                }
                return self.send(to, write_event(&AgentEvent::Ping { connected: true }, &"".into()));
            }
            _ => {}
        }
        let id = agent.id.clone().unwrap_or_else(|| "".into());
        let frameworks =
            matches!(event, AgentEvent::Reregistered { .. }).then(|| std::mem::take(&mut agent.frameworks));
        drop(peers);
        self.send(to, write_event(event, &id))?;
        let update = |framework| self.send(to, write_event(&AgentEvent::UpdateFramework { framework }, &id));
        frameworks.into_iter().flatten().try_for_each(update)
    }

    pub(super) async fn receive_from_agent(&self, message: &ReceivedMessage) -> Result<(), DropReason> {
        let identity = self.identify(message, self.authenticate_agents);
        // Mesos shuts such an agent down. That would kill its tasks for a mistake in the configuration.
        let identity = identity.or((self.authenticate_agents == Some(false)).then_some(Identity::Anonymous)).ok_or_else(|| {
            DropReason::Forbidden("the agent is not authenticated: start it with a --credential that the master's --credentials contain".to_owned())
        })?;
        let report = decode(message, read_report).await?;
        let (node, calls) = self.agent_calls(message, &identity, report)?;
        for call in calls {
            self.feed(Input::Agent { from: message.from.clone(), node, call }).await;
        }
        Ok(())
    }

    fn agent_calls(
        &self,
        message: &ReceivedMessage,
        identity: &Identity,
        report: AgentReport,
    ) -> Result<(Option<AgentNode>, Vec<AgentCall>), DropReason> {
        let mut peers = lock(&self.peers);
        let from = &message.from;
        if let AgentReport::Call(
            AgentCall::Register { agent: info, version } | AgentCall::Reregister { agent: info, version, .. },
            _,
        ) = &report
        {
            let node = self.admit(from, identity, &version.mesos)?;
            let agent = peers.add(from, self.now())?.agent.get_or_insert_default();
            agent.node = node;
            match info.id {
                Some(_) => agent.registers(&info.resources),
                None => agent.offered = info.resources.clone(),
            }
        }
        let Some(agent) = peers.get(from).and_then(|peer| peer.agent.as_mut()) else {
            // The agent has not noticed that its master is new. This makes it register again.
            if !matches!(report, AgentReport::Call(AgentCall::Pong, _)) {
                write_event(&AgentEvent::Ping { connected: false }, &"".into())
                    .inspect(|ping| self.reply(from, ping));
            }
            return Ok((None, Vec::new()));
        };
        let calls = match report {
            AgentReport::Call(AgentCall::Pong, _) => agent.pong(),
            AgentReport::Call(mut call, history) => {
                if let AgentCall::Reregister { operations, frameworks, tasks, .. } = &mut call {
                    // After a failover, thousands of these calls wait for the machine. Copies that are freed only then
                    // leave holes in the heap, which take as much memory as the tasks.
                    let mut interner = Interner::default();
                    for task in tasks {
                        task.resources = interner.intern(std::mem::take(&mut task.resources));
                    }
                    agent.frameworks.clone_from(frameworks);
                    *operations = agent.results.clone();
                    agent.history = history;
                }
                vec![call]
            }
            AgentReport::Revocable(Some(revocable)) if revocable != agent.revocable => {
                agent.revocable = revocable;
                vec![AgentCall::UpdateResources { total: agent.total(), gpus: Vec::new() }]
            }
            AgentReport::Revocable(_) => Vec::new(),
            AgentReport::EarlierOperation(acknowledgement) => {
                self.reply(from, &acknowledgement);
                Vec::new()
            }
        };
        Ok((agent.node, calls))
    }

    /// Checks that an agent may register. It has no key, so its IP address takes that place: it cannot claim the ID of an agent that has a
    /// certificate or another host.
    fn admit(&self, from: &Pid, identity: &Identity, version: &str) -> Result<Option<AgentNode>, DropReason> {
        if version == MESETA_AGENT_VERSION {
            return Err(DropReason::Forbidden(
                "this agent of Meseta will register again with its own protocol".to_owned(),
            ));
        }
        // An agent receives the tasks of all teams.
        if Subject::new(identity.role(), None).level.is_some_and(|level| level < access::Level::Operator) {
            return Err(DropReason::Forbidden(format!(
                "{identity} cannot register an agent: give it \"role\": \"operator\" in --credentials"
            )));
        }
        let subject = if *identity == Identity::Trusted {
            Subject::ADMIN
        } else {
            Subject::new("", identity.principal())
        };
        if !decide(&self.api.policy.current(), &subject, &Action::all(ActionKind::RegisterAgent)).allowed {
            return Err(DropReason::Forbidden(format!(
                "the ACL 'register_agents' does not permit {subject} to register"
            )));
        }
        let key = || KeyFingerprint::of(format!("libprocess {}", from.address().ip()).as_bytes());
        Ok((!self.endpoint.is_open()).then(|| AgentNode { key: key(), ip: None, name: None }))
    }
}
