//! When the tasks of a service start, become ready, restart and stop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::job_file::{
    CheckSpec, ImageCheckSetting, JobKind, RestartCondition, Scale, UpdatePolicy, Workload, Written,
};
use protocol::notation::Span;

use super::ComposeService;
use crate::key::ComposeKey;
use crate::project::ComposeProject;

/// Default time between SIGTERM and SIGKILL. Source: Docker.
const STOP_GRACE: &str = "10s";
/// Default interval and timeout of a health check. Source: Docker.
const CHECK_PERIOD: &str = "30s";
/// Default number of failed probes after which a container is unhealthy. Source: Docker.
const CHECK_RETRIES: u32 = 3;
/// Default time between the probes of an instance that is not ready.
const UNREADY_INTERVAL: &str = "2s";
/// Number of retries of a one-shot service that Docker would restart without a limit.
const ONE_SHOT_RETRIES: u32 = 10;
/// Fields of `x-meseta` that rely on the replacement of failed instances.
const RESTARTING_FIELDS: [&str; 3] = ["autoscale", "health", "restart"];

fn span(constant: &str) -> Written<Span> {
    constant.parse().expect("the default must be a duration")
}

/// Returns the type of the job for a service.
pub(super) fn kind(project: &ComposeProject<'_>, name: &str, service: &ComposeKey<'_>) -> JobKind {
    let extension = service.get("x-meseta");
    let is_job = service.get("deploy").get("mode").text() == Some("replicated-job");
    match extension.entry("type").and_then(|kind| kind.text()) {
        _ if extension.entry("schedule").is_some() => JobKind::Scheduled,
        Some("batch") => JobKind::Batch,
        None if is_job || project.one_shots.contains(name) => JobKind::Batch,
        _ => JobKind::Service,
    }
}

/// Returns the probe of a health check, unless it is disabled.
fn probe(healthcheck: &ComposeKey<'_>) -> Option<CheckSpec> {
    let test = healthcheck.get("test");
    if healthcheck.get("disable").is_true() {
        return None;
    }
    let mut texts: Vec<String> = test.items().iter().map(|word| word.marked().unwrap_or_default()).collect();
    // A variable can also choose the form of the check.
    if let Some(first) = texts.first_mut()
        && let Some(form @ ("NONE" | "CMD" | "CMD-SHELL")) = protocol::private_text::marked(first)
    {
        *first = form.to_owned();
    }
    let words: Vec<&str> = texts.iter().map(String::as_str).collect();
    let mut check = CheckSpec::default();
    match words.as_slice() {
        [] => check.from_image = true,
        ["NONE", ..] => {}
        ["CMD", program @ ..] if !program.is_empty() => {
            check.program = program.iter().map(ToString::to_string).collect()
        }
        ["CMD-SHELL", line] | [line] => check.command = Some((*line).to_owned()),
        ["CMD-SHELL", rest @ ..] => {
            check.program = ["/bin/sh", "-c"].iter().chain(rest).map(ToString::to_string).collect()
        }
        _ => test.refuse("has an unknown form: start the list with CMD, CMD-SHELL or NONE"),
    }
    Some(check).filter(CheckSpec::starts_process)
}

/// Returns the settings that a health check leaves to the image.
fn open_settings(healthcheck: &ComposeKey<'_>) -> BTreeSet<ImageCheckSetting> {
    let settings = [
        ("interval", ImageCheckSetting::Interval),
        ("timeout", ImageCheckSetting::Timeout),
        ("retries", ImageCheckSetting::Retries),
    ];
    let open = settings.into_iter().filter(|(name, _)| !healthcheck.get(name).is_set());
    open.map(|(_, setting)| setting).collect()
}

/// Checks that the cluster can tell when an awaited service is healthy.
fn require_probe(condition: &ComposeKey<'_>, name: &str, awaited: &ComposeKey<'_>) {
    let extension = awaited.get("x-meseta");
    if probe(&awaited.get("healthcheck")).is_some() || extension.entry("readiness").is_some() {
        return;
    }
    condition.refuse(&format!(
        "needs the disabled 'healthcheck' of '{name}': enable it, or write 'service_started'"
    ));
}

impl ComposeService<'_> {
    pub(super) fn read_lifecycle(&mut self) {
        self.read_replicas();
        self.read_restart();
        self.read_healthcheck();
        self.read_dependencies();
        self.job.task.kill_grace =
            Some(self.key.get("stop_grace_period").parse().unwrap_or_else(|| span(STOP_GRACE)));
        self.job.task.runtime.stop_signal = self.key.get("stop_signal").string();
    }

    fn read_replicas(&mut self) {
        let mode = self.key.get("deploy").get("mode");
        let is_global = match mode.text() {
            None | Some("replicated" | "replicated-job") => self.overrides("every_agent"),
            Some("global") => true,
            Some(other) => {
                mode.refuse(&format!("cannot be '{other}': choose replicated, global or replicated-job"));
                false
            }
        };
        let replicas = self.key.get("deploy").get("replicas").or(self.key.get("scale"));
        let mut count = replicas.number::<u32>();
        if count.is_some() && (is_global || self.overrides("autoscale")) {
            replicas.warn("has no effect: the cluster chooses the number of instances of this service");
            count = None;
        }
        match &mut self.job.workload {
            Workload::Service(service) if is_global => service.scale = Scale::EveryAgent,
            Workload::Service(service) => service.scale = Scale::Fixed(count),
            _ if is_global && self.key.get("x-meseta").entry("every_agent").is_none() => {
                mode.refuse("cannot be 'global' for a service that runs to completion: remove it")
            }
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => {
                batch.array = count
                    .filter(|count| *count != 1)
                    .and_then(|count| replicas.convert(&format!("1-{count}")));
            }
        }
    }

    fn read_restart(&mut self) {
        let policy = self.key.get("deploy").get("restart_policy");
        let key = policy.get("condition").or(self.key.get("restart"));
        let expects_restarts =
            policy.is_used() || RESTARTING_FIELDS.iter().any(|field| self.overrides(field));
        let default = if expects_restarts { "on-failure" } else { "no" };
        let mut parts = key.text().unwrap_or(default).splitn(2, ':');
        let condition = parts.next().unwrap_or_default();
        let written = parts.next().and_then(|count| key.convert::<u32>(count));
        let mut attempts = policy.get("max_attempts").number().or(written).filter(|count| *count > 0);
        let mut on = RestartCondition::Failure;
        match condition {
            "always" | "unless-stopped" | "any" => on = RestartCondition::Exit,
            "on-failure" => {}
            "no" | "none" | "false" => attempts = Some(0),
            other => {
                key.refuse(&format!("cannot be '{other}': choose no, on-failure, always or unless-stopped"))
            }
        }
        match &mut self.job.workload {
            Workload::Service(_) => {
                self.job.lifecycle.restart.on = on;
                self.job.lifecycle.restart.attempts = attempts;
            }
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => {
                batch.retry.retries = attempts.unwrap_or(if key.is_set() { ONE_SHOT_RETRIES } else { 0 });
            }
        }
        if self.job.lifecycle.restart.attempts > Some(0) {
            self.job.lifecycle.restart.window = policy.get("window").period();
        } else {
            policy.without_effect(&["window"], "it needs a long-running service with 'max_attempts'");
        }
        if self.job.batch().is_some_and(|batch| batch.retry.retries == 0) {
            policy.without_effect(&["delay"], "the service is not restarted");
        } else if let Some(delay) = policy.get("delay").period() {
            self.job.lifecycle.restart.max_delay = delay.clone();
            self.job.lifecycle.restart.delay = delay;
        }
    }

    /// Docker does not kill an unhealthy container, so its health check is a readiness check.
    fn read_healthcheck(&mut self) {
        let key = self.key.get("healthcheck");
        let interval = key.get("interval").period().unwrap_or_else(|| span(CHECK_PERIOD));
        let timeout = key.get("timeout").period().unwrap_or_else(|| span(CHECK_PERIOD));
        let unready = key.get("start_interval").period().unwrap_or_else(|| span(UNREADY_INTERVAL));
        let retries = key.get("retries").number().filter(|count: &u32| *count > 0).unwrap_or(CHECK_RETRIES);
        let start_period = key.get("start_period").period().map_or(Duration::ZERO, |period| period.0);
        let Some(mut check) = probe(&key) else { return };
        let is_replaced = self.overrides("readiness") || (check.from_image && self.overrides("ready"));
        if !key.is_used() && (is_replaced || !self.is_service()) {
            return;
        }
        if check.from_image {
            // Only the agents know whether an image has a HEALTHCHECK. Docker requires one if a service waits for it.
            check.optional = !self.project.awaited_healthy.contains(self.name);
            check.inherit = open_settings(&key);
        }
        let Workload::Service(service) = &mut self.job.workload else {
            return key.warn("has no effect: the service runs to completion");
        };
        if is_replaced {
            return key.warn("has no effect: the check in 'x-meseta' replaces it");
        }
        allow_update_time(&mut service.update, &key, start_period);
        check.unready_interval = Some(unready).filter(|unready| unready.0 < interval.0);
        check.tolerated_failures = retries - 1;
        service.readiness = Some(Box::new(CheckSpec { interval, timeout, ..check }));
    }

    fn read_dependencies(&mut self) {
        let mut awaited = BTreeMap::new();
        for link in self.key.get("links").items() {
            awaited.extend(link.text().and_then(|text| text.split(':').next()).map(|name| (name, link)));
        }
        awaited.extend(self.key.get("depends_on").entries());
        for (name, key) in awaited {
            if let Some(condition) = self.condition(name, &key) {
                self.job.lifecycle.after.extend(key.convert(&format!("{condition}:{name}")));
            }
        }
    }

    /// Returns the condition of `after` with which the job waits for another service.
    fn condition(&self, name: &str, key: &ComposeKey<'_>) -> Option<&'static str> {
        let condition = key.long("condition");
        let is_required = key.long("required").boolean() != Some(false);
        if key.long("restart").is_true() {
            key.without_effect(&["restart"], "a service retains its address when it is updated");
        }
        let Some(other) = self.project.services.get(name) else {
            if is_required {
                key.refuse(&format!(
                    "needs the service '{name}': define it, or enable its profile with --profile"
                ));
            }
            return None;
        };
        if [self.job.kind(), kind(self.project, name, other)].contains(&JobKind::Scheduled) {
            key.warn("has no effect: a scheduled job starts at its own times");
            return None;
        }
        match condition.text() {
            None | Some("service_started") => Some("started"),
            Some("service_completed_successfully") => Some("ok"),
            Some("service_healthy") => {
                require_probe(&condition, name, other);
                Some("ok")
            }
            Some(_) => condition.fail(
                "is unknown: choose service_started, service_healthy or service_completed_successfully",
            ),
        }
    }

    pub(super) fn read_update(&mut self) {
        let deploy = self.key.get("deploy");
        deploy.without_effect(&["rollback_config"], "a rollback follows 'update_config'");
        let size = self.job.size();
        let is_exclusive = self.job.is_exclusive();
        let Workload::Service(service) = &mut self.job.workload else {
            return deploy.without_effect(&["update_config"], "the service runs to completion");
        };
        let key = deploy.get("update_config");
        key.without_effect(
            &["max_failure_ratio"],
            "an update fails when its new instances do not become ready",
        );
        let periods = ["delay", "monitor"].map(|name| key.get(name).period());
        if let Some(longest) = periods.into_iter().flatten().max_by_key(|period| period.0) {
            allow_update_time(&mut service.update, &key, longest.0);
            service.update.min_healthy_time = longest;
        }
        match key.get("failure_action").text() {
            None | Some("rollback") => {}
            Some("pause") => service.update.auto_rollback = false,
            Some(_) => key.without_effect(
                &["failure_action"],
                "a failed update is rolled back, or paused with 'pause'",
            ),
        }
        if is_exclusive {
            // The number that the host's network has implied would forbid scaling down.
            service.update.min_healthy = None;
        }
        if is_exclusive || service.scale == Scale::EveryAgent {
            return key.without_effect(
                &["order", "parallelism"],
                "the instances of this service stop first, one at a time",
            );
        }
        let parallelism = key.get("parallelism");
        let at_once = parallelism.number::<u32>().map(|count| if count == 0 { size } else { count });
        let remaining = size.saturating_sub(at_once.unwrap_or(1));
        match key.get("order").text() {
            Some("stop-first") => stop_first(&mut service.update, &self.key, remaining),
            None if service.update.min_healthy.is_some() => {
                stop_first(&mut service.update, &self.key, remaining)
            }
            None | Some("start-first") => {
                service.update.min_healthy = None;
                if let Some(surge) = at_once.and_then(|count| parallelism.convert(&count.to_string())) {
                    service.update.max_surge = surge;
                }
            }
            Some(_) => key.get("order").refuse("is unknown: choose start-first or stop-first"),
        }
    }
}

/// Extends the deadline of updates if an instance needs a large part of it.
fn allow_update_time(update: &mut UpdatePolicy, key: &ComposeKey<'_>, needed: Duration) {
    let deadline = update.deadline.0;
    if needed > deadline / 2
        && let Some(longer) = key.convert(&Span(deadline + needed).to_string())
    {
        update.deadline = longer;
    }
}

/// Lets an update stop old instances before it starts their replacements, as long as this many remain.
pub(super) fn stop_first(update: &mut UpdatePolicy, key: &ComposeKey<'_>, remaining: u32) {
    update.max_surge = "0".parse().expect("zero must be a portion");
    update.min_healthy = key.convert(&remaining.to_string());
}
