//! The parts that the scheduler classes share: the creation of the driver, and its callbacks as events.

use jni::objects::JObject;
use jni::{Env, jni_sig, jni_str};
use protocol::messages::{Event, MasterInfo};
use protocol::wire::convert::{self, EventContext};
use protocol::wire::v1;
use protocol::{FrameworkId, FrameworkInfo};
use scheduler_driver::core::Callback;
use scheduler_driver::{Builder, CallbackHandler, SchedulerDriver};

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
    env: &mut Env<'_>,
    object: &JObject<'_>,
    credential_class: &str,
    mut framework: FrameworkInfo,
    notify: impl Fn(Notification) -> bool + Send + 'static,
) -> Throws<Builder> {
    check_variables()?;
    fill_user(env, &mut framework)?;
    let master = env.get_field(object, jni_str!("master"), jni_sig!("Ljava/lang/String;"))?.l()?;
    let masters = crate::masters::of_driver(&java::text(env, &master)?)?;
    let notifier = Notifier { notify, context: EventContext::of(&framework), framework_id: "".into() };
    // Frameworks for Mesos reconcile by themselves, and their principal must not depend on who has logged in.
    let builder = SchedulerDriver::builder(notifier, framework, &masters)
        .automatic_reconciliation(false)
        .without_contexts();
    let credential = java::field(env, object, "credential", credential_class)?;
    if credential.is_null() {
        return Ok(builder);
    }
    // As a message, the credential is the same in all jars. The type of its secret is not.
    let v1::Credential { principal, secret } = java::message(env, &credential)?;
    let secret = secret.unwrap_or_default();
    Ok(match secret.parse() {
        Ok(token) => builder.token(token),
        Err(_) => builder.password(&principal, secret.as_bytes()),
    })
}

/// Checks the variables that configure the drivers of Mesos.
fn check_variables() -> Throws<()> {
    let value = |name: &str| std::env::var(format!("MESOS_{name}")).ok().filter(|value| !value.is_empty());
    for name in ["MODULES", "MODULES_DIR", "AUTHENTICATEE", "HTTP_AUTHENTICATEE"] {
        if value(name).is_some_and(|value| value != "crammd5" && value != "basic") {
            return Err(java::invalid(format!(
                "MESOS_{name} is not supported: unset it, and log in with a credential or with MESETA_TOKEN"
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
pub(crate) fn fill_user(env: &mut Env<'_>, framework: &mut FrameworkInfo) -> Throws<()> {
    if framework.user.is_empty() {
        let name = env.new_string("user.name")?;
        let user = env
            .call_static_method(
                jni_str!("java/lang/System"),
                jni_str!("getProperty"),
                jni_sig!("(Ljava/lang/String;)Ljava/lang/String;"),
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

impl<F> Notifier<F> {
    fn translate(&mut self, callback: Callback) -> Notification {
        let event = match callback {
            Callback::Registered { framework_id, master } => {
                self.framework_id = framework_id;
                return Notification::Event(self.subscribed(master));
            }
            Callback::Reregistered { master } => return Notification::Resubscribed(self.subscribed(master)),
            Callback::Disconnected => return Notification::Disconnected,
            Callback::Offers(offers) => Event::Offers(offers),
            Callback::Rescinded(id) => Event::Rescind(id),
            Callback::InverseOffers(offers) => Event::InverseOffers(offers),
            Callback::InverseOfferRescinded(id) => Event::RescindInverseOffer(id),
            Callback::Update(status) => Event::Update(status),
            Callback::OperationUpdate(status) => Event::OperationUpdate(status),
            Callback::Message { executor_id, agent_id, data } => {
                Event::Message { agent_id, executor_id, data }
            }
            Callback::AgentLost(agent_id) => Event::Failure { agent_id, executor_id: None, status: None },
            Callback::ExecutorLost { executor_id, agent_id, status } => {
                Event::Failure { agent_id, executor_id: Some(executor_id), status: Some(status) }
            }
            Callback::Error(message) => Event::Error(message),
        };
        Notification::Event(convert::scheduler_event(&event, &self.context))
    }

    fn subscribed(&self, master: MasterInfo) -> v1::scheduler::Event {
        let event =
            Event::Subscribed { framework_id: self.framework_id.clone(), master, resubscribed: false };
        convert::scheduler_event(&event, &self.context)
    }
}

impl<F: Fn(Notification) -> bool + Send + 'static> CallbackHandler for Notifier<F> {
    fn handle_callback(&mut self, driver: &SchedulerDriver, callback: Callback) {
        let notification = self.translate(callback);
        if !(self.notify)(notification) {
            driver.abort();
        }
    }
}
