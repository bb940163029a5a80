//! Rules for job files that the types of their fields cannot express.

use std::collections::BTreeSet;

use protocol::limits::MAX_ID_BYTES;
use protocol::{JobClass, Scalar};

use super::limits::{
    MAX_INSTANCES, MAX_LABELS, MAX_LIST_ITEMS, MAX_NAME_BYTES, MAX_NODES, MAX_PATH_BYTES,
    MAX_PATTERN_MEMORY_BYTES, MAX_PREFERENCES, MAX_SCRIPT_BYTES, MAX_SPEC_BYTES,
};
use super::{
    BatchSpec, CheckSpec, CommandLine, JobKind, JobSpec, Rule, Scale, ServiceSpec, Sidecar, SpecError,
    TaskSize, TaskTemplate, VolumeSpec, Workload,
};
use crate::actors::MAX_SERVICE_TASKS;

pub(super) const ONLY_FOR_SERVICES: &str = "is only for services: remove it, or change the type";
pub(super) const NOT_FOR_SERVICES: &str = "is not for services: remove it, or change the type";
pub(super) const CHOSEN_BY_AUTOSCALE: &str =
    "is chosen by 'autoscale': remove it, and set autoscale.min and autoscale.max";
pub(super) const NOT_ON_EVERY_AGENT: &str =
    "does not work with 'every_agent', which runs one task per agent: remove it";
pub(super) const ONLY_IN_CLUSTER_NETWORK: &str = "is only for services with network = \"cluster\"";
pub(super) const ONLY_FOR_INGRESS: &str = "is only for the job of 'meseta cluster ingress start': to publish a service, give one of its ports a 'route'";
pub(super) const NEEDS_SECOND_COPY: &str =
    "needs a second copy of a task, which 'single' and persistent volumes exclude: remove it";

/// The effect that the result of a check has.
#[derive(Clone, Copy)]
enum CheckEffect {
    /// Failures kill the task.
    Health,
    /// The scheduler decides whether the task gets traffic.
    Traffic,
    /// The executor decides whether the containers of a pod have started.
    Start,
}

pub(super) type Validity = Result<(), SpecError>;

pub(super) fn require(holds: bool, field: &str, problem: &str) -> Validity {
    if holds { Ok(()) } else { Err(SpecError { field: field.to_owned(), problem: problem.to_owned() }) }
}

pub(super) fn require_at_most(length: usize, max: usize, field: &str) -> Validity {
    require(length <= max, field, &format!("can have at most {max} entries"))
}

pub(super) fn is_word(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    text.starts_with(|letter: char| letter.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
}

fn are_distinct<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

fn count(conditions: &[bool]) -> usize {
    conditions.iter().filter(|holds| **holds).count()
}

impl TaskTemplate {
    /// Bounds the fields of which each container of a task gets a copy.
    fn validate_copied_fields(&self) -> Validity {
        require_at_most(self.labels.len(), MAX_LABELS, "labels")?;
        let too_long = format!("can have at most {MAX_ID_BYTES} bytes");
        require(self.user.len() <= MAX_ID_BYTES, "user", &too_long)?;
        let secret_bytes = self.pull_secret.as_ref().map_or(0, String::len);
        require(
            secret_bytes <= MAX_PATH_BYTES,
            "pull_secret",
            &format!("can have at most {MAX_PATH_BYTES} bytes"),
        )
    }

    fn validate_user(&self) -> Validity {
        require(
            self.user.is_empty() || protocol::validate::user_in_image(&self.user).is_ok(),
            "user",
            "must be the name of a user, or USER:GROUP for an image",
        )?;
        require(
            !protocol::container::has_group(&self.user) || self.image.is_some(),
            "user",
            "can name a group only in a job with an image: name a user of the agents",
        )
    }

    fn validate_check(&self, field: &str, check: Option<&CheckSpec>, effect: CheckEffect) -> Validity {
        let Some(check) = check else { return Ok(()) };
        let within = |name| format!("{field}.{name}");
        require(
            count(&[
                check.http.is_some(),
                check.https.is_some(),
                check.grpc.is_some(),
                check.command.is_some(),
                !check.program.is_empty(),
                check.from_image,
            ]) <= 1,
            field,
            "can have only one of http, https, grpc, command, program and from_image",
        )?;
        let can_use_image = matches!(effect, CheckEffect::Traffic) && self.image.is_some();
        require(
            !check.from_image || can_use_image,
            &within("from_image"),
            "is only for the readiness check of a job with an image: use 'command'",
        )?;
        require(
            check.http.iter().chain(&check.https).all(|path| path.starts_with('/')),
            &within("http"),
            "must be a path that starts with '/'",
        )?;
        require(check.from_image || !check.optional, &within("optional"), "needs 'from_image'")?;
        require(check.from_image || check.inherit.is_empty(), &within("inherit"), "needs 'from_image'")?;
        let may_connect = !check.starts_process() || (check.optional && check.port.is_some());
        let has_port = self.port_of(check, &vec![1; self.ports.len()]).is_some();
        require(!may_connect || has_port, &within("port"), "must be a number, or name an entry of 'ports'")?;
        require(check.interval.0.as_millis() >= 100, &within("interval"), "must be at least 100ms")?;
        let default = CheckSpec::default();
        require(
            check.readiness_policy(None) == default.readiness_policy(None)
                || (matches!(effect, CheckEffect::Traffic) && check.statuses.is_empty()),
            field,
            "cannot have unready_interval and tolerated_failures, which are for readiness checks without statuses",
        )?;
        let can_kill = check.grace != default.grace || check.failures != default.failures;
        let is_for_health = can_kill || check.https.is_some() || check.grpc.is_some();
        require(
            !is_for_health || matches!(effect, CheckEffect::Health),
            field,
            "cannot have https, grpc, grace and failures, which are for health checks",
        )?;
        require(
            check.statuses.is_empty() || matches!(effect, CheckEffect::Traffic),
            &within("statuses"),
            "is only for readiness checks",
        )
    }

    fn validate_network(&self) -> Validity {
        require(
            self.network.as_deref() != Some("host"),
            "network",
            "is that of the host by default: remove it",
        )?;
        require(
            self.extra_networks.is_empty() || self.network.is_some(),
            "extra_networks",
            "need a first one in 'network'",
        )
    }

    fn validate_ports(&self) -> Validity {
        let ports = || self.ports.iter();
        let names = || ports().filter_map(|port| port.name.as_deref());
        require(
            are_distinct(names()) && names().all(is_word),
            "ports.name",
            "must be unique, and have only letters, digits, '-', '_' and '.'",
        )?;
        require(
            are_distinct(ports().filter_map(|port| port.host_port)),
            "ports.host_port",
            "must be unique",
        )?;
        require(
            are_distinct(ports().filter_map(|port| port.service_port)),
            "ports.service_port",
            "must be unique",
        )?;
        for port in ports() {
            require(
                ![port.host_port, port.container_port, port.service_port].contains(&Some(0)),
                "ports",
                "cannot be 0: leave the number out for any port",
            )?;
            require(
                port.protocols().all(|name| matches!(name, "tcp" | "udp")) && are_distinct(port.protocols()),
                "ports.protocol",
                "must be \"tcp\", \"udp\" or \"udp,tcp\"",
            )?;
            require(
                port.container_port.is_none() || self.network.is_some(),
                "ports.container_port",
                "needs a network: add network = \"bridge\"",
            )?;
        }
        Ok(())
    }
}

impl JobSpec {
    fn validate_patterns(&self) -> Validity {
        let problem =
            format!("can use at most {MAX_PATTERN_MEMORY_BYTES} bytes of memory: use fewer patterns");
        for (field, list) in
            [("constraints", &self.placement.constraints), ("prefer", &self.placement.prefer)]
        {
            let bytes: usize = list.iter().map(|constraint| constraint.pattern_bytes()).sum();
            require(bytes <= MAX_PATTERN_MEMORY_BYTES, field, &problem)?;
        }
        Ok(())
    }

    fn validate_queueing(&self) -> Validity {
        require(
            self.kind() == JobKind::Service || self.class() != JobClass::Service,
            "class",
            "can be \"service\" only for a service: choose urgent, normal or scavenger",
        )?;
        require_at_most(self.placement.prefer.len(), MAX_PREFERENCES, "prefer")?;
        for preference in &self.placement.prefer {
            require(
                matches!(
                    preference.rule,
                    Rule::Is(_) | Rule::IsNot(_) | Rule::Like(_) | Rule::Unlike(_) | Rule::Has(_)
                ),
                "prefer",
                &format!("allows only ==, !=, HAS, LIKE and UNLIKE: make '{preference}' a constraint"),
            )?;
        }
        Ok(())
    }

    fn validate_sidecar(&self, sidecar: &Sidecar) -> Validity {
        require(
            is_word(&sidecar.name) && sidecar.name.len() < 64,
            "sidecars.name",
            "must have 1 to 63 letters, digits, '-', '_' and '.'",
        )?;
        require(!sidecar.init || !sidecar.main, "sidecars.main", "cannot be combined with 'init'")?;
        require(
            !sidecar.init || sidecar.ready.is_none(),
            "sidecars.ready",
            "is not for a container with 'init', which ends before the others start",
        )?;
        if let Some(user) = &sidecar.user {
            let is_valid = !user.is_empty() && protocol::validate::user_in_image(user).is_ok();
            let can_apply = sidecar.image.is_some() || !protocol::container::has_group(user);
            require(
                is_valid && can_apply,
                "sidecars.user",
                "must be the name of a user, or USER:GROUP for an image",
            )?;
        }
        validate_container(
            "sidecars.",
            sidecar.command.as_ref(),
            sidecar.image.is_some(),
            &sidecar.resources,
        )?;
        self.validate_volumes("sidecars.volumes", &sidecar.volumes)?;
        self.task.validate_check("sidecars.health", sidecar.health.as_deref(), CheckEffect::Health)?;
        self.task.validate_check("sidecars.ready", sidecar.ready.as_deref(), CheckEffect::Start)
    }

    fn validate_volumes(&self, field: &str, volumes: &[VolumeSpec]) -> Validity {
        require(are_distinct(volumes.iter().map(|volume| &volume.path)), field, "must have different paths")?;
        volumes.iter().try_for_each(|volume| volume.validate(field))?;
        require(
            !self.task.is_bound() || !self.role().is_default(),
            "role",
            "cannot be '*' with persistent volumes: remove it",
        )
    }

    /// Checks everything that does not depend on the cluster or on other jobs. The scheduler also applies
    /// the master's rules for tasks.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.validate_name()?;
        self.validate_values()
    }

    pub(super) fn validate_name(&self) -> Validity {
        let rules = format!(
            "must have 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' and '.', with '/' between groups"
        );
        // The scheduler names a job that has only a title.
        let awaits_name = self.name.is_empty() && self.title.is_some();
        require(
            awaits_name || !self.name.is_empty(),
            "name",
            "is missing: add a line such as name = \"web\"",
        )?;
        let name = self.name.base();
        let is_valid = name.len() <= MAX_NAME_BYTES && name.split('/').all(is_word) && !self.name.is_run();
        require(awaits_name || is_valid, "name", &rules)?;
        self.validate_team()
    }

    pub(super) fn validate_values(&self) -> Validity {
        self.task.validate_user()?;
        self.task.validate_gpus()?;
        self.validate_routes()?;
        let lists = [
            ("ports", self.task.ports.len()),
            ("volumes", self.task.volumes.len()),
            ("sidecars", self.task.sidecars.len()),
            ("extra_networks", self.task.extra_networks.len()),
            ("constraints", self.placement.constraints.len()),
        ];
        for (field, length) in lists {
            require_at_most(length, MAX_LIST_ITEMS, field)?;
        }
        self.task.validate_copied_fields()?;
        self.validate_patterns()?;
        let too_large = format!("has more than {MAX_SPEC_BYTES} bytes: download large files with 'fetch'");
        require(
            self.to_file().to_complete_json().to_string().len() <= MAX_SPEC_BYTES,
            &self.name,
            &too_large,
        )?;
        require(
            protocol::validate::role(&self.role()).is_ok(),
            "role",
            "is not a valid role, such as \"eng/web\"",
        )?;
        require(
            !self.task.labels.keys().any(|name| name.starts_with("meseta.")),
            "labels",
            "must not start with 'meseta.'",
        )?;
        self.validate_kind()?;
        self.validate_autoscale()?;
        self.validate_queueing()?;
        self.validate_policies()?;
        self.validate_lifecycle()?;
        self.validate_queue_options()?;
        self.validate_containers()?;
        self.validate_restrictions()?;
        self.validate_mounts()?;
        self.task.validate_runtime()?;
        self.validate_workplace()?;
        self.validate_project()?;
        self.validate_steps()?;
        self.validate_session()?;
        self.validate_pod()?;
        self.task.validate_network()?;
        self.validate_reach()?;
        self.validate_files()?;
        self.task.validate_ports()
    }

    fn validate_kind(&self) -> Validity {
        let is_service = self.kind() == JobKind::Service;
        let has_service_port = self.task.ports.iter().any(|port| port.service_port.is_some());
        require(is_service || !has_service_port, "ports.service_port", ONLY_FOR_SERVICES)?;
        for (field, is_set) in [
            ("volumes.from", self.task.borrowed_volumes().next().is_some()),
            ("sidecars.main", self.task.sidecars.iter().any(|sidecar| sidecar.main)),
        ] {
            require(!is_service || !is_set, field, NOT_FOR_SERVICES)?;
        }
        let Some(schedule) = self.schedule() else { return Ok(()) };
        let triggers =
            count(&[schedule.cron.is_some(), schedule.interval.is_some(), !schedule.parents.is_empty()]);
        require(triggers == 1, "schedule", "needs exactly one of cron, interval and parents")?;
        let has_time = schedule.start_within.as_ref().is_none_or(|time| time.0.as_secs() > 0);
        require(has_time, "schedule.start_within", "must be at least one second")?;
        require(
            !self.is_exclusive() || schedule.overlap != super::Overlap::Allow,
            "schedule.overlap",
            "cannot allow two runs of a single job, or of a job with a persistent volume",
        )?;
        require(self.lifecycle.after.is_empty(), "after", "is not for scheduled jobs: use schedule.parents")
    }

    fn validate_policies(&self) -> Validity {
        match &self.workload {
            Workload::Service(service) => self.validate_service(service)?,
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => Self::validate_batch(batch)?,
        }
        require(
            *self.lifecycle.restart.factor >= Scalar::from_units(1),
            "restart.factor",
            "must be at least 1",
        )?;
        let is_replaced =
            self.lifecycle.replace_after.is_some() && (self.lifecycle.single || self.task.disk().is_none());
        require(!is_replaced || !self.is_exclusive(), "replace_after", NEEDS_SECOND_COPY)
    }

    fn validate_service(&self, service: &ServiceSpec) -> Validity {
        if let Scale::Fixed(Some(instances)) = service.scale {
            require(instances <= MAX_INSTANCES, "instances", &format!("can be at most {MAX_INSTANCES}"))?;
            require(
                !self.lifecycle.single || instances <= 1,
                "instances",
                "can be at most 1 for a single job",
            )?;
        }
        if self.task.serves_actors() {
            let limit = format!(
                "can be at most {MAX_SERVICE_TASKS} for an actor service; give its tasks more resources instead"
            );
            match &service.scale {
                Scale::Fixed(instances) => {
                    require(*instances <= Some(MAX_SERVICE_TASKS), "instances", &limit)?
                }
                Scale::Auto(rules) => require(rules.max <= MAX_SERVICE_TASKS, "autoscale.max", &limit)?,
                Scale::EveryAgent => {}
            }
        }
        let update = &service.update;
        require(
            update.deadline.0 > update.min_healthy_time.0,
            "update.deadline",
            "must be longer than min_healthy_time",
        )?;
        require(
            !update.auto_promote || update.canaries > 0,
            "update.auto_promote",
            "has no effect without canaries",
        )?;
        let size = self.size() as usize;
        let retains_all =
            update.min_healthy.as_ref().is_some_and(|min| size > 0 && min.at_least(size) >= size);
        require(update.canaries == 0 || !self.is_exclusive(), "update.canaries", NEEDS_SECOND_COPY)?;
        require(!retains_all || !self.is_exclusive(), "update.min_healthy", NEEDS_SECOND_COPY)
    }

    fn validate_batch(batch: &BatchSpec) -> Validity {
        if let Some(gang) = &batch.gang {
            require((1..=MAX_NODES).contains(&gang.nodes), "nodes", &format!("must be 1 to {MAX_NODES}"))?;
        }
        let retry = &batch.retry;
        require(retry.retry_on.is_empty() || retry.retries > 0, "retry_on", "has no effect without retries")
    }

    fn validate_containers(&self) -> Validity {
        validate_container("", self.task.command.as_ref(), self.task.image.is_some(), &self.task.resources)?;
        require(
            self.task.args.is_empty() || self.task.command.is_none(),
            "args",
            "is for the entrypoint of an image: add the arguments to the command",
        )?;
        require(
            self.task.scripts.is_empty() || self.task.command.is_some(),
            "scripts",
            "need a command that runs them",
        )?;
        let is_script = |(name, text): (&String, &String)| {
            is_word(name) && protocol::private_text::marked(text).unwrap_or(text).len() <= MAX_SCRIPT_BYTES
        };
        require(
            self.task.scripts.iter().all(is_script),
            "scripts",
            &format!("need plain file names, and at most {MAX_SCRIPT_BYTES} bytes each"),
        )?;
        require(
            self.task.image.is_some() || self.task.docker.is_none(),
            "image",
            "is missing: 'docker' needs one",
        )?;
        let has_image = self.task.images().next().is_some();
        require(!self.task.force_pull || has_image, "force_pull", "needs an image")?;
        for (field, is_set) in
            [("pull_secret", self.task.pull_secret.is_some()), ("read_only", self.task.read_only)]
        {
            require(!is_set || has_image, field, "needs an image")?;
        }
        self.validate_volumes("volumes", &self.task.volumes)?;
        self.validate_bindings()?;
        self.task.validate_check("health", self.task.health.as_deref(), CheckEffect::Health)?;
        self.task.validate_check("readiness", self.readiness(), CheckEffect::Traffic)
    }

    fn validate_pod(&self) -> Validity {
        for (field, is_set) in
            [("ready", self.task.ready.is_some()), ("share_cgroups", self.task.share_cgroups)]
        {
            require(
                !is_set || !self.task.sidecars.is_empty(),
                field,
                "has no effect without sidecars: remove it",
            )?;
        }
        require(
            self.task.ready.is_none() || self.readiness().is_none(),
            "ready",
            "cannot be combined with 'readiness', because a task has only one such check",
        )?;
        self.task.validate_check("ready", self.task.ready.as_deref(), CheckEffect::Start)?;
        require(
            are_distinct(self.task.sidecars.iter().map(|sidecar| &sidecar.name)),
            "sidecars.name",
            "must be unique",
        )?;
        self.task.sidecars.iter().try_for_each(|sidecar| self.validate_sidecar(sidecar))
    }

    /// Checks that all volumes of a task can be on one agent.
    fn validate_bindings(&self) -> Validity {
        if self.task.disk().is_some() {
            let lasting =
                self.task.volumes.iter().filter(|volume| volume.is_per_instance() || volume.from.is_some());
            require(
                lasting.count() == 1,
                "volumes.profile",
                "must be the job's only volume with 'size' or 'from'",
            )?;
        }
        let mut lenders = self.task.volumes.iter().filter_map(|volume| volume.from.as_ref());
        let Some(first) = lenders.next() else { return Ok(()) };
        require(
            !first.job.is_empty() && !first.job.contains(['@', ':']) && first.job != self.name.base(),
            "volumes.from.job",
            "must name another job of the same team, without the team",
        )?;
        require(
            lenders.all(|other| other.job == first.job && other.instance == first.instance),
            "volumes.from",
            "must name the same job and instance in all volumes, because a task runs on one agent",
        )
    }
}

pub(super) fn validate_container(
    prefix: &str,
    command: Option<&CommandLine>,
    has_image: bool,
    size: &TaskSize,
) -> Validity {
    let is_runnable = match command {
        Some(CommandLine::Shell(text)) => !text.trim().is_empty(),
        Some(CommandLine::Words(words)) => !words.is_empty(),
        None => has_image,
    };
    require(is_runnable, &format!("{prefix}command"), "is missing: set a command, or an image that has one")?;
    let field = format!("{prefix}resources");
    require(
        *size.cpus > Scalar::ZERO && size.mem.amount() > Scalar::ZERO,
        &field,
        "need cpus and mem above zero",
    )?;
    require_at_most(size.custom.len(), MAX_LIST_ITEMS, &format!("{field}.custom"))?;
    let is_custom =
        |name: &String| is_word(name) && !["cpus", "mem", "disk", "gpus", "ports"].contains(&name.as_str());
    require(
        size.custom.keys().all(is_custom),
        &format!("{field}.custom"),
        "must name resources other than the standard ones",
    )
}
