//! Remedies for typing errors, and for the spellings of Compose, Kubernetes, Nomad and Slurm.

use protocol::Scalar;
use serde_json::Value;

use super::FileProblem;
use super::limits::MAX_NAME_BYTES;
use super::nesting::from_toml;
use super::shape::FieldShape;

/// Fields of other tools, and their counterpart in a job file.
pub(super) struct FieldHabit {
    /// The tables in which people write the fields, separated by spaces. Empty for the job itself.
    pub(super) tables: &'static str,
    /// The foreign names, separated by spaces.
    pub(super) names: &'static str,
    pub(super) example: &'static str,
    note: Option<&'static str>,
}

const fn habit(names: &'static str, example: &'static str) -> FieldHabit {
    FieldHabit { tables: "", names, example, note: None }
}

impl FieldHabit {
    const fn within(self, tables: &'static str) -> Self {
        Self { tables, ..self }
    }

    const fn note(self, note: &'static str) -> Self {
        Self { note: Some(note), ..self }
    }

    fn field(&self) -> &'static str {
        self.example.split([' ', '.']).next().unwrap_or_default()
    }

    fn remedy(&self) -> String {
        let note = self.note.map(|note| format!("; {note}")).unwrap_or_default();
        format!("use '{}', as in {}{note}", self.field(), self.example)
    }
}

pub(super) const FIELD_HABITS: &[FieldHabit] = &[
    habit("replicas count scale deploy", "instances = 3"),
    habit("id job job_name container_name metadata", r#"name = "web""#),
    habit("kind", r#"type = "service""#).note(r#"the other types are "batch" and "scheduled""#),
    habit("cmd entrypoint script run exec wrap", r#"command = "./serve --verbose""#),
    habit("environment env_file env_vars export variables", r#"env = { MODE = "test" }"#),
    habit("vault env_from secret", r#"secrets = { DB_PASSWORD = "db" }"#)
        .note("'meseta secret set db' stores the value"),
    habit("working_dir workdir chdir", r#"cwd = "/srv/app""#),
    habit("cpu cpus cores cpus_per_task", "resources.cpus = 0.5").note("the number counts cores"),
    habit("mem memory mem_reservation mem_per_cpu", r#"resources.mem = "512MB""#)
        .note("the size applies to each task"),
    habit("mem_limit memory_max", r#"limits.mem = "1GB""#),
    habit("gpu gpus gres gpus_per_node gpus_per_task", "resources.gpus = 1"),
    habit("port expose publish port_mappings", r#"ports = [{ name = "http" }]"#)
        .note("the task finds the number in $PORT"),
    habit("networks network_mode", r#"network = "bridge""#),
    habit("volume mounts volume_mount volume_mounts", r#"volumes = [{ path = "/data", size = "1GB" }]"#),
    habit("healthcheck health_checks check checks liveness_probe", r#"health = { http = "/" }"#),
    habit("readiness_probe", r#"readiness = { http = "/ready" }"#),
    habit("depends_on dependency dependencies needs", r#"after = ["db"]"#),
    habit("node_selector constraint datacenters nodelist placement", r#"constraints = ["rack == r1"]"#),
    habit("affinity", r#"prefer = ["rack == r1"]"#),
    habit("spread topology_spread_constraints", r#"constraints = ["rack GROUP_BY"]"#),
    habit("account", r#"queue.account = "grant42""#),
    habit("namespace", r#"team = "ml""#),
    habit("partition", r#"queue.partitions = ["gpu"]"#),
    habit("ntasks", "steps.tasks = 4").note("a job with steps also needs 'nodes'"),
    habit("qos", r#"queue.qos = "long""#),
    habit("priority_class_name", r#"class = "urgent""#),
    habit("time timeout walltime active_deadline_seconds", r#"time_limit = "1h30m""#),
    habit("completions parallelism", r#"array = "0-99%10""#)
        .note("use 'nodes' for tasks that must start together"),
    habit("backoff_limit restart_policy reschedule requeue attempts", "retries = 3")
        .note("a service restarts without a limit unless it sets 'restart.attempts'"),
    habit("mode global system daemon", "every_agent = true"),
    habit("prestart release_command lifecycle", r#"before_update = { command = "./migrate" }"#),
    habit("periodic cron", r#"schedule = { cron = "30 2 * * *" }"#)
        .note(r#"the type of the job must be "scheduled""#),
    habit("stop_grace_period kill_timeout termination_grace_period_seconds", r#"kill_grace = "30s""#),
    habit("strategy update_config", "update = { max_surge = 1 }"),
    habit("pull_policy image_pull_policy", "force_pull = true"),
    habit("image_pull_secrets", r#"pull_secret = "registry""#),
    habit("build", r#"image = "nginx:1.27""#)
        .note("push your image to a registry, or let 'meseta up' build it from a Compose file"),
    habit("driver config container", r#"image = "nginx:1.27""#)
        .note("a job without an image runs on the files of its agent"),
    habit(
        "template templates configs",
        r#"files = [{ path = "app.conf", content = "port={{ env.PORT }}", template = true }]"#,
    ),
    habit("artifact uris", r#"fetch = [{ uri = "https://example.com/app.tar.gz" }]"#),
    habit("meta annotations tags", r#"labels = { tier = "web" }"#),
    habit("mail_user mail_type", r#"notify = [{ to = "ann@example.com" }]"#),
    habit("output error logging", r#"streams = { stdout = "%x-%j.out" }"#)
        .note("or remove the field, because 'meseta logs' shows all output"),
    habit("containers init_containers", r#"sidecars = [{ name = "proxy", image = "envoy" }]"#)
        .note("the main container is the job itself"),
    habit("jobs services group task spec api_version version", r#"name = "web""#)
        .note("a file describes one job, with its fields at the top; 'meseta up' starts several"),
    habit("cpu cores", "cpus = 0.5")
        .within("resources limits")
        .note("the number counts cores, not MHz or millicores"),
    habit("memory memory_mb ram", r#"mem = "512MB""#).within("resources limits"),
    habit("requests reservations", "cpus = 0.5")
        .within("resources")
        .note("the fields of 'resources' are the requests"),
    habit("gpu gres device nvidia.com/gpu", "gpus = 1").within("resources"),
    habit("storage ephemeral_storage", r#"disk = "1GB""#).within("resources"),
    habit("target target_port to", "container_port = 80").within("ports"),
    habit("published port", "service_port = 8080").within("ports").note("every host serves that port"),
    habit("static node_port", "host_port = 31080").within("ports"),
    habit("target destination mount_path container_path", r#"path = "/data""#).within("volumes"),
    habit("source", r#"host_path = "/srv/data""#)
        .within("volumes")
        .note("use 'size' instead for a persistent volume"),
    habit("path http_get url", r#"http = "/health""#).within("health readiness ready"),
    habit("test exec cmd", r#"command = "pg_isready""#).within("health readiness ready"),
    habit("period_seconds", r#"interval = "10s""#).within("health readiness ready"),
    habit("initial_delay_seconds", r#"delay = "10s""#).within("health readiness ready"),
    habit("retries failure_threshold", "failures = 3").within("health"),
    habit("start_period", r#"grace = "1m""#).within("health"),
    habit("max_parallel parallelism", "max_surge = 1").within("update"),
    habit("max_unavailable", r#"min_healthy = "75%""#)
        .within("update")
        .note("this counts the instances that stay ready"),
    habit("canary", "canaries = 1").within("update"),
    habit("auto_revert failure_action", "auto_rollback = true").within("update"),
    habit("prohibit_overlap concurrency_policy", r#"overlap = "skip""#).within("schedule"),
    habit("suspend", "paused = true").within("schedule"),
];

/// Returns the same text for `workingDir`, `working-dir` and `working_dir`.
fn letters(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).take(MAX_NAME_BYTES).collect::<String>().to_lowercase()
}

/// Returns the remedy for an unknown field. `table` is the path of its table, which is empty for the job itself.
pub(super) fn field_remedy(table: &str, shape: FieldShape, name: &str) -> String {
    let typed = letters(name);
    let habit_in = |table: &str| {
        let mut habits = FIELD_HABITS.iter().filter(|habit| habit.tables.split(' ').any(|one| one == table));
        habits.find(|habit| habit.names.split(' ').any(|one| letters(one) == typed))
    };
    let own = habit_in(table.trim_start_matches("sidecars").trim_start_matches('.'));
    if let Some(habit) = own.filter(|habit| shape.field(habit.field()).is_some()) {
        return habit.remedy();
    }
    let distance = |known: &str| strsim::osa_distance(&letters(known), &typed);
    let closest = shape.names().min_by_key(|known| distance(known));
    if let Some(known) = closest.filter(|known| distance(known) <= typed.len() / 3) {
        return format!("did you mean '{known}'?");
    }
    if FieldShape::of_job().field(name).is_some() {
        return format!("'{name}' is a field of the job itself, so move it above the first [table]");
    }
    if let Some(habit) = habit_in("") {
        return format!("above the first [table], {}", habit.remedy());
    }
    if !table.is_empty() {
        return format!("the fields of '{table}' are {}", shape.names().collect::<Vec<_>>().join(", "));
    }
    let has_field =
        |table: &&str| shape.field(table).is_some_and(|inner| inner.names().any(|one| one == name));
    match shape.names().find(has_field) {
        Some(table) => format!("move it into the table [{table}]"),
        None => "remove it; 'meseta job schema' describes all fields".to_owned(),
    }
}

/// Returns the remedy for a value that a field does not accept.
pub(super) fn value_remedy(field: &str, value: &Value) -> Option<String> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let field = field.trim_start_matches("sidecars.");
    let specific = match field {
        "resources.cpus" | "limits.cpus" => millicores(&text),
        "ports" => port_mapping(&text),
        "volumes" => value.as_str().and_then(mount),
        "ports.route" if value.is_string() => Some(format!("write route = {{ hosts = [{value}] }}")),
        "time_limit" => clock_time(&text),
        "schedule" if value.is_string() => Some(format!("write schedule = {{ cron = {value} }}")),
        "restart" => Some("remove it, because services always restart by default; restart = { attempts = 3 } limits that".to_owned()),
        "type" => Some(
            r#"write "service" to run until stopped, "batch" to run once, or "scheduled" to run at certain times"#
                .to_owned(),
        ),
        _ => None,
    };
    specific.or_else(|| {
        let mut examples = FIELD_HABITS.iter().map(|habit| habit.example);
        let example = examples.find(|example| example.starts_with(&format!("{field} = ")))?;
        example.contains('{').then(|| format!("write it as in {example}"))
    })
}

fn millicores(text: &str) -> Option<String> {
    let millis: u32 = text.strip_suffix('m')?.parse().ok()?;
    Some(format!("CPUs are counted in cores, so write cpus = {}", Scalar::from_millis(millis.into())))
}

/// Translates Compose's `8080:80/udp`, or a single number.
fn port_mapping(text: &str) -> Option<String> {
    let protocol = if text.ends_with("/udp") { r#", protocol = "udp""# } else { "" };
    let mut numbers = text.split('/').next()?.rsplit(':').map(str::parse::<u16>);
    let inner = numbers.next()?.ok()?;
    let outer = numbers.next().unwrap_or(Ok(inner)).ok()?;
    Some(format!(
        "write ports = [{{ service_port = {outer}, container_port = {inner}{protocol} }}] and network = \"cluster\"\n\
         every agent then serves the port {outer}"
    ))
}

/// Translates Compose's `SOURCE:PATH:ro`.
fn mount(text: &str) -> Option<String> {
    let mut parts = text.split(':');
    let source = parts.next()?;
    let path = Value::from(parts.next()?);
    let mode = if parts.next() == Some("ro") { ", read_only = true" } else { "" };
    Some(if source.starts_with('/') {
        format!("write {{ path = {path}, host_path = {}{mode} }}", Value::from(source))
    } else if source.starts_with('.') {
        format!(
            "write {{ path = {path}, local = {}, read_only = true }} to upload these files",
            Value::from(source)
        )
    } else if source.starts_with('~') {
        format!("write {{ path = {path}, host_path = \"/...\"{mode} }}, with an absolute path on the agent")
    } else {
        format!("write {{ path = {path}, name = {}{mode} }} for a persistent volume", Value::from(source))
    })
}

/// Translates Slurm's `DAYS-HOURS:MINUTES:SECONDS`.
fn clock_time(text: &str) -> Option<String> {
    let parts: Vec<u32> = text.split(['-', ':']).map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let units = if text.contains('-') { "dhms" } else { "hms".get(3_usize.checked_sub(parts.len())?..)? };
    let amounts = parts.iter().zip(units.chars()).filter(|(amount, _)| **amount > 0);
    let words: Vec<String> = amounts.map(|(amount, unit)| format!("{amount}{unit}")).collect();
    (parts.len() > 1).then(|| format!("write time_limit = \"{}\"", words.concat()))
}

/// Recognizes the file of another tool in a text that is neither TOML nor JSON.
pub(super) fn foreign_format(text: &str) -> Option<FileProblem> {
    let signs = [
        ("services:", "a Compose file"),
        ("apiVersion:", "a manifest of Kubernetes"),
        ("job \"", "a job of Nomad"),
        ("#SBATCH", "a script for Slurm"),
    ];
    // A job file can contain any of them in a string of several lines.
    let head = text.split("\"\"\"").next()?.split("'''").next()?;
    signs.into_iter().find_map(|(sign, format)| {
        let start = if head.starts_with(sign) { 0 } else { head.find(&format!("\n{sign}"))? + 1 };
        let message = format!("this looks like {format}, but a job file is TOML or JSON");
        let remedy = if sign == "services:" {
            "start it with 'meseta up FILE'"
        } else {
            "'meseta job init' writes a file to start from, and 'meseta help jobs/job-files' translates the fields"
        };
        Some(FileProblem::new(text, Some(start..start + sign.len()), &message, Some(remedy.to_owned())))
    })
}

/// Repairs a line that has the colon of YAML, or a string without quotes.
pub(super) fn syntax_remedy(line: &str) -> Option<String> {
    let is_toml = |line: &str| from_toml::<toml::Table>(line).is_ok();
    let (name, value) = line.split(" #").next()?.split_once(['=', ':']).filter(|_| !is_toml(line))?;
    let value = value.trim();
    let is_bare = !value.is_empty() && !value.starts_with(['"', '\'', '[', '{']);
    let values = [value.to_owned()].into_iter().chain(is_bare.then(|| Value::from(value).to_string()));
    let repaired = values.map(|value| format!("{} = {value}", name.trim())).find(|line| is_toml(line))?;
    Some(format!("write {repaired}"))
}
