//! Commands of agents in golden scripts.

use protocol::messages::{AgentCall, OperationOutcome, OperationResult};
use protocol::{
    AgentInfo, CommandInfo, ExecutorInfo, FrameworkInfo, Role, Source, StatusUpdate, Task, TaskInfo,
    TaskStatus,
};

use crate::commands::{self, braced, roles, uuid};
use crate::script::Script;

impl Script {
    fn agent_info(&self, id: Option<&str>, host: &str, resources: &str) -> Result<AgentInfo, String> {
        Ok(AgentInfo {
            id: id.map(|id| self.full(id).into()),
            ..AgentInfo::new(host.to_owned(), 5051, commands::resources(resources)?)
        })
    }

    pub(crate) fn agent_call(&self, words: &[&str]) -> Result<AgentCall, String> {
        let version = "1.0.0".into();
        let call = match words {
            ["register", host, resources] => {
                AgentCall::Register { agent: self.agent_info(None, host, resources)?, version }
            }
            ["register_mesos", host, resources] => {
                let version = protocol::version::NodeVersion::of_mesos("1.11.0".to_owned());
                AgentCall::Register { agent: self.agent_info(None, host, resources)?, version }
            }
            ["register", host, resources, place] => {
                let mut agent = self.agent_info(None, host, resources)?;
                match place.strip_prefix("domain=") {
                    Some(domain) => agent.domain = Some(commands::domain(domain)?),
                    None => agent.attributes = place.parse().map_err(|error| format!("{error}"))?,
                }
                AgentCall::Register { agent, version }
            }
            ["reregister", id, host, resources, rest @ ..] => {
                let agent = self.agent_info(Some(id), host, resources)?;
                self.reregister(agent, version, rest)?
            }
            // The same words as after the resources of `reregister`.
            ["history", id, rest @ ..] => {
                let agent = self.agent_info(Some(id), "", "cpus:1")?;
                match self.reregister(agent, version, rest)? {
                    AgentCall::Reregister { tasks, frameworks, .. } => {
                        AgentCall::History { frameworks, tasks }
                    }
                    other => other,
                }
            }
            ["pong"] => AgentCall::Pong,
            ["update", framework, task, state, rest @ ..] => {
                AgentCall::Update(self.update(framework, task, state, rest)?)
            }
            ["message", framework, executor, text] => AgentCall::Message {
                framework_id: self.full(framework).into(),
                executor_id: (*executor).into(),
                data: text.as_bytes().to_vec().into(),
            },
            ["exited", framework, executor, status] => AgentCall::ExecutorExited {
                framework_id: self.full(framework).into(),
                executor_id: (*executor).into(),
                status: status.parse().map_err(|_| "expected a status")?,
            },
            ["unregister"] => AgentCall::Unregister,
            ["unhealthy", problem] => {
                let kind = protocol::conditions::ConditionKind::Unhealthy;
                let condition =
                    protocol::conditions::HostCondition::new(kind, problem, protocol::UnixTime(0));
                AgentCall::Conditions(vec![condition])
            }
            ["healthy"] => AgentCall::Conditions(Vec::new()),
            ["resources", total] => {
                AgentCall::UpdateResources { total: commands::resources(total)?, gpus: Vec::new() }
            }
            // The result of an operation: `operation u1 finished 0000/id cpus:1`, or `-` instead of the ID.
            ["operation", uuid, outcome, id, total] => AgentCall::OperationStatus {
                result: self.operation_result(uuid, outcome, id)?,
                total: commands::resources(total)?,
            },
            _ => return Err("unknown call".to_owned()),
        };
        Ok(call)
    }

    fn operation_result(&self, uuid: &str, outcome: &str, id: &str) -> Result<OperationResult, String> {
        let outcome = match outcome {
            "finished" => OperationOutcome::Finished,
            "failed" => OperationOutcome::Failed,
            "dropped" => OperationOutcome::Dropped,
            _ => return Err(format!("unknown outcome {outcome}")),
        };
        let (framework_id, operation_id) = id.split_once('/').unzip();
        Ok(OperationResult {
            uuid: self.operation_uuid(uuid)?,
            framework_id: framework_id.map(|id| self.full(id).into()),
            operation_id: operation_id.map(Into::into),
            outcome,
            message: String::new(),
        })
    }

    fn update(
        &self,
        framework: &str,
        task: &str,
        state: &str,
        rest: &[&str],
    ) -> Result<StatusUpdate, String> {
        let state = commands::state(state)?;
        let mut status = TaskStatus::new(task.into(), state, Source::Executor);
        let mut latest_state = state;
        for word in rest {
            match word.split_once('=') {
                Some(("forge", "conflict")) => {
                    status.source = Source::Master;
                    status.reason = Some(protocol::planning::LaunchConflict::Agent.reason());
                }
                Some(("latest", name)) => latest_state = commands::state(name)?,
                Some(("agent", id)) => status.agent_id = Some(self.full(id).into()),
                Some(("u", _)) | None => status.uuid = Some(uuid(word)?),
                Some(_) => return Err(format!("unknown option {word}")),
            }
        }
        Ok(StatusUpdate { framework_id: self.full(framework).into(), status, latest_state })
    }

    /// Parses `task=0000/t1:RUNNING{cpus:1}` (`FINISHED/RUNNING`: the second state is that of the last update;
    /// `0000/t1@e1`: with an executor), `executor=0000/e1{cpus:1}`, `framework=0000` (`framework=0000:role`), `role=r`
    /// for the following tasks, `port=5052` and `attributes=rack:r1`.
    fn reregister(
        &self,
        mut agent: AgentInfo,
        version: protocol::version::NodeVersion,
        rest: &[&str],
    ) -> Result<AgentCall, String> {
        let mut executors = Vec::new();
        let mut tasks = Vec::new();
        let mut frameworks = Vec::new();
        let mut operations = Vec::new();
        let mut allocated_to = None;
        for word in rest {
            match word.split_once('=').ok_or("expected name=value")? {
                ("framework", text) => {
                    let (id, role) = text.split_once(':').unwrap_or((text, "*"));
                    let id = Some(self.full(id).into());
                    frameworks.push(FrameworkInfo { id, roles: roles(role), ..FrameworkInfo::new("old") });
                }
                ("task", text) => {
                    let (owner, text) = text.split_once('/').ok_or("expected framework/task")?;
                    let (task, resources) = braced(text)?;
                    let (task_id, state) = task.split_once(':').ok_or("expected task:state")?;
                    let agent_id = agent.id.clone().ok_or("expected an agent with an id")?;
                    let command = CommandInfo::shell("true");
                    let (task_id, executor) = task_id.split_once('@').unwrap_or((task_id, ""));
                    let info = match executor {
                        "" => TaskInfo::command(task_id, agent_id, resources, command),
                        executor => {
                            let executor = ExecutorInfo::new(executor, command);
                            TaskInfo::with_executor(task_id, agent_id, resources, executor)
                        }
                    };
                    let (state, last_update) = state.split_once('/').unwrap_or((state, state));
                    let last_update = commands::state(last_update)?;
                    let task = Task::new(self.full(owner).into(), &info, commands::state(state)?);
                    let allocated_to = allocated_to.clone();
                    tasks.push(Task { status_update_state: Some(last_update), allocated_to, ..task });
                }
                // `operation=u1/finished/0000/id`
                ("operation", text) => {
                    let (uuid, rest) = text.split_once('/').ok_or("expected uuid/outcome/framework/id")?;
                    let (outcome, id) = rest.split_once('/').ok_or("expected uuid/outcome/framework/id")?;
                    operations.push(self.operation_result(uuid, outcome, id)?);
                }
                ("port", port) => agent.port = port.parse().map_err(|_| "expected a port")?,
                ("attributes", text) => {
                    agent.attributes = text.parse().map_err(|error| format!("{error}"))?;
                }
                ("role", role) => allocated_to = Some(Role::from(role)),
                ("executor", text) => {
                    let (owner, text) = text.split_once('/').ok_or("expected framework/executor")?;
                    let (id, resources) = braced(text)?;
                    let executor =
                        ExecutorInfo { resources, ..ExecutorInfo::new(id, CommandInfo::shell("run")) };
                    executors.push((self.full(owner).into(), executor));
                }
                _ => return Err(format!("unknown option {word}")),
            }
        }
        Ok(AgentCall::Reregister { agent, version, executors, tasks, frameworks, operations, stamp: None })
    }
}
