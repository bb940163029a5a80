//! The parts that the scheduler classes share: the creation of the driver, and its callbacks as events.

use bytes::Bytes;
use jni::JNIEnv;
use jni::objects::JObject;
use protocol::messages::{Event, MasterInfo};
use protocol::wire::convert::{self, EventContext};
use protocol::wire::v1;
use protocol::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, InverseOffer, Offer, OfferId, OperationStatus,
    TaskStatus,
};
use scheduler_driver::{Builder, Scheduler, SchedulerDriver};

use crate::java::{self, Throws};

/// A callback of the driver.
pub(crate) enum Notification {
    Event(v1::scheduler::Event),
    /// The event `SUBSCRIBED`, after a disconnection.
    Resubscribed(v1::scheduler::Event),
    Disconnected,
}

/// Prepares a driver with the fields `master` and `credential` of an object. If `notify` returns `false`, the driver aborts.
pub(crate) fn builder(
    env: &mut JNIEnv<'_>,
    object: &JObject<'_>,
    credential_class: &str,
    mut framework: FrameworkInfo,
    notify: impl Fn(Notification) -> bool + Send + 'static,
) -> Throws<Builder> {
    check_variables()?;
    fill_user(env, &mut framework)?;
    let master = env.get_field(object, "master", "Ljava/lang/String;")?.l()?;
    let masters = crate::masters::of_driver(&java::text(env, &master)?)?;
    let notifier = Notifier { notify, context: EventContext::of(&framework), framework_id: "".into() };
    let builder = SchedulerDriver::builder(notifier, framework, &masters);
    let credential = java::field(env, object, "credential", credential_class)?;
    if credential.is_null() {
        return Ok(builder);
    }
    let secret = env.call_method(credential, "getSecret", "()Ljava/lang/String;", &[])?.l()?;
    Ok(match java::text(env, &secret)?.parse() {
        Ok(token) => builder.token(token),
        Err(_) => {
            tracing::warn!(
                "the secret of the credential is not used: replace it with a token of 'meseta token create'"
            );
            builder
        }
    })
}

/// Checks the variables that configure the drivers of Mesos.
fn check_variables() -> Throws<()> {
    let value = |name: &str| std::env::var(format!("MESOS_{name}")).ok().filter(|value| !value.is_empty());
    for name in ["MODULES", "MODULES_DIR", "AUTHENTICATEE", "HTTP_AUTHENTICATEE"] {
        if value(name).is_some_and(|value| value != "crammd5" && value != "basic") {
            return Err(java::invalid(format!(
                "MESOS_{name} is not supported: unset it, and log in with MESETA_TOKEN"
            )));
        }
    }
    let delays = [
        "REGISTRATION_BACKOFF_FACTOR",
        "AUTHENTICATION_BACKOFF_FACTOR",
        "AUTHENTICATION_TIMEOUT",
        "AUTHENTICATION_TIMEOUT_MIN",
        "AUTHENTICATION_TIMEOUT_MAX",
        "CONNECTION_DELAY_MAX",
    ];
    for name in delays.into_iter().filter(|name| value(name).is_some()) {
        tracing::warn!("MESOS_{name} has no effect: the driver chooses its delays itself");
    }
    Ok(())
}

/// Replaces an empty user by that of this process, as Mesos does.
pub(crate) fn fill_user(env: &mut JNIEnv<'_>, framework: &mut FrameworkInfo) -> Throws<()> {
    if framework.user.is_empty() {
        let name = env.new_string("user.name")?;
        let user = env
            .call_static_method(
                "java/lang/System",
                "getProperty",
                "(Ljava/lang/String;)Ljava/lang/String;",
                &[(&name).into()],
            )?
            .l()?;
        framework.user = java::text(env, &user)?;
    }
    Ok(())
}

struct Notifier<F> {
    notify: F,
    context: EventContext,
    framework_id: FrameworkId,
}

impl<F: Fn(Notification) -> bool> Notifier<F> {
    fn pass(&self, driver: &SchedulerDriver, notification: Notification) {
        if !(self.notify)(notification) {
            driver.abort();
        }
    }

    fn event(&self, driver: &SchedulerDriver, event: &Event) {
        self.pass(driver, Notification::Event(convert::scheduler_event(event, &self.context)));
    }

    fn subscribed(&self, master: &MasterInfo) -> v1::scheduler::Event {
        let event = Event::Subscribed {
            framework_id: self.framework_id.clone(),
            master: master.clone(),
            resubscribed: false,
        };
        convert::scheduler_event(&event, &self.context)
    }
}

impl<F: Fn(Notification) -> bool + Send + 'static> Scheduler for Notifier<F> {
    fn registered(&mut self, driver: &SchedulerDriver, framework_id: &FrameworkId, master: &MasterInfo) {
        self.framework_id = framework_id.clone();
        self.pass(driver, Notification::Event(self.subscribed(master)));
    }

    fn reregistered(&mut self, driver: &SchedulerDriver, master: &MasterInfo) {
        self.pass(driver, Notification::Resubscribed(self.subscribed(master)));
    }

    fn disconnected(&mut self, driver: &SchedulerDriver) {
        self.pass(driver, Notification::Disconnected);
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        self.event(driver, &Event::Offers(offers));
    }

    fn offer_rescinded(&mut self, driver: &SchedulerDriver, id: &OfferId) {
        self.event(driver, &Event::Rescind(id.clone()));
    }

    fn inverse_offers(&mut self, driver: &SchedulerDriver, offers: Vec<InverseOffer>) {
        self.event(driver, &Event::InverseOffers(offers));
    }

    fn inverse_offer_rescinded(&mut self, driver: &SchedulerDriver, id: &OfferId) {
        self.event(driver, &Event::RescindInverseOffer(id.clone()));
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        self.event(driver, &Event::Update(status.clone()));
    }

    fn operation_update(&mut self, driver: &SchedulerDriver, status: &OperationStatus) {
        self.event(driver, &Event::OperationUpdate(status.clone()));
    }

    fn framework_message(
        &mut self,
        driver: &SchedulerDriver,
        executor: &ExecutorId,
        agent: &AgentId,
        data: Bytes,
    ) {
        self.event(driver, &Event::Message { agent_id: agent.clone(), executor_id: executor.clone(), data });
    }

    fn agent_lost(&mut self, driver: &SchedulerDriver, agent: &AgentId) {
        self.event(driver, &Event::Failure { agent_id: agent.clone(), executor_id: None, status: None });
    }

    fn executor_lost(
        &mut self,
        driver: &SchedulerDriver,
        executor: &ExecutorId,
        agent: &AgentId,
        status: i32,
    ) {
        self.event(
            driver,
            &Event::Failure {
                agent_id: agent.clone(),
                executor_id: Some(executor.clone()),
                status: Some(status),
            },
        );
    }

    fn error(&mut self, driver: &SchedulerDriver, message: &str) {
        self.event(driver, &Event::Error(message.to_owned()));
    }
}
