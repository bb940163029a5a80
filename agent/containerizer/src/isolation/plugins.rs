//! Isolators, hooks and loggers that are programs. docs/operations/plugins.md describes their events.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use protocol::wire::v1::ContainerStatus;
use protocol::{ContainerId, ExecutorId, FrameworkId, Resources};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc;

use super::error::IsolationError;
use super::isolator::{Isolator, NamedIsolator, NewContainer, RecoveredContainer, encode_state};
use super::plugin_watch::PluginWatch;
use crate::host::extension::{Plugin, PluginError, RunningPlugin};
use crate::plan::{LaunchPlan, Limitation, Usage};

pub use super::settings::{PluginKind, PluginSettings};

/// Time in which a logger can deliver the last output of a container.
const LOGGER_GRACE: Duration = Duration::from_secs(10);

impl PluginSettings {
    /// Adds a program after the others.
    ///
    /// # Errors
    /// See [`Plugin::find`].
    pub fn add(&mut self, kind: PluginKind, path: &str) -> Result<(), PluginError> {
        self.0.push((path.to_owned().leak(), kind, Plugin::find(path)?));
        Ok(())
    }

    pub(super) fn isolators(
        &self,
        limitations: &mpsc::Sender<(ContainerId, Limitation)>,
    ) -> impl Iterator<Item = NamedIsolator> {
        self.0.iter().cloned().map(|(name, kind, plugin)| {
            let isolator: Arc<dyn Isolator> = match kind {
                PluginKind::Logger => Arc::new(LoggerProgram { plugin, running: Mutex::default() }),
                _ => {
                    let watch = PluginWatch::new(plugin.clone(), limitations.clone());
                    Arc::new(IsolatorProgram { kind, plugin, watch })
                }
            };
            NamedIsolator { name, isolator }
        })
    }
}

/// The output of the event `prepare`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Preparation {
    environment: BTreeMap<String, String>,
    state: Value,
}

/// The output of the events `isolate` and `recover`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct WatchRequest {
    watch: bool,
}

/// The resources of a container, as plug-ins receive them.
#[derive(Serialize)]
struct PluginResources {
    cpus: f64,
    mem: f64,
    all: String,
}

impl PluginResources {
    fn of(resources: &Resources) -> Self {
        Self { cpus: resources.cpus().as_f64(), mem: resources.mem().as_f64(), all: resources.to_string() }
    }
}

/// The input of the events `prepare` and `follow`.
#[derive(Serialize)]
struct Description<'a> {
    container_id: &'a ContainerId,
    framework_id: &'a FrameworkId,
    executor_id: &'a ExecutorId,
    user: Option<&'a str>,
    labels: BTreeMap<&'a str, Option<&'a str>>,
    sandbox: Cow<'a, str>,
    resources: PluginResources,
}

/// The input of all other events.
#[derive(Serialize)]
#[serde(untagged)]
enum Notification<'a> {
    Isolate { container_id: &'a ContainerId, pid: u32 },
    Recover { container_id: &'a ContainerId, pid: u32, state: &'a Value },
    Update { container_id: &'a ContainerId, resources: PluginResources },
    Cleanup { container_id: &'a ContainerId },
}

fn description(NewContainer { spec, sandbox, .. }: &NewContainer<'_>) -> Result<Value, IsolationError> {
    encode_state(&Description {
        container_id: &spec.container_id,
        framework_id: &spec.framework_id,
        executor_id: &spec.executor.executor_id,
        user: spec.user.as_deref(),
        labels: spec.executor.labels.iter().map(|label| (&*label.key, label.value.as_deref())).collect(),
        sandbox: sandbox.to_string_lossy(),
        resources: PluginResources::of(&spec.resources),
    })
}

struct IsolatorProgram {
    kind: PluginKind,
    plugin: Plugin,
    watch: PluginWatch,
}

impl IsolatorProgram {
    fn judge<T: Default>(&self, result: Result<T, PluginError>) -> Result<T, IsolationError> {
        match result {
            Err(error) if self.kind == PluginKind::Hook => {
                tracing::warn!(%error, "hook failed");
                Ok(T::default())
            }
            result => result.map_err(|error| IsolationError(error.to_string())),
        }
    }

    /// Reports a running container, and watches it if the program requests that.
    fn announce(
        &self,
        event: &str,
        container_id: &ContainerId,
        input: &Notification<'_>,
    ) -> Result<(), IsolationError> {
        let follow = |output: Value| {
            let request = Option::<WatchRequest>::deserialize(output)?.unwrap_or_default();
            if request.watch { self.watch.add(container_id) } else { Ok(()) }
        };
        let output = self.judge(self.plugin.call(event, &encode_state(input)?))?;
        self.judge(follow(output).map_err(|error| self.plugin.failure(event, error)))
    }

    fn notify(&self, event: &str, input: &Notification<'_>) -> Result<(), IsolationError> {
        self.judge(self.plugin.call(event, &encode_state(input)?).map(drop))
    }
}

impl Isolator for IsolatorProgram {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let read = |output| {
            serde_json::from_value(output)
                .map_err(|error| self.plugin.failure("prepare", io::Error::other(error)))
        };
        let output: Option<Preparation> =
            self.judge(self.plugin.call("prepare", &description(container)?).and_then(read))?;
        let Preparation { environment, state } = output.unwrap_or_default();
        plan.environment.extend(environment);
        Ok(state)
    }

    fn started(&self, container_id: &ContainerId, pid: u32) -> Result<(), IsolationError> {
        self.announce("isolate", container_id, &Notification::Isolate { container_id, pid })
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        let RecoveredContainer { container_id, pid, state, .. } = *container;
        self.announce("recover", container_id, &Notification::Recover { container_id, pid, state })
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        self.notify(
            "update",
            &Notification::Update { container_id, resources: PluginResources::of(resources) },
        )
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        self.watch.usage(container_id, usage);
    }

    fn status(&self, container_id: &ContainerId, status: &mut ContainerStatus) {
        self.watch.status(container_id, status);
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.watch.remove(container_id);
        self.notify("cleanup", &Notification::Cleanup { container_id })
    }
}

/// A logger reads the files in the sandbox, so that no container ever waits for it.
struct LoggerProgram {
    plugin: Plugin,
    running: Mutex<BTreeMap<ContainerId, RunningPlugin>>,
}

impl LoggerProgram {
    fn start(&self, event: &str, container_id: &ContainerId, input: &Value) {
        match self.plugin.start(event, input) {
            Ok(running) => drop(lock(&self.running).insert(container_id.clone(), running)),
            Err(error) => tracing::warn!(%container_id, %error, "cannot start the container logger"),
        }
    }
}

impl Isolator for LoggerProgram {
    fn prepare(&self, container: &NewContainer<'_>, _: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let input = description(container)?;
        self.start("follow", &container.spec.container_id, &input);
        Ok(input)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if !container.state.is_null() {
            self.start("resume", container.container_id, container.state);
        }
        Ok(())
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        let running = lock(&self.running).remove(container_id);
        if let Some(Err(error)) = running.map(|running| running.finish(LOGGER_GRACE)) {
            tracing::warn!(%container_id, %error, "container logger failed");
        }
        Ok(())
    }
}
