//! Commands of schedulers and operators in golden scripts, and parsers that all commands share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use master::core::OperatorRequest;
use protocol::messages::{Call, ReconcileOperation, ReconcileTask, Request, SchedulerCall};
use protocol::resources::{ClaimKind, VolumeTag};
use protocol::task_files::TaskFiles;
use protocol::{
    AgentId, Capability, CommandInfo, ExecutorInfo, FaultDomain, Filters, FrameworkInfo, Label,
    OfferConstraints, Operation, OperationKind, Resource, ResourceChange, Resources, Role, Scalar, TaskInfo,
    TaskState, Uuid,
};
use registry::{Amounts, Drain, MachineId, MaintenanceWindow, Quota};

use crate::script::Script;
use crate::{commands, constraints};

impl Script {
    pub(crate) fn subscribe(&self, words: &[&str]) -> Result<SchedulerCall, String> {
        let (framework, suppressed_roles, offer_constraints) = self.framework(words)?;
        let framework_id = framework.id.clone();
        let call = Call::Subscribe { framework, suppressed_roles, offer_constraints };
        Ok(SchedulerCall { framework_id, call })
    }

    fn framework(&self, words: &[&str]) -> Result<(FrameworkInfo, BTreeSet<Role>, OfferConstraints), String> {
        let mut framework = FrameworkInfo::new("f");
        let mut suppressed_roles = BTreeSet::new();
        let mut offer_constraints = OfferConstraints::default();
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("id", id) => framework.id = Some(self.full(id).into()),
                ("user", user) => framework.user = user.to_owned(),
                ("roles", list) => framework.roles = roles(list),
                ("suppressed", list) => suppressed_roles = roles(list),
                ("constraints", text) => constraints::add(&mut offer_constraints, text)?,
                ("failover", time) => framework.failover_timeout = duration(time)?,
                ("principal", name) => framework.principal = Some(name.to_owned()),
                ("checkpoint", _) => framework.checkpoint = true,
                ("partition_aware", _) => {
                    framework.capabilities.insert(Capability::PartitionAware);
                }
                ("gpus", _) => {
                    framework.capabilities.insert(Capability::GpuResources);
                }
                ("region_aware", _) => {
                    framework.capabilities.insert(Capability::RegionAware);
                }
                ("minimum", text) => {
                    let (role, alternatives) =
                        text.split_once(':').ok_or("expected role:resources|resources")?;
                    let parsed =
                        alternatives.split('|').filter(|one| !one.is_empty()).map(str::parse::<Resources>);
                    let parsed: Vec<_> =
                        parsed.collect::<Result<_, _>>().map_err(|error| format!("{error}"))?;
                    let amounts = parsed.iter().map(|all| {
                        all.iter().map(|one| (one.name.to_string(), all.scalar(&one.name))).collect()
                    });
                    framework.offer_filters.insert(role.into(), amounts.collect());
                }
                ("multi_role", _) => {
                    framework.capabilities.insert(Capability::MultiRole);
                }
                (key, value) if key.starts_with("meseta.") => {
                    framework.labels.push(Label { key: key.to_owned(), value: Some(value.to_owned()) })
                }
                ("shared", _) => framework.capabilities.extend([Capability::SharedResources]),
                ("revocable", _) => framework.capabilities.extend([Capability::RevocableResources]),
                ("refinement", _) => framework.capabilities.extend([Capability::ReservationRefinement]),
                ("name", name) => framework.name = name.to_owned(),
                _ => return Err(format!("unknown option {word}")),
            }
        }
        Ok((framework, suppressed_roles, offer_constraints))
    }

    pub(crate) fn scheduler_call(&self, words: &[&str]) -> Result<Call, String> {
        let offers = |list: &str| list.split(',').map(|id| self.full(id).into()).collect::<Vec<_>>();
        let call = match words {
            ["teardown"] => Call::Teardown,
            ["accept", list, rest @ ..] => {
                let (operations, filters) = self.operations(rest)?;
                Call::Accept { offer_ids: offers(list), operations, filters }
            }
            ["decline", list] => Call::Decline { offer_ids: offers(list), filters: Filters::default() },
            ["decline", list, refuse] => {
                let refuse = duration(refuse.strip_prefix("refuse=").ok_or("expected refuse=")?)?;
                Call::Decline { offer_ids: offers(list), filters: Filters { refuse } }
            }
            ["revive"] => Call::Revive { roles: BTreeSet::new() },
            ["revive", list] => Call::Revive { roles: roles(list) },
            ["suppress"] => Call::Suppress { roles: BTreeSet::new() },
            ["suppress", list] => Call::Suppress { roles: roles(list) },
            ["kill", task] => Call::Kill { task_id: (*task).into(), agent_id: None, kill_policy: None },
            ["kill", task, agent] => {
                let agent_id = Some(self.full(agent).into());
                Call::Kill { task_id: (*task).into(), agent_id, kill_policy: None }
            }
            ["shutdown", executor, agent] => {
                Call::Shutdown { executor_id: (*executor).into(), agent_id: self.full(agent).into() }
            }
            ["ack", agent, task, uuid] => Call::Acknowledge {
                agent_id: self.full(agent).into(),
                task_id: (*task).into(),
                uuid: commands::uuid(uuid)?,
            },
            ["reconcile", tasks @ ..] => {
                let one = |word: &&str| {
                    let (task, agent_id) = self.id_and_agent(word);
                    ReconcileTask { task_id: task.into(), agent_id }
                };
                Call::Reconcile { tasks: tasks.iter().map(one).collect() }
            }
            ["reconcile_operations", operations @ ..] => {
                let one = |word: &&str| {
                    let (id, agent_id) = self.id_and_agent(word);
                    ReconcileOperation { operation_id: id.into(), agent_id }
                };
                Call::ReconcileOperations { operations: operations.iter().map(one).collect() }
            }
            ["ack_operation", agent, id, uuid] => Call::AcknowledgeOperation {
                agent_id: self.full(agent).into(),
                operation_id: (*id).into(),
                uuid: self.operation_uuid(uuid)?,
            },
            ["message", agent, executor, text] => Call::Message {
                agent_id: self.full(agent).into(),
                executor_id: (*executor).into(),
                data: text.as_bytes().to_vec().into(),
            },
            ["request", members @ ..] => Call::Request { requests: self.requests(members)? },
            ["update", rest @ ..] => {
                let (framework, suppressed_roles, offer_constraints) = self.framework(rest)?;
                Call::UpdateFramework { framework, suppressed_roles, offer_constraints }
            }
            ["accept_inverse", list] => {
                let filters = Filters::default();
                Call::AcceptInverseOffers { inverse_offer_ids: offers(list), filters }
            }
            ["decline_inverse", list] => {
                let filters = Filters::default();
                Call::DeclineInverseOffers { inverse_offer_ids: offers(list), filters }
            }
            _ => return Err("unknown call".to_owned()),
        };
        Ok(call)
    }

    /// Parses `u1`, the UUID of an operation that ends with 1.
    pub(crate) fn operation_uuid(&self, text: &str) -> Result<Uuid, String> {
        let short = uuid(text)?;
        let mut all = self.master.agents().values().flat_map(|agent| &agent.operations);
        Ok(all.find(|operation| operation.uuid.0[15] == short.0[15]).map_or(short, |found| found.uuid))
    }

    /// Parses members of a gang with their number, such as `3{cpus:1}` or `1@S0{cpus:1}`. `role=r` applies to the following ones.
    fn requests(&self, words: &[&str]) -> Result<Vec<Request>, String> {
        let mut requests = Vec::new();
        let mut role = None;
        for word in words {
            if let Some(name) = word.strip_prefix("role=") {
                role = Some(name.into());
                continue;
            }
            let (place, resources) = braced(word)?;
            let (count, agent_id) = self.id_and_agent(place);
            let count = count.parse().map_err(|_| "expected a number")?;
            requests.extend(std::iter::repeat_n(Request { agent_id, resources, role: role.clone() }, count));
        }
        Ok(requests)
    }

    /// Parses `t1` or `t1@S0`.
    fn id_and_agent<'a>(&self, word: &'a str) -> (&'a str, Option<AgentId>) {
        match word.split_once('@') {
            Some((id, agent)) => (id, Some(self.full(agent).into())),
            None => (word, None),
        }
    }

    /// Parses tasks. They are launched separately until `group+e1{cpus:0.1}` starts a task group on an executor, which
    /// `launch` ends. `role=r`, `owner=team`, `grace=5s`, `files` and `problem=reason` apply to the following tasks. `create_disk=id` is an
    /// operation that the master does not support, and `reserve/id{cpus(r,DYNAMIC):1}` one that it does.
    fn operations(&self, words: &[&str]) -> Result<(Vec<Operation>, Filters), String> {
        let mut filters = Filters::default();
        let mut operations = vec![Operation::Launch { tasks: Vec::new() }];
        let mut allocated_to = None;
        let mut problem = None;
        let mut labels = Vec::new();
        let mut supervision = protocol::task::Supervision::default();
        let mut kill_policy = None;
        let mut files: Option<Box<TaskFiles>> = None;
        for word in words {
            match word.split_once('=') {
                Some(("refuse", time)) => filters.refuse = duration(time)?,
                Some(("role", role)) => allocated_to = Some(Role::from(role)),
                Some(("owner", team)) => {
                    labels =
                        protocol::Owner { team: protocol::TeamName::personal(team), submitter: None }.labels()
                }
                Some(("grace", time)) => kill_policy = Some(protocol::KillPolicy::new(Some(duration(time)?))),
                Some(("label", key)) => labels.push(Label { key: key.to_owned(), value: None }),
                Some(("share", number)) => {
                    let plan = protocol::gpus::GpuPlan { models: Vec::new(), share: number.parse().ok() };
                    supervision.gpus = Some(Box::new(plan));
                }
                Some(("problem", why)) => problem = Some(why.replace('_', " ")),
                Some(("create_disk", id)) => operations.push(create_disk(id)),
                None if CHANGES.iter().any(|kind| word.starts_with(kind)) => {
                    let (operation_id, change) = change(word)?;
                    let operation_id = operation_id.map(Into::into);
                    operations.push(Operation::Change { change, allocated_to: None, operation_id });
                }
                _ if *word == "files" => files = Some(Box::default()),
                _ if *word == "launch" => operations.push(Operation::Launch { tasks: Vec::new() }),
                _ => match (word.strip_prefix("group+"), operations.last_mut()) {
                    (Some(executor), _) => {
                        let executor = executor_info(executor)?;
                        operations.push(Operation::LaunchGroup { executor, tasks: Vec::new() });
                    }
                    (None, Some(Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. })) => {
                        let allocated_to = allocated_to.clone();
                        let problem = problem.clone();
                        tasks.push(TaskInfo {
                            allocated_to,
                            problem,
                            labels: labels.clone(),
                            supervision: supervision.clone(),
                            files: files.clone(),
                            kill_policy,
                            ..self.task_info(word)?
                        });
                    }
                    (None, _) => return Err("a task needs an operation".to_owned()),
                },
            }
        }
        Ok((operations, filters))
    }

    /// `t1@S0{cpus:1;mem:64}`, with a custom executor `t1@S0{cpus:1}+e1{cpus:0.1}`.
    fn task_info(&self, word: &str) -> Result<TaskInfo, String> {
        let (task, executor) =
            word.split_once('+').map_or((word, None), |(task, executor)| (task, Some(executor)));
        let (place, resources) = braced(task)?;
        let (task_id, agent) = place.split_once('@').ok_or("expected task@agent")?;
        let agent_id = self.full(agent).into();
        let Some(executor) = executor else {
            return Ok(TaskInfo::command(task_id, agent_id, resources, CommandInfo::shell("true")));
        };
        Ok(TaskInfo::with_executor(task_id, agent_id, resources, executor_info(executor)?))
    }

    /// Parses `teardown 0000`, `gone S0`, `deactivate S0`, `drain S0 grace=5s gone`, `schedule h1,h2/10.0.0.1 h3` (one
    /// word for each window), `down h1`, `change S0 reserve{cpus(r,DYNAMIC):1}`, `weights r=2000 q=500` or
    /// `quota r guarantee=cpus:1 limit=cpus:4;mem:64 force`.
    pub(crate) fn operator_request(&self, words: &[&str]) -> Result<OperatorRequest, String> {
        match words {
            ["teardown", id] => Ok(OperatorRequest::Teardown { framework_id: self.full(id).into() }),
            ["gone", id] => Ok(OperatorRequest::MarkAgentGone { agent_id: self.full(id).into() }),
            ["drain", id, rest @ ..] => {
                let mut drain = Drain { max_grace_period: None, mark_gone: false, drained: false };
                for word in rest {
                    match word.split_once('=') {
                        None if *word == "gone" => drain.mark_gone = true,
                        Some(("grace", time)) => drain.max_grace_period = Some(duration(time)?),
                        _ => return Err(format!("unknown option {word}")),
                    }
                }
                Ok(OperatorRequest::DrainAgent { agent_id: self.full(id).into(), drain })
            }
            ["deactivate", id] => Ok(OperatorRequest::DeactivateAgent { agent_id: self.full(id).into() }),
            ["reactivate", id] => Ok(OperatorRequest::ReactivateAgent { agent_id: self.full(id).into() }),
            ["schedule", windows @ ..] => {
                let window = |list: &&str| MaintenanceWindow {
                    machines: machines(list),
                    start: protocol::UnixTime(7),
                    duration: None,
                };
                Ok(OperatorRequest::UpdateSchedule { windows: windows.iter().map(window).collect() })
            }
            ["down", list] => Ok(OperatorRequest::StartMaintenance { machines: machines(list) }),
            ["up", list] => Ok(OperatorRequest::StopMaintenance { machines: machines(list) }),
            ["change", id, word] => {
                let (_, change) = change(word)?;
                Ok(OperatorRequest::ChangeResources { agent_id: self.full(id).into(), change })
            }
            ["weights", list @ ..] => {
                let one = |word: &&str| {
                    let (role, weight) = word.split_once('=')?;
                    Some((Role::from(role), weight.parse().ok()?))
                };
                let weights: Option<_> = list.iter().map(one).collect();
                Ok(OperatorRequest::UpdateWeights { weights: weights.ok_or("expected role=thousandths")? })
            }
            ["quota", role, rest @ ..] => {
                let mut quota = Quota::default();
                let mut force = false;
                for word in rest {
                    match word.split_once('=') {
                        None if *word == "force" => force = true,
                        Some(("guarantee", list)) => quota.guarantees = amounts(list)?,
                        Some(("limit", list)) => quota.limits = amounts(list)?,
                        _ => return Err(format!("unknown option {word}")),
                    }
                }
                Ok(OperatorRequest::UpdateQuotas { quotas: [(Role::from(*role), quota)].into(), force })
            }
            _ => Err("unknown request".to_owned()),
        }
    }
}

/// Parses amounts, such as `cpus:4;gpus:0`.
fn amounts(list: &str) -> Result<Amounts, String> {
    let amount = |text: &str| {
        let (name, amount) = text.split_once(':')?;
        Some((name.to_owned(), Scalar::from_f64(amount.parse().ok()?).ok()?))
    };
    list.split(';').map(amount).collect::<Option<_>>().ok_or("expected name:amount;...".to_owned())
}

/// Parses machines, such as `h1/10.0.0.1,h2/,/10.0.0.2`.
fn machines(list: &str) -> Vec<MachineId> {
    let machine = |text: &str| {
        let (hostname, ip) = text.split_once('/').unwrap_or((text, ""));
        MachineId { hostname: hostname.to_owned(), ip: ip.to_owned() }
    };
    list.split(',').filter(|text| !text.is_empty()).map(machine).collect()
}

/// Parses a task, such as `name{resources}`.
pub(crate) fn braced(text: &str) -> Result<(&str, Resources), String> {
    let (name, rest) = text.split_once('{').ok_or("expected name{resources}")?;
    let text = rest.strip_suffix('}').ok_or("missing }")?;
    if text.is_empty() {
        return Ok((name, Resources::new()));
    }
    Ok((name, resources(text)?))
}

/// Parses resources in which no space follows a comma.
pub(crate) fn resources(text: &str) -> Result<Resources, String> {
    text.replace(",DYNAMIC", ", DYNAMIC")
        .replace("DYNAMIC,", "DYNAMIC, ")
        .parse()
        .map_err(|error| format!("{error}"))
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let number = text.strip_suffix('s').ok_or("expected seconds, such as 5s")?;
    Ok(Duration::from_secs_f64(number.parse().map_err(|_| "expected seconds, such as 5s")?))
}

pub(crate) fn roles(list: &str) -> BTreeSet<Role> {
    list.split(',').map(Role::from).collect()
}

pub(crate) fn state(name: &str) -> Result<TaskState, String> {
    let full = format!("TASK_{name}");
    TaskState::ALL.into_iter().find(|state| state.name() == full).ok_or(format!("unknown state {name}"))
}

/// Parses `u1`, the UUID that ends with 1.
pub(crate) fn uuid(text: &str) -> Result<Uuid, String> {
    let number =
        text.strip_prefix('u').and_then(|number| number.parse().ok()).ok_or("expected a uuid such as u1")?;
    let mut bytes = [0; 16];
    bytes[15] = number;
    Ok(Uuid(bytes))
}

fn create_disk(id: &str) -> Operation {
    let kind = OperationKind::CreateDisk;
    let reason = "no resource provider".to_owned();
    Operation::Rejected { kind, operation_id: Some(id.into()), reason }
}

/// The starts of words that are changes of resources.
const CHANGES: [&str; 6] = ["reserve", "unreserve", "create", "destroy", "grow", "shrink"];

/// Parses a change with an optional ID, such as `reserve/id{cpus(r,DYNAMIC):1}`. `create@alice` names the principal of
/// the volumes. `grow` and `shrink` have a volume, and the space to add or to remove.
fn change(word: &str) -> Result<(Option<&str>, ResourceChange), String> {
    let (name, resources) = braced(word)?;
    let (kind, id) = name.split_once('/').map_or((name, None), |(kind, id)| (kind, Some(id)));
    let (kind, creator) = kind.split_once('@').map_or((kind, None), |(kind, name)| (kind, Some(name)));
    let with_creator = |mut resource: Resource| {
        if let Some(volume) = resource.disk.as_mut().and_then(|disk| Arc::make_mut(disk).volume.as_mut()) {
            volume.principal = creator.map(str::to_owned);
        }
        resource
    };
    let resources: Resources = resources.into_iter().map(with_creator).collect();
    let part = |is_volume| {
        resources
            .iter()
            .find(|one| one.volume().is_some() == is_volume)
            .cloned()
            .ok_or("expected a volume and space")
    };
    let change = match kind {
        "grow" => ResourceChange::Grow { volume: part(true)?, addition: part(false)? },
        "shrink" => {
            ResourceChange::Shrink { volume: part(true)?, subtract: Resources::from(part(false)?).disk() }
        }
        "reserve" => ResourceChange::Reserve { resources },
        "reserve_unlimited" => {
            ResourceChange::Reserve { resources: resources.into_iter().map(unlimited).collect() }
        }
        "unreserve" => ResourceChange::Unreserve { resources },
        "create" => ResourceChange::Create { volumes: resources },
        "destroy" => ResourceChange::Destroy { volumes: resources },
        _ => return Err(format!("unknown change {kind}")),
    };
    Ok((id, change))
}

/// Tags reserved space as that of a volume without a limit.
fn unlimited(mut space: Resource) -> Resource {
    let tag = VolumeTag { key: "k".into(), claim_id: "c".into(), kind: ClaimKind::Unlimited, adds_to: None };
    space.reservations[0].volume = Some(Arc::new(tag));
    space
}

/// Parses an executor, such as `e1{cpus:0.1}`, or `e1!command{cpus:0.1}`.
fn executor_info(word: &str) -> Result<ExecutorInfo, String> {
    let (executor_id, resources) = braced(word)?;
    let (executor_id, command) = executor_id.split_once('!').unwrap_or((executor_id, "run"));
    Ok(ExecutorInfo { resources, ..ExecutorInfo::new(executor_id, CommandInfo::shell(command)) })
}

/// Parses a fault domain such as `region/zone`.
pub(crate) fn domain(text: &str) -> Result<FaultDomain, String> {
    let (region, zone) = text.split_once('/').ok_or("expected region/zone")?;
    Ok(FaultDomain { region: region.to_owned(), zone: zone.to_owned() })
}
