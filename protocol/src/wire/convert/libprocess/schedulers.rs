//! Messages between scheduler drivers and a master.

use super::super::scheduler_call::{accept, reconcile, request};
use super::super::scheduler_event::wait_status;
use super::super::{
    EventContext, framework_info, ids, kill_policy, master_info_to_wire, offer_to_wire, scheduler_call,
};
use super::{Packet, pack, status_update_to_wire, unpack};
use crate::FrameworkId;
use crate::messages::{Call, Event, SchedulerCall};
use crate::validate::Invalid;
use crate::wire::v1::scheduler::call;
use crate::wire::v1::{self, internal};
use crate::wire::{VersionedCall, convert_unversioned_call};

/// The name of the message with which drivers since Mesos 0.24 make most calls.
pub const CALL: &str = "mesos.scheduler.Call";

/// The messages that may contain a subscription.
pub const SUBSCRIPTIONS: [&str; 3] = [CALL, "RegisterFrameworkMessage", "ReregisterFrameworkMessage"];

/// Reads a call. Also returns whether it is a subscription that may replace another scheduler of the framework.
///
/// # Errors
/// The message is not valid.
pub fn read_call(name: &str, body: &[u8]) -> Result<Option<(SchedulerCall, bool)>, Invalid> {
    let (framework, fails_over) = match name {
        CALL => {
            let VersionedCall { body, force } =
                convert_unversioned_call(body).ok_or("the call is not valid protobuf")?;
            let (framework_id, call) = scheduler_call(unpack(&body)?).map_err(|error| error.to_string())?;
            return Ok(Some((SchedulerCall { framework_id, call }, force)));
        }
        "RegisterFrameworkMessage" => (unpack::<internal::RegisterFrameworkMessage>(body)?.framework, false),
        "ReregisterFrameworkMessage" => {
            let internal::ReregisterFrameworkMessage { framework, failover } = unpack(body)?;
            (framework, failover)
        }
        _ => {
            let call = older_call(name, body)?;
            return Ok(call.map(|(id, call)| (SchedulerCall { framework_id: Some(id.into()), call }, false)));
        }
    };
    let framework = framework_info(framework)?;
    let framework_id = framework.id.clone();
    let call = Call::Subscribe {
        framework,
        suppressed_roles: Default::default(),
        offer_constraints: Default::default(),
    };
    Ok(Some((SchedulerCall { framework_id, call }, fails_over)))
}

fn older_call(name: &str, body: &[u8]) -> Result<Option<(v1::FrameworkId, Call)>, Invalid> {
    Ok(Some(match name {
        "UnregisterFrameworkMessage" => {
            (unpack::<internal::UnregisterFrameworkMessage>(body)?.framework_id, Call::Teardown)
        }
        // The driver has aborted, but may still unregister.
        "DeactivateFrameworkMessage" => {
            let internal::DeactivateFrameworkMessage { framework_id } = unpack(body)?;
            (framework_id, Call::Suppress { roles: Default::default() })
        }
        "ResourceRequestMessage" => {
            let internal::ResourceRequestMessage { framework_id, requests } = unpack(body)?;
            (framework_id, request(call::Request { requests }))
        }
        "LaunchTasksMessage" => {
            let internal::LaunchTasksMessage { framework_id, tasks, filters, offer_ids } = unpack(body)?;
            (framework_id, launch(offer_ids, tasks, filters)?)
        }
        "ReviveOffersMessage" => {
            let internal::ReviveOffersMessage { framework_id, roles } = unpack(body)?;
            (framework_id, Call::Revive { roles: ids::roles(roles) })
        }
        "KillTaskMessage" => {
            let internal::KillTaskMessage { framework_id, task_id, kill_policy: policy } = unpack(body)?;
            (
                framework_id,
                Call::Kill { task_id: task_id.into(), agent_id: None, kill_policy: policy.map(kill_policy) },
            )
        }
        "StatusUpdateAcknowledgementMessage" => {
            let internal::StatusUpdateAcknowledgementMessage { slave_id, framework_id, task_id, uuid } =
                unpack(body)?;
            (
                framework_id,
                Call::Acknowledge {
                    agent_id: slave_id.into(),
                    task_id: task_id.into(),
                    uuid: ids::uuid(&uuid)?,
                },
            )
        }
        "ReconcileTasksMessage" => {
            let internal::ReconcileTasksMessage { framework_id, statuses, .. } = unpack(body)?;
            let task = |status: v1::TaskStatus| call::reconcile::Task {
                task_id: status.task_id,
                agent_id: status.agent_id,
            };
            let tasks = statuses.into_iter().map(task).collect();
            (framework_id, reconcile(call::Reconcile { tasks }).map_err(|error| error.to_string())?)
        }
        "FrameworkToExecutorMessage" => {
            let internal::FrameworkToExecutorMessage { slave_id, framework_id, executor_id, data } =
                unpack(body)?;
            (framework_id, Call::Message { agent_id: slave_id.into(), executor_id: executor_id.into(), data })
        }
        _ => return Ok(None),
    }))
}

/// Converts the arguments of a driver's `launchTasks`. Without tasks, it declines the offers.
///
/// # Errors
/// There are too many tasks.
pub fn launch(
    offer_ids: Vec<v1::OfferId>,
    task_infos: Vec<v1::TaskInfo>,
    filters: Option<v1::Filters>,
) -> Result<Call, Invalid> {
    let declines = task_infos.is_empty();
    let operation = v1::offer::Operation {
        r#type: Some(v1::offer::operation::Type::Launch.into()),
        launch: Some(v1::offer::operation::Launch { task_infos }),
        ..Default::default()
    };
    match accept(call::Accept { offer_ids, operations: vec![operation], filters }) {
        Ok(Call::Accept { offer_ids, filters, .. }) if declines => Ok(Call::Decline { offer_ids, filters }),
        other => other.map_err(|error| Invalid(error.to_string())),
    }
}

/// The facts about a driver that its messages need.
#[derive(Clone, Debug)]
pub struct DriverContext {
    /// The framework of the driver; empty until it has an ID.
    pub framework_id: FrameworkId,
    /// The format of resources.
    pub format: EventContext,
    /// Whether this driver was subscribed before.
    pub reconnects: bool,
}

/// Encodes an event. Returns `None` for those that drivers do not have. Drivers send some messages straight to the addresses in offers
/// and updates. These are all `master`, which checks the sender and forwards the message.
pub fn write_event(event: &Event, driver: &DriverContext, master: &str) -> Option<Packet> {
    let framework_id = (&driver.framework_id).into();
    Some(match event {
        Event::Subscribed { master, .. } => {
            let master_info = master_info_to_wire(master);
            if driver.reconnects {
                pack(&internal::FrameworkReregisteredMessage { framework_id, master_info })
            } else {
                pack(&internal::FrameworkRegisteredMessage { framework_id, master_info })
            }
        }
        Event::Offers(offers) => pack(&internal::ResourceOffersMessage {
            offers: offers.iter().map(|offer| offer_to_wire(offer, &driver.format)).collect(),
            pids: vec![master.to_owned(); offers.len()],
        }),
        Event::Rescind(id) => pack(&internal::RescindResourceOfferMessage { offer_id: id.into() }),
        Event::Update(status) => {
            let mut update = status_update_to_wire(&driver.framework_id, status);
            // The schema of old drivers requires the field.
            update.uuid.get_or_insert_default();
            pack(&internal::StatusUpdateMessage { update, pid: status.uuid.map(|_| master.to_owned()) })
        }
        Event::Message { agent_id, executor_id, data } => pack(&internal::ExecutorToFrameworkMessage {
            slave_id: agent_id.into(),
            framework_id,
            executor_id: executor_id.into(),
            data: data.clone(),
        }),
        Event::Failure { agent_id, executor_id: None, .. } => {
            pack(&internal::LostSlaveMessage { slave_id: agent_id.into() })
        }
        Event::Failure { agent_id, executor_id: Some(executor_id), status } => {
            pack(&internal::ExitedExecutorMessage {
                slave_id: agent_id.into(),
                framework_id,
                executor_id: executor_id.into(),
                status: status.map_or(-1, wait_status),
            })
        }
        Event::Error(message) => pack(&internal::FrameworkErrorMessage { message: message.clone() }),
        Event::InverseOffers(_)
        | Event::RescindInverseOffer(_)
        | Event::Heartbeat
        | Event::OperationUpdate(_) => return None,
    })
}
