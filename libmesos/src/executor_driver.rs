//! The class `MesosExecutorDriver`.

use std::sync::Arc;

use bytes::Bytes;
use executor::{Executor, ExecutorDriver, Status};
use jni::Env;
use jni::objects::JObject;
use protocol::wire::{convert, v1};
use protocol::{
    AgentId, AgentInfo, Capability, ExecutorInfo, FrameworkInfo, KillPolicy, Source, TaskId, TaskInfo,
    TaskStatus,
};

use crate::java::{self, Argument, JavaCallbacks, Throws, invalid};

const DRIVER: &str = "__driver";

natives! { "MesosExecutorDriver";
    "initialize"(env, this) -> () {
        let executor = java::field(env, this, "executor", "Executor")?;
        let callbacks = JavaCallbacks::new(env, &executor, this, "ExecutorDriver")?;
        let driver = ExecutorDriver::new(JavaExecutor { callbacks, refined: false }).map_err(invalid)?;
        java::attach(env, this, DRIVER, Arc::new(driver))
    }
    "finalize"(env, this) -> () { java::release(env, this, DRIVER) }
    "start"(env, this) -> JObject<'j> { with_driver(env, this, ExecutorDriver::start) }
    "stop"(env, this) -> JObject<'j> { with_driver(env, this, ExecutorDriver::stop) }
    "abort"(env, this) -> JObject<'j> { with_driver(env, this, ExecutorDriver::abort) }
    "join"(env, this) -> JObject<'j> { with_driver(env, this, ExecutorDriver::join) }
    "sendStatusUpdate"(env, this, status: JObject<'j>) -> JObject<'j> {
        let status = convert::task_status(v1::TaskStatus { uuid: None, ..java::message(env, &status)? });
        let status = TaskStatus { source: Source::Executor, ..status.map_err(invalid)? };
        with_driver(env, this, |driver| driver.send_status_update(status))
    }
    "sendFrameworkMessage"(env, this, data: JObject<'j>) -> JObject<'j> {
        let data = java::bytes(env, &data)?;
        with_driver(env, this, |driver| driver.send_framework_message(data))
    }
}

fn with_driver<'j>(
    env: &mut Env<'j>,
    this: &JObject<'_>,
    method: impl FnOnce(&ExecutorDriver) -> Status,
) -> Throws<JObject<'j>> {
    let driver = java::attached::<ExecutorDriver>(env, this, DRIVER)?;
    java::status(env, method(&driver))
}

struct JavaExecutor {
    callbacks: JavaCallbacks,
    /// Whether the framework reads the refined format of resources.
    refined: bool,
}

impl JavaExecutor {
    fn call(&self, driver: &ExecutorDriver, method: &str, arguments: &[Argument]) {
        if !self.callbacks.call(method, arguments) {
            driver.abort();
        }
    }

    fn agent(&self, agent: &AgentInfo) -> Argument {
        Argument::of("Protos$SlaveInfo", &convert::agent_info_to_wire(agent, self.refined))
    }
}

impl Executor for JavaExecutor {
    fn registered(
        &mut self,
        driver: &ExecutorDriver,
        executor: &ExecutorInfo,
        framework: &FrameworkInfo,
        _: &AgentId,
        agent: &AgentInfo,
    ) {
        self.refined = framework.can(Capability::ReservationRefinement);
        let executor = Argument::of(
            "Protos$ExecutorInfo",
            &convert::executor_info_to_wire(executor, None, self.refined),
        );
        let framework = Argument::of("Protos$FrameworkInfo", &convert::framework_info_to_wire(framework));
        self.call(driver, "registered", &[executor, framework, self.agent(agent)]);
    }

    fn reregistered(&mut self, driver: &ExecutorDriver, _: &AgentId, agent: &AgentInfo) {
        self.call(driver, "reregistered", &[self.agent(agent)]);
    }

    fn disconnected(&mut self, driver: &ExecutorDriver) {
        self.call(driver, "disconnected", &[]);
    }

    fn launch_task(&mut self, driver: &ExecutorDriver, task: TaskInfo) {
        self.call(
            driver,
            "launchTask",
            &[Argument::of("Protos$TaskInfo", &convert::task_info_to_wire(&task, self.refined))],
        );
    }

    fn kill_task(&mut self, driver: &ExecutorDriver, id: &TaskId, _: Option<KillPolicy>) {
        self.call(driver, "killTask", &[Argument::of("Protos$TaskID", &v1::TaskId::from(id))]);
    }

    fn framework_message(&mut self, driver: &ExecutorDriver, data: Bytes) {
        self.call(driver, "frameworkMessage", &[Argument::Data(data)]);
    }

    fn shutdown(&mut self, driver: &ExecutorDriver) {
        self.call(driver, "shutdown", &[]);
    }

    fn error(&mut self, driver: &ExecutorDriver, message: &str) {
        self.call(driver, "error", &[Argument::Text(message.to_owned())]);
    }
}
