//! The conversation with a master of Apache Mesos.

use std::collections::BTreeMap;
use std::time::Duration;

use access::login::CramKey;
use libactor::libprocess::{DropReason, ReceivedMessage};
use libactor::sync::lock;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::wire::convert::libprocess::masters::{read_event, write_call};
use protocol::wire::convert::libprocess::{Packet, pack, short_name, unpack};
use protocol::wire::v1::internal;
use protocol::{AgentId, FrameworkId, Uuid};

use super::AgentWire;
use crate::core::Input;

/// Time after which an unfinished login is started again. Source: Mesos, `--authentication_timeout_min`.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of schedulers whose addresses are stored. The master reports the end of each framework.
const MAX_SCHEDULERS: usize = 10_000;

pub(super) struct MesosMaster {
    pid: Pid,
    /// The actor of the master that sends the pings.
    observer: Pid,
    agent_id: AgentId,
    /// The registration that waits for the login, and the start of the login.
    registration: Option<(Packet, Time)>,
    /// Results of operations from before the registration. A new master would never acknowledge them.
    earlier_operations: Vec<Uuid>,
    /// The drivers that may send messages for their executors without the master.
    schedulers: BTreeMap<FrameworkId, Pid>,
}

impl AgentWire {
    pub(super) fn send_to_master(&self, to: &Pid, call: &AgentCall) {
        let mut master = lock(&self.master);
        master.take_if(|master| master.pid != *to);
        let master = master.get_or_insert_with(|| MesosMaster {
            pid: to.clone(),
            observer: to.clone(),
            agent_id: "".into(),
            registration: None,
            earlier_operations: Vec::new(),
            schedulers: BTreeMap::new(),
        });
        if let AgentCall::Reregister { operations, .. } = call {
            master.earlier_operations = operations.iter().map(|result| result.uuid).collect();
        }
        let pid = self.endpoint.pid().to_string();
        let Some(packet) = write_call(call, &master.agent_id, &pid) else { return };
        match call {
            AgentCall::Pong => self.post(&master.observer, &packet),
            // Each attempt logs in: a master that has forgotten the login would shut the agent down.
            AgentCall::Register { .. } | AgentCall::Reregister { .. } if self.credential.is_some() => {
                let now = self.api.node.clock().now();
                let started =
                    master.registration.take().map(|(_, at)| at).filter(|at| now.since(*at) < LOGIN_TIMEOUT);
                if started.is_none() {
                    self.post(to, &pack(&internal::AuthenticateMessage { pid }));
                }
                master.registration = Some((packet, started.unwrap_or(now)));
            }
            _ => self.post(to, &packet),
        }
    }

    pub(super) fn master_inputs(&self, message: &ReceivedMessage) -> Result<Vec<Input>, DropReason> {
        let forbidden = || DropReason::Forbidden("the sender is not the master of this agent".to_owned());
        let mut master = lock(&self.master);
        let name = short_name(&message.name);
        let master = master.as_mut().ok_or_else(forbidden)?;
        let claimed = message.from.address();
        let actual = master.pid.address();
        // The master may name itself by another address of its host.
        let is_master = claimed == actual || (claimed.port() == actual.port() && message.comes_from(actual));
        let is_master = is_master && (self.endpoint.is_open() || message.comes_from(claimed));
        let is_scheduler = || {
            name == "FrameworkToExecutorMessage" && master.schedulers.values().any(|pid| *pid == message.from)
        };
        if !(is_master || is_scheduler()) {
            return Err(forbidden());
        }
        if name.starts_with("Authenticat") {
            return self.continue_login(master, message).map(|()| Vec::new());
        }
        let (event, scheduler) = read_event(name, &message.body)
            .map_err(|invalid| DropReason::Invalid(invalid.0))?
            .ok_or(DropReason::Unknown)?;
        match &event {
            AgentEvent::Message { framework_id, .. }
                if !is_master && master.schedulers.get(framework_id) != Some(&message.from) =>
            {
                return Err(forbidden());
            }
            AgentEvent::Ping { .. } => master.observer = Pid::libprocess(message.from.name(), actual),
            AgentEvent::Registered { agent_id, .. } | AgentEvent::Reregistered { agent_id, .. } => {
                master.agent_id = agent_id.clone()
            }
            AgentEvent::ShutdownFramework { framework_id } => drop(master.schedulers.remove(framework_id)),
            AgentEvent::RunTask { framework, .. } | AgentEvent::UpdateFramework { framework }
                if master.schedulers.len() < MAX_SCHEDULERS =>
            {
                master
                    .schedulers
                    .extend(framework.id.clone().zip(scheduler.as_deref().and_then(Pid::parse_libprocess)));
            }
            _ => {}
        }
        let events = match event {
            // Mesos has no message for the end of a drain, but launches nothing before it.
            AgentEvent::RunTask { .. } => {
                vec![AgentEvent::Reactivate, event]
            }
            AgentEvent::Reregistered { .. } => {
                let earlier =
                    master.earlier_operations.drain(..).map(|uuid| AgentEvent::AcknowledgeOperation { uuid });
                [event].into_iter().chain(earlier).collect()
            }
            event => vec![event],
        };
        Ok(events.into_iter().map(|event| Input::Master { from: master.pid.clone(), event }).collect())
    }

    fn continue_login(&self, master: &mut MesosMaster, message: &ReceivedMessage) -> Result<(), DropReason> {
        let (Some(key), Some((registration, _))) = (&self.credential, &master.registration) else {
            return Err(DropReason::Forbidden("no login is in progress".to_owned()));
        };
        let session = Pid::libprocess(message.from.name(), master.pid.address());
        match short_name(&message.name) {
            "AuthenticationMechanismsMessage" => {
                self.post(
                    &session,
                    &pack(&internal::AuthenticationStartMessage {
                        mechanism: CramKey::MECHANISM.to_owned(),
                        data: None,
                    }),
                );
            }
            "AuthenticationStepMessage" => {
                let internal::AuthenticationStepMessage { data } =
                    unpack(&message.body).map_err(|invalid| DropReason::Invalid(invalid.0))?;
                self.post(
                    &session,
                    &pack(&internal::AuthenticationStepMessage { data: key.respond(&data).into() }),
                );
            }
            "AuthenticationCompletedMessage" => {
                self.post(&master.pid, registration);
                master.registration = None;
            }
            _ => {
                tracing::error!(master = %master.pid, "login rejected; check --credential and the --credentials of the master")
            }
        }
        Ok(())
    }
}
