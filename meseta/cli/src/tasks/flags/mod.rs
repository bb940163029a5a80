//! The job for a file and for flags, which override its fields.

use std::io::Read;
use std::path::Path;
use std::str::FromStr;

use jobs::spec::{
    CheckSpec, CommandLine, FetchSpec, JobKind, JobSpec, MAX_SCRIPT_BYTES, PortSpec, Schedule, VolumeSpec,
};
use protocol::Resources;
use protocol::resources::Value;
use protocol::wire::v1::volume::Mode;

use crate::commands::environment::parse_variables;
use crate::commands::{CommandError, random_seed, run_container, run_options};
use crate::exit::usage;
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

/// Maximum size of a job file, in bytes.
const MAX_FILE_BYTES: usize = 1 << 20;

const fn flag(name: &'static str, value: &'static str, help: &'static str) -> Flag {
    Flag::new(name, FlagKind::Text(value), help)
}

pub(super) const TASK: FlagGroup = FlagGroup {
    title: "Job",
    flags: &[
        flag("name", "NAME", "Name of the job (default: the name of the program and a random suffix)"),
        flag("command", "TEXT", "Shell command, instead of a program after --"),
        flag("image", "IMAGE", "Container image"),
        Flag::new("pull", FlagKind::Switch, "Check the tag for a newer build at each update and restart"),
        flag("pull_secret", "SECRET", "Secret with a login for the registry, as Docker's config.json"),
        Flag::new("read_only", FlagKind::Switch, "Make the image read-only, except /tmp and its volumes"),
        flag("volume", "SOURCE:PATH[:ro],...", "Mount a path of the agent's host, or 'tmpfs'").repeatable(),
        flag("network", "NAME", "Network of the container, such as bridge"),
        flag("cpus", "N", "CPUs of each task (default: 1 for batch jobs without a file, else 0.1)"),
        flag("mem", "SIZE", "Memory of each task (default: 128MB)"),
        flag("gpus", "N", "GPUs of each task"),
        Flag::new("resources", FlagKind::Resources, "Resources of each task: cpus, mem, disk, gpus"),
        flag("env", "NAME=VALUE,...", "Environment variables").short('e').repeatable(),
        flag("secret_env", "NAME=SECRET,...", "Environment variables with the values of secrets"),
        flag("file", "FILE|URL,...", "Files for the sandbox: local ones of up to 64KB, or URLs").repeatable(),
        flag(
            "cwd",
            "PATH",
            "Working directory on the agent (default: the sandbox, with a copy of a ./script)",
        ),
        flag("constraint", "TEXT,...", "Constraints such as 'rack == r1' or 'hostname UNIQUE'").repeatable(),
        flag("after", "[ok:|failed:|any:]JOB,...", "Jobs to wait for").aliases(&["dependency"]).repeatable(),
        flag("priority", "N", "Your jobs with a higher priority start first"),
        flag("role", "ROLE", "Role whose resources the job uses"),
        flag(
            "user",
            "USER",
            "User that runs the tasks; in an image also UID:GID (default: that of the image, or your user name)",
        ),
    ],
};

pub(super) const BATCH: FlagGroup = FlagGroup {
    title: "Batch and scheduled jobs",
    flags: &[
        flag(
            "array",
            "INDICES",
            "Run a task for each index in MESETA_INDEX; 0-499%20 runs at most 20 at once",
        ),
        flag("nodes", "N", "Start one task on each of N agents together").short('N'),
        flag("retries", "N", "Further attempts after a failure"),
        flag("time_limit", "DURATION", "Kill a task after this time, such as 90m"),
        flag("cron", "EXPRESSION", "Run at these times, such as '20 2 * * *'"),
        flag("every", "INTERVAL", "Run now, and then with this period, such as 15m"),
        flag("time_zone", "ZONE", "Time zone of the schedule (default: UTC)"),
    ],
};

pub(super) const SERVICE: FlagGroup = FlagGroup {
    title: "Services",
    flags: &[
        flag("instances", "N", "Keep this many tasks running"),
        flag(
            "publish",
            "PORT[:CONTAINER_PORT],...",
            "Ports at 'meseta lb'. A task listens on $PORT, or on the container port",
        )
        .short('p')
        .repeatable(),
        flag("health", "PATH", "HTTP path of the health check (default with --publish: a TCP check)"),
    ],
};

fn read_text(source: impl Read, max_bytes: usize) -> std::io::Result<String> {
    let text = std::io::read_to_string(source.take(max_bytes as u64 + 1))?;
    if text.len() > max_bytes {
        Err(std::io::Error::other(format!("it has more than {max_bytes} bytes")))
    } else {
        Ok(text)
    }
}

/// Reads a job file; `-` is the standard input.
pub(super) fn read(path: &str) -> Result<JobSpec, CommandError> {
    let text = match path {
        "-" => read_text(std::io::stdin(), MAX_FILE_BYTES),
        _ => std::fs::File::open(path).and_then(|file| read_text(file, MAX_FILE_BYTES)),
    };
    let text = text.map_err(|error| {
        usage(format!("cannot read the job file {path}: {error}; put -- before a command"))
    })?;
    if text.starts_with("#!") {
        return Err(usage(format!("{path} is a script, not a job file; put -- before it")));
    }
    JobSpec::parse(&text).map_err(|error| usage(format!("{path}: {error}")))
}

fn parse<T: FromStr<Err: ToString>>(flags: &Flags, name: &'static str, text: &str) -> Result<T, FlagError> {
    text.parse().map_err(|error: T::Err| flags.invalid(name, error.to_string()))
}

fn set<T: FromStr<Err: ToString>>(flags: &Flags, name: &'static str, field: &mut T) -> Result<(), FlagError> {
    flags.text(name).map_or(Ok(()), |text| parse(flags, name, text).map(|value| *field = value))
}

fn set_optional<T: FromStr<Err: ToString>>(
    flags: &Flags,
    name: &'static str,
    field: &mut Option<T>,
) -> Result<(), FlagError> {
    flags.text(name).map_or(Ok(()), |text| parse(flags, name, text).map(|value| *field = Some(value)))
}

/// Applies the flags of `meseta submit` to a job, which is empty if there is no file.
pub(super) fn with_flags(
    mut spec: JobSpec,
    flags: &Flags,
    program: &[String],
) -> Result<JobSpec, CommandError> {
    set_optional(flags, "array", &mut spec.array)?;
    set_optional(flags, "nodes", &mut spec.nodes)?;
    set_optional(flags, "time_limit", &mut spec.time_limit)?;
    set_optional(flags, "instances", &mut spec.instances)?;
    set(flags, "retries", &mut spec.retries)?;
    set(flags, "priority", &mut spec.priority)?;
    for text in flags.list("constraint") {
        spec.constraints.push(parse(flags, "constraint", text)?);
    }
    for text in flags.list("after") {
        spec.after.push(parse(flags, "after", text)?);
    }
    let mut schedule = spec.schedule.take().unwrap_or_default();
    set_optional(flags, "cron", &mut schedule.cron)?;
    set_optional(flags, "every", &mut schedule.interval)?;
    set_optional(flags, "time_zone", &mut schedule.time_zone)?;
    spec.schedule = (schedule != Schedule::default()).then_some(schedule);
    for text in flags.list("publish") {
        let mut numbers = text.splitn(2, ':').map(|number| parse(flags, "publish", number));
        let (service_port, container_port) = (numbers.next().transpose()?, numbers.next().transpose()?);
        spec.network = spec.network.or(container_port.map(|_| "bridge".to_owned()));
        spec.ports.push(PortSpec { service_port, container_port, ..PortSpec::default() });
        spec.health.get_or_insert_default();
    }
    if let Some(path) = flags.text("health") {
        spec.health = Some(CheckSpec { http: Some(path.to_owned()), ..spec.health.unwrap_or_default() });
    }
    complete(spec, flags, program)
}

/// Returns the batch job for the flags of `meseta run`.
pub(super) fn of_run(flags: &Flags) -> Result<JobSpec, CommandError> {
    let is_known = |name| TASK.flags.iter().any(|flag| flag.name == name) || RUN_FLAGS.contains(&name);
    if let Some((name, _)) =
        flags.all().find(|(name, _)| flags.origin(name) == Some("command line") && !is_known(*name))
    {
        return Err(flags
            .invalid(name, "it does not work with --detach; use a job file and 'meseta submit'")
            .into());
    }
    let seconds = |name| {
        flags.duration(name).map(|time| parse(flags, name, &time.as_secs_f64().to_string())).transpose()
    };
    let count = flags.parsed::<i64>("instances").filter(|count| *count != 1);
    let secret = |(path, name)| VolumeSpec { path, secret: Some(name), ..VolumeSpec::default() };
    let spec = JobSpec {
        array: count.map(|count| parse(flags, "instances", &format!("0-{}", count - 1))).transpose()?,
        time_limit: seconds("timeout")?,
        kill_grace: seconds("kill_grace_period")?,
        volumes: parse_variables(flags, "secret_volume")?.into_iter().map(secret).collect(),
        ..JobSpec::default()
    };
    complete(spec, flags, &flags.arguments)
}

/// The flags of `meseta run` that apply to a detached job, besides those of [`TASK`].
const RUN_FLAGS: [&str; 9] = [
    "detach",
    "instances",
    "timeout",
    "kill_grace_period",
    "secret_volume",
    "master",
    "context",
    "master_timeout",
    "quiet",
];

fn complete(mut spec: JobSpec, flags: &Flags, program: &[String]) -> Result<JobSpec, CommandError> {
    if spec.kind.is_none() && (spec.instances.is_some() || !spec.ports.is_empty()) {
        spec.kind = Some(JobKind::Service);
    } else if spec.kind.is_none() {
        spec.kind = Some(if spec.schedule.is_some() { JobKind::Scheduled } else { JobKind::Batch });
        spec.resources.cpus = "1".parse()?;
    }
    set_container(&mut spec, flags)?;
    set_optional(flags, "role", &mut spec.role)?;
    set(flags, "name", &mut spec.name)?;
    set(flags, "user", &mut spec.user)?;
    set_resources(&mut spec, flags)?;
    spec.env.extend(parse_variables(flags, "env")?);
    spec.secrets.extend(parse_variables(flags, "secret_env")?);
    for file in flags.list("file") {
        let uri =
            run_options::uri(file).map_err(|problem| flags.invalid("file", format!("{file}: {problem}")))?;
        spec.fetch.push(FetchSpec {
            uri: uri.value,
            executable: uri.executable,
            output_file: uri.output_file,
            ..FetchSpec::default()
        });
    }
    match (flags.text("command"), program) {
        (Some(_), [_, ..]) => return Err(usage("use either --command or a program, not both")),
        (Some(text), []) => spec.command = Some(CommandLine::Shell(text.to_owned())),
        (None, [first, rest @ ..]) => {
            spec.command = Some(CommandLine::Words([&[locate(&mut spec, first)?], rest].concat()))
        }
        (None, []) if spec.command.is_none() && spec.image.is_none() => {
            return Err(usage("expected a job file, or -- and a command"));
        }
        (None, []) => {}
    }
    if spec.name.is_empty() {
        let source = program
            .first()
            .or(spec.image.as_ref())
            .and_then(|path| path.rsplit('/').next())
            .unwrap_or_default();
        let stem = source
            .split(|letter: char| !letter.is_ascii_alphanumeric())
            .find(|word| !word.is_empty())
            .unwrap_or("job");
        spec.name = format!("{stem:.40}-{:08x}", random_seed()? as u32);
    }
    spec.validate().and_then(|()| spec.validate_effects()).map_err(usage)?;
    Ok(spec)
}

fn set_container(spec: &mut JobSpec, flags: &Flags) -> Result<(), FlagError> {
    for (name, field) in [
        ("image", &mut spec.image),
        ("network", &mut spec.network),
        ("cwd", &mut spec.cwd),
        ("pull_secret", &mut spec.pull_secret),
    ] {
        set_optional(flags, name, field)?;
    }
    spec.network.take_if(|name| name == "host");
    spec.force_pull |= flags.switch("pull");
    spec.read_only |= flags.switch("read_only");
    for text in flags.list("volume") {
        let volume = run_container::volume(text)
            .ok_or_else(|| flags.invalid("volume", "expected SOURCE:PATH[:ro]"))?;
        let (tmpfs, read_only) = (volume.host_path.is_none(), volume.mode() == Mode::Ro);
        spec.volumes.push(VolumeSpec {
            path: volume.container_path,
            host_path: volume.host_path,
            tmpfs,
            read_only,
            ..VolumeSpec::default()
        });
    }
    Ok(())
}

fn set_resources(spec: &mut JobSpec, flags: &Flags) -> Result<(), CommandError> {
    let size = &mut spec.resources;
    for resource in Resources::parse(flags.text("resources").unwrap_or_default())? {
        let amount =
            if let Value::Scalar(amount) = resource.value { amount.to_string() } else { String::new() };
        match &*resource.name {
            "cpus" => size.cpus = parse(flags, "resources", &amount)?,
            "mem" => size.mem = parse(flags, "resources", &amount)?,
            "disk" => size.disk = parse(flags, "resources", &amount)?,
            "gpus" => size.gpus = parse(flags, "resources", &amount)?,
            name => return Err(flags.invalid("resources", format!("unknown resource '{name}': expected cpus, mem, disk or gpus; a job file can name others")).into()),
        }
    }
    set(flags, "cpus", &mut size.cpus)?;
    set(flags, "mem", &mut size.mem)?;
    Ok(set(flags, "gpus", &mut size.gpus)?)
}

/// Returns the path by which the task finds a program. A script with a relative path is copied now, as `sbatch` does. Another local
/// program must be on a file system that the agents share.
fn locate(spec: &mut JobSpec, program: &str) -> Result<String, CommandError> {
    let path = Path::new(program);
    if !program.contains('/') || path.is_absolute() || spec.cwd.is_some() {
        return Ok(program.to_owned());
    }
    let file = match std::fs::File::open(path) {
        Ok(file) => file,
        Err(_) if spec.image.is_some() || !spec.fetch.is_empty() => return Ok(program.to_owned()),
        Err(error) => return Err(usage(format!("{program}: {error}"))),
    };
    Ok(match (read_text(file, MAX_SCRIPT_BYTES), path.file_name().map(|name| name.to_string_lossy())) {
        (Ok(text), Some(name)) if !text.contains('\0') => {
            spec.scripts.insert(name.to_string(), text);
            format!("./{name}")
        }
        _ => std::path::absolute(path)?.to_string_lossy().into_owned(),
    })
}
