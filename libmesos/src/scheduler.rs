//! The class `MesosSchedulerDriver`.

use std::collections::BTreeSet;
use std::sync::Arc;

use jni::objects::JObject;
use jni::{Env, jni_sig};
use protocol::messages::{Call, ReconcileTask};
use protocol::wire::convert::libprocess::schedulers::launch;
use protocol::wire::v1::scheduler::{Call as WireCall, call};
use protocol::wire::{self, Format, convert, v1};
use protocol::{OfferConstraints, Role};
use scheduler_driver::{SchedulerDriver, Status};

use crate::java::{self, Argument, JavaCallbacks, Throws, elements, invalid, message};
use crate::session::{self, Notification};

const DRIVER: &str = "__driver";

natives! { "MesosSchedulerDriver";
    "initialize"(env, this) -> () { initialize(env, this) }
    "finalize"(env, this) -> () { java::release(env, this, DRIVER) }
    "start"(env, this) -> JObject<'j> { with_driver(env, this, SchedulerDriver::start) }
    "abort"(env, this) -> JObject<'j> { with_driver(env, this, SchedulerDriver::abort) }
    "join"(env, this) -> JObject<'j> { with_driver(env, this, SchedulerDriver::join) }
    "stop"(env, this, failover: u8) -> JObject<'j> {
        // Waits for the teardown to be sent: programs often exit right away.
        with_driver(env, this, |driver| {
            driver.stop(failover != 0);
            driver.join()
        })
    }
    "requestResources"(env, this, requests: JObject<'j>) -> JObject<'j> {
        let request = Some(call::Request { requests: elements(env, &requests, message)? });
        send(env, this, converted(call::Type::Request, WireCall { request, ..WireCall::default() })?)
    }
    "launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2"(
        env, this, offer: JObject<'j>, tasks: JObject<'j>, filters: JObject<'j>
    ) -> JObject<'j> {
        let call = launch(vec![message(env, &offer)?], elements(env, &tasks, message)?, Some(message(env, &filters)?));
        send(env, this, call.map_err(invalid)?)
    }
    "launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2"(
        env, this, offers: JObject<'j>, tasks: JObject<'j>, filters: JObject<'j>
    ) -> JObject<'j> {
        let offers = elements(env, &offers, message)?;
        let tasks = elements(env, &tasks, message)?;
        let call = launch(offers, tasks, Some(message(env, &filters)?));
        send(env, this, call.map_err(invalid)?)
    }
    "declineOffer"(env, this, offer: JObject<'j>, filters: JObject<'j>) -> JObject<'j> {
        let call = launch(vec![message(env, &offer)?], Vec::new(), Some(message(env, &filters)?));
        send(env, this, call.map_err(invalid)?)
    }
    "acceptOffers"(env, this, offers: JObject<'j>, operations: JObject<'j>, filters: JObject<'j>) -> JObject<'j> {
        let offer_ids = elements(env, &offers, message)?;
        let operations = elements(env, &operations, message)?;
        let accept = Some(call::Accept { offer_ids, operations, filters: Some(message(env, &filters)?) });
        send(env, this, converted(call::Type::Accept, WireCall { accept, ..WireCall::default() })?)
    }
    "killTask"(env, this, task: JObject<'j>) -> JObject<'j> {
        let task_id = message::<v1::TaskId>(env, &task)?.into();
        with_driver(env, this, |driver| driver.kill_task(&task_id))
    }
    "reviveOffers__"(env, this) -> JObject<'j> { with_driver(env, this, |driver| driver.revive_offers([])) }
    "suppressOffers__"(env, this) -> JObject<'j> { with_driver(env, this, |driver| driver.suppress_offers([])) }
    // With an empty collection, these two do nothing. Source: Mesos.
    "reviveOffers__Ljava_util_Collection_2"(env, this, names: JObject<'j>) -> JObject<'j> {
        let roles = roles(env, &names)?;
        with_driver(env, this, |driver| if roles.is_empty() { driver.status() } else { driver.revive_offers(roles) })
    }
    "suppressOffers__Ljava_util_Collection_2"(env, this, names: JObject<'j>) -> JObject<'j> {
        let roles = roles(env, &names)?;
        with_driver(env, this, |driver| if roles.is_empty() { driver.status() } else { driver.suppress_offers(roles) })
    }
    "acknowledgeStatusUpdate"(env, this, status: JObject<'j>) -> JObject<'j> {
        let status = convert::task_status(message(env, &status)?).map_err(invalid)?;
        with_driver(env, this, |driver| driver.acknowledge_status_update(&status))
    }
    "sendFrameworkMessage"(env, this, executor: JObject<'j>, agent: JObject<'j>, data: JObject<'j>) -> JObject<'j> {
        let executor_id = message::<v1::ExecutorId>(env, &executor)?.into();
        let agent_id = message::<v1::AgentId>(env, &agent)?.into();
        let data = java::bytes(env, &data)?;
        send(env, this, Call::Message { agent_id, executor_id, data })
    }
    "reconcileTasks"(env, this, statuses: JObject<'j>) -> JObject<'j> {
        let task = |status: v1::TaskStatus| ReconcileTask {
            task_id: status.task_id.into(),
            agent_id: status.agent_id.map(Into::into),
        };
        let tasks = elements(env, &statuses, message)?.into_iter().map(task).collect();
        send(env, this, Call::Reconcile { tasks })
    }
    "updateFramework__Lorg_apache_mesos_Protos_00024FrameworkInfo_2Ljava_util_Collection_2"(
        env, this, framework: JObject<'j>, suppressed: JObject<'j>
    ) -> JObject<'j> {
        update(env, this, &framework, &suppressed, OfferConstraints::default())
    }
    "updateFrameworkWithConstraints"(
        env, this, framework: JObject<'j>, suppressed: JObject<'j>, constraints: JObject<'j>
    ) -> JObject<'j> {
        let constraints = convert::offer_constraints(message(env, &constraints)?).map_err(invalid)?;
        update(env, this, &framework, &suppressed, constraints)
    }
}

fn initialize(env: &mut Env<'_>, this: &JObject<'_>) -> Throws<()> {
    let scheduler = java::field(env, this, "scheduler", "Scheduler")?;
    let callbacks = JavaCallbacks::new(env, &scheduler, this, "SchedulerDriver")?;
    let framework = java::field(env, this, "framework", "Protos$FrameworkInfo")?;
    let framework = convert::framework_info(message(env, &framework)?).map_err(invalid)?;
    let notify = move |notification| {
        callback(notification).is_none_or(|(method, arguments)| callbacks.call(method, &arguments))
    };
    let mut builder = session::builder(env, this, "Protos$Credential", framework, notify)?;
    // Jars before 0.22 have no explicit acknowledgements, and those before 1.9 no suppressed roles.
    if let Some(is_implicit) = java::newer_field(env, this, "implicitAcknowledgements", &jni_sig!("Z"))? {
        builder = builder.implicit_acknowledgements(is_implicit.z()?);
    }
    if let Some(names) = java::newer_field(env, this, "suppressedRoles", &jni_sig!("Ljava/util/Collection;"))?
    {
        let names = names.l()?;
        if !names.is_null() {
            builder = builder.suppressed_roles(roles(env, &names)?);
        }
    }
    java::attach(env, this, DRIVER, Arc::new(builder.build().map_err(invalid)?))
}

/// Returns the method of `Scheduler` for a notification, if there is one.
fn callback(notification: Notification) -> Option<(&'static str, Vec<Argument>)> {
    use v1::scheduler::event::Type;
    let master = |info| Argument::of("Protos$MasterInfo", &info);
    let agent = |id| Argument::of("Protos$SlaveID", &id);
    let executor = |id| Argument::of("Protos$ExecutorID", &id);
    let event = match notification {
        Notification::Disconnected => return Some(("disconnected", Vec::new())),
        Notification::Resubscribed(event) => {
            return Some(("reregistered", vec![master(event.subscribed?.master_info?)]));
        }
        Notification::Event(event) => event,
    };
    Some(match event.r#type() {
        Type::Subscribed => {
            let subscribed = event.subscribed?;
            (
                "registered",
                vec![
                    Argument::of("Protos$FrameworkID", &subscribed.framework_id),
                    master(subscribed.master_info?),
                ],
            )
        }
        Type::Offers => {
            let offers =
                event.offers?.offers.iter().map(|offer| wire::encode(Format::Protobuf, offer)).collect();
            ("resourceOffers", vec![Argument::Messages("Protos$Offer", offers)])
        }
        Type::Rescind => ("offerRescinded", vec![Argument::of("Protos$OfferID", &event.rescind?.offer_id)]),
        Type::Update => ("statusUpdate", vec![Argument::of("Protos$TaskStatus", &event.update?.status)]),
        Type::Message => {
            let message = event.message?;
            (
                "frameworkMessage",
                vec![executor(message.executor_id), agent(message.agent_id), Argument::Data(message.data)],
            )
        }
        Type::Failure => {
            let failure = event.failure?;
            match failure.executor_id {
                Some(id) => (
                    "executorLost",
                    vec![executor(id), agent(failure.agent_id?), Argument::Number(failure.status?)],
                ),
                None => ("slaveLost", vec![agent(failure.agent_id?)]),
            }
        }
        Type::Error => ("error", vec![Argument::Text(event.error?.message)]),
        _ => return None,
    })
}

fn with_driver<'j>(
    env: &mut Env<'j>,
    this: &JObject<'_>,
    method: impl FnOnce(&SchedulerDriver) -> Status,
) -> Throws<JObject<'j>> {
    let driver = java::attached::<SchedulerDriver>(env, this, DRIVER)?;
    java::status(env, method(&driver))
}

fn send<'j>(env: &mut Env<'j>, this: &JObject<'_>, call: Call) -> Throws<JObject<'j>> {
    with_driver(env, this, |driver| driver.call(call))
}

fn converted(kind: call::Type, call: WireCall) -> Throws<Call> {
    let call = WireCall { r#type: Some(kind.into()), framework_id: Some(v1::FrameworkId::default()), ..call };
    Ok(convert::scheduler_call(call).map_err(invalid)?.1)
}

fn roles(env: &mut Env<'_>, names: &JObject<'_>) -> Throws<BTreeSet<Role>> {
    Ok(elements(env, names, java::text)?.into_iter().map(Role::from).collect())
}

fn update<'j>(
    env: &mut Env<'j>,
    this: &JObject<'_>,
    framework: &JObject<'_>,
    suppressed: &JObject<'_>,
    offer_constraints: OfferConstraints,
) -> Throws<JObject<'j>> {
    let mut framework = convert::framework_info(message(env, framework)?).map_err(invalid)?;
    session::fill_user(env, &mut framework)?;
    let suppressed_roles = roles(env, suppressed)?;
    send(env, this, Call::UpdateFramework { framework, suppressed_roles, offer_constraints })
}
