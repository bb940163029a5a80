//! The classes `V0Mesos` and `V1Mesos`, with the calls and events of the v1 API. `SUBSCRIBE` starts a driver, which then follows the
//! leader by itself.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use jni::Env;
use jni::objects::JObject;
use libactor::sync::lock;
use protocol::messages::Call;
use protocol::wire::convert;
use protocol::wire::v1::scheduler::{Event, event};
use scheduler_driver::{SchedulerDriver, Status};

use crate::java::{self, Argument, JavaCallbacks, Throws, invalid};
use crate::session::{self, Notification};

const ADAPTER: &str = "__mesos";
/// The interval that `SUBSCRIBED` announces.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

natives! { "v1_scheduler_V0Mesos";
    "initialize"(env, this) -> () { initialize(env, this) }
    "finalize"(env, this) -> () { java::release(env, this, ADAPTER) }
    "send"(env, this, call: JObject<'j>) -> () { send(env, this, &call) }
}

natives! { "v1_scheduler_V1Mesos";
    "initialize"(env, this) -> () { initialize(env, this) }
    "finalize"(env, this) -> () { java::release(env, this, ADAPTER) }
    "send"(env, this, call: JObject<'j>) -> () { send(env, this, &call) }
    "reconnect"(env, this) -> () {
        let adapter = java::attached::<Adapter>(env, this, ADAPTER)?;
        let Some(driver) = lock(&adapter.driver).take() else { return Ok(()) };
        driver.stop(true);
        spawn(move || adapter.notify(Notification::Disconnected) && adapter.report_connection())
    }
}

struct Adapter {
    callbacks: JavaCallbacks,
    /// Locked during each callback, so that they never overlap.
    is_subscribed: Mutex<bool>,
    driver: Mutex<Option<SchedulerDriver>>,
}

impl Adapter {
    fn report_connection(&self) -> bool {
        let _exclusive = lock(&self.is_subscribed);
        self.callbacks.call("connected", &[])
    }

    fn notify(&self, notification: Notification) -> bool {
        let mut is_subscribed = lock(&self.is_subscribed);
        *is_subscribed = !matches!(notification, Notification::Disconnected);
        match notification {
            Notification::Disconnected => self.callbacks.call("disconnected", &[]),
            Notification::Resubscribed(event) => {
                self.callbacks.call("connected", &[]) && self.deliver(&event)
            }
            Notification::Event(event) => self.deliver(&event),
        }
    }

    fn deliver(&self, event: &Event) -> bool {
        self.callbacks.call("received", &[Argument::of("v1/scheduler/Protos$Event", event)])
    }

    fn send_heartbeats(&self, driver: &SchedulerDriver) {
        let heartbeat = Event { r#type: Some(event::Type::Heartbeat.into()), ..Event::default() };
        while driver.status() == Status::Running {
            let is_subscribed = lock(&self.is_subscribed);
            if *is_subscribed && !self.deliver(&heartbeat) {
                driver.abort();
            }
            drop(is_subscribed);
            #[allow(clippy::disallowed_methods, reason = "heartbeats follow the real time")]
            thread::sleep(HEARTBEAT_INTERVAL);
        }
    }
}

fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Throws<()> {
    thread::Builder::new().name("mesos-adapter".to_owned()).spawn(work).map(drop).map_err(invalid)
}

fn initialize(env: &mut Env<'_>, this: &JObject<'_>) -> Throws<()> {
    let scheduler = java::field(env, this, "scheduler", "v1/scheduler/Scheduler")?;
    let callbacks = JavaCallbacks::new(env, &scheduler, this, "v1/scheduler/Mesos")?;
    let adapter = Arc::new(Adapter { callbacks, is_subscribed: Mutex::new(false), driver: Mutex::default() });
    java::attach(env, this, ADAPTER, adapter.clone())?;
    spawn(move || adapter.report_connection())
}

fn send(env: &mut Env<'_>, this: &JObject<'_>, call: &JObject<'_>) -> Throws<()> {
    let adapter = java::attached::<Adapter>(env, this, ADAPTER)?;
    let (_, call) = convert::scheduler_call(java::message(env, call)?).map_err(invalid)?;
    let mut current = lock(&adapter.driver);
    match (current.clone().filter(|driver| driver.status() == Status::Running), call) {
        (None, Call::Subscribe { framework, suppressed_roles, offer_constraints }) => {
            let notified = adapter.clone();
            let beating = adapter.clone();
            let builder =
                session::builder(env, this, "v1/Protos$Credential", framework, move |notification| {
                    notified.notify(notification)
                })?;
            let builder = builder
                .implicit_acknowledgements(false)
                .suppressed_roles(suppressed_roles)
                .offer_constraints(offer_constraints);
            let driver = current.insert(builder.build().map_err(invalid)?).clone();
            driver.start();
            spawn(move || beating.send_heartbeats(&driver))?;
        }
        (None, _) => tracing::warn!("dropping a call: the framework is not subscribed"),
        // The driver repeats the subscription itself.
        (Some(_), Call::Subscribe { .. }) => {}
        (Some(driver), Call::Teardown) => {
            driver.stop(false);
            driver.join();
        }
        (Some(driver), call) => _ = driver.call(call),
    }
    Ok(())
}
