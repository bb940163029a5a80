//! Executors with the `ExecutorDriver` of Mesos. They have no token, so their sockets identify them. After a restart of the agent
//! they wait for its invitation, so their addresses are stored in files.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use access::messages::LOCAL_USER;
use libactor::libprocess::{DropReason, ReceivedMessage};
use libactor::sync::lock;
use libactor::{Identity, Pid};
use protocol::messages::{ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::wire::convert::libprocess::executors::{
    ExecutorDriverContext, REREGISTER, read_call, write_event,
};
use protocol::wire::convert::libprocess::{pack, short_name};
use protocol::wire::v1::internal;
use protocol::{ContainerId, ExecutorId, FrameworkId, Source, TaskState, TaskStatus, Uuid};

use super::AgentWire;
use crate::core::{Agent, Input};
use crate::edge::executor_identity;

/// The directory in the work directory with the address of each executor, by container.
const ADDRESSES: &str = "executor_pids";
/// Time by which the report of an exit is delayed. The last updates of the executor use another connection, and may arrive later.
const EXIT_DELAY: Duration = Duration::from_millis(200);
/// Interval and number of the attempts to identify an executor whose container the agent is still launching or recovering. A driver
/// registers only once.
const IDENTIFY: (Duration, u32) = (Duration::from_millis(50), 200);

pub(super) struct WireExecutor {
    container_id: ContainerId,
    reconnects: bool,
    /// Set when the machine accepts the subscription.
    context: Option<ExecutorDriverContext>,
}

impl AgentWire {
    pub(super) async fn receive_from_executor(&self, message: &ReceivedMessage) -> Result<(), DropReason> {
        let identity = match (&message.identity, message.client.user.zip(message.client.socket)) {
            (Identity::Trusted, _) => Identity::Trusted,
            _ if self
                .api
                .flags
                .get("authenticate_http_executors")
                .is_some_and(|value| value == "true" || value == "1") =>
            {
                return Err(DropReason::Forbidden(
                    "--authenticate_http_executors excludes executors without a token".to_owned(),
                ));
            }
            (_, Some((user, socket))) => Identity::verified(LOCAL_USER, Some(format!("{user}/{socket}"))),
            (_, None) => {
                return Err(DropReason::Forbidden(
                    "an executor without a token must use the network of the agent".to_owned(),
                ));
            }
        };
        let name = short_name(&message.name);
        let from = message.from.clone();
        let (framework_id, executor_id, call) = read_call(name, &message.body)
            .map_err(|invalid| DropReason::Invalid(invalid.0))?
            .ok_or(DropReason::Unknown)?;
        self.identify(&identity, &framework_id, &executor_id).await?;
        let known = lock(&self.executors).get(&from).map(|executor| executor.container_id.clone());
        // The machine rejects a run that it does not know.
        let container_id =
            known.or_else(|| self.sandboxes.latest(&framework_id, &executor_id)).unwrap_or_else(|| "".into());
        if matches!(call, ExecutorCallKind::Subscribe { .. }) {
            let new = WireExecutor { container_id: container_id.clone(), reconnects: false, context: None };
            lock(&self.executors).entry(from.clone()).or_insert(new).reconnects = name == REREGISTER;
        }
        self.feed(Input::Executor {
            from,
            call: ExecutorCall { framework_id, executor_id, container_id, call },
        })
        .await;
        Ok(())
    }

    async fn identify(
        &self,
        identity: &Identity,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Result<(), DropReason> {
        let (interval, attempts) = IDENTIFY;
        for _ in 0..attempts {
            match executor_identity::check(&self.api, identity, framework_id, executor_id)
                .await
                .map_err(libactor::HttpResponse::from)
            {
                Ok(()) if self.api.feeder.is_open() => return Ok(()),
                Err(response) if response.status.is_client_error() => break,
                _ => {}
            }
            tokio::time::sleep(interval).await;
        }
        Err(DropReason::Forbidden("the sender does not run in the container of this executor".to_owned()))
    }

    pub(super) fn send_to_executor(&self, to: &Pid, event: &ExecutorEvent) {
        let mut executors = lock(&self.executors);
        if matches!(event, ExecutorEvent::Shutdown | ExecutorEvent::Error(_)) {
            let is_subscribed = executors.get(to).is_some_and(|executor| executor.context.is_some());
            if !is_subscribed {
                executors.remove(to);
            }
            // An error for a subscribed executor answers a call that another one has made in its name.
            if !is_subscribed || *event == ExecutorEvent::Shutdown {
                self.post(to, &pack(&internal::ShutdownExecutorMessage::default()));
            }
            return;
        }
        let Some(record) = executors.get_mut(to) else { return };
        if let ExecutorEvent::Subscribed { executor, framework, agent_id, .. } = event {
            if framework.checkpoint
                && !record.reconnects
                && let Err(error) = self.store_address(&record.container_id, to)
            {
                tracing::error!(executor = %to, %error, "cannot store the address of an executor; it will not survive a restart of the agent");
            }
            record.context = Some(ExecutorDriverContext {
                framework: framework.clone(),
                executor_id: executor.executor_id.clone(),
                agent_id: agent_id.clone(),
            });
        }
        let Some(context) = &record.context else { return };
        if let (ExecutorEvent::Launch(spec), Some(framework_id)) = (event, &context.framework.id)
            && spec.is_group()
        {
            for task in spec.containers() {
                let mut status = TaskStatus::new(task.task_id.clone(), TaskState::Failed, Source::Executor);
                status.message = Some("Task groups need an executor that uses the HTTP API".to_owned());
                status.uuid = libactor::entropy().map(Uuid::from_random);
                let call = ExecutorCall {
                    framework_id: framework_id.clone(),
                    executor_id: context.executor_id.clone(),
                    container_id: record.container_id.clone(),
                    call: ExecutorCallKind::Update(status),
                };
                self.report(Input::Executor { from: to.clone(), call });
            }
        }
        if let Some(packet) = write_event(event, context, record.reconnects)
            && self.endpoint.send(to, &packet.name, &packet.body).is_err()
            && !matches!(event, ExecutorEvent::Message(_))
        {
            self.report(Input::Exited { pid: to.clone() });
        }
    }

    pub(super) async fn executor_exited(&self, pid: &Pid) {
        if lock(&self.executors).contains_key(pid) {
            tokio::time::sleep(EXIT_DELAY).await;
            self.forget_executor(pid);
        }
    }

    pub(super) fn forget_executor(&self, pid: &Pid) {
        if let Some(WireExecutor { container_id, context: Some(_), .. }) = lock(&self.executors).remove(pid) {
            // Most executors have no file, and the next start removes those that remain.
            let _ = fs::remove_file(self.addresses().join(container_id.as_str()));
        }
    }

    /// Invites the executors of the previous agent process to register again.
    pub(super) fn reconnect_executors(&self, machine: &Agent) {
        for file in fs::read_dir(self.addresses()).into_iter().flatten().flatten() {
            let mut executors =
                machine.frameworks().values().flat_map(|framework| framework.executors.values());
            let is_known = executors.any(|executor| file.file_name() == executor.container_id.as_str());
            let pid = fs::read_to_string(file.path()).ok().and_then(|text| Pid::parse_libprocess(&text));
            if let (true, Some(pid), Some(id)) = (is_known, pid, machine.id()) {
                self.endpoint.link(&pid);
                self.post(&pid, &pack(&internal::ReconnectExecutorMessage { slave_id: id.into() }));
            } else if let Err(error) = fs::remove_file(file.path()) {
                tracing::warn!(path = %file.path().display(), %error, "cannot remove the address of an ended executor");
            }
        }
    }

    /// Stores the address without a sync: no executor survives a crash of the host.
    fn store_address(&self, container_id: &ContainerId, pid: &Pid) -> io::Result<()> {
        fs::create_dir_all(self.addresses())?;
        fs::write(self.addresses().join(container_id.as_str()), pid.to_string())
    }

    fn addresses(&self) -> PathBuf {
        self.api.work_dir.join(ADDRESSES)
    }
}
