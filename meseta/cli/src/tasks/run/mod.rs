//! `meseta run`: runs a command as a task on a cluster.

use std::process::ExitCode;
use std::time::Duration;

use nix::unistd::{Uid, User};
use protocol::wire::v1::{ContainerInfo, Secret, Volume, container_info, secret, volume};
use protocol::{Capability, CommandInfo, FrameworkInfo, KillPolicy, Role};
use scheduler_driver::SchedulerDriver;

use super::shared_flags::{CONTEXT_FLAG, LOG_DIR_FLAG, MASTER_FLAG, QUIET_FLAG};
use super::{Command, CommandError, daemon, environment, master_addresses, print_error, run_options};
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::run::{
    JobOptions, JobScheduler, JobSignals, JobSpec, PodSpec, Reporter, exit_status, pod_file, run_job,
};
use crate::{exit, master_client, runtime};

pub const COMMAND: Command = Command {
    name: "run",
    synopsis: "[flags] (--command=TEXT | [--] PROGRAM [ARGUMENT...])",
    actions: &[],
    summary: "run a command as a task on a cluster, and exit with its status",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    FlagGroup {
        title: "Task",
        flags: &[
            Flag::new(
                "command",
                FlagKind::Text("TEXT"),
                "Shell command to run, instead of a program and its arguments after the flags",
            ),
            Flag::new(
                "task_group",
                FlagKind::Text("FILE"),
                "File with a group of tasks to run together (a pod), instead of a command: TOML, or the JSON of Mesos",
            ),
            Flag::new(
                "name",
                FlagKind::Text("NAME"),
                "Name and ID of the task (default: the name of the program and a random suffix)",
            ),
            Flag::new("resources", FlagKind::Resources, "Resources of the task")
                .default_value("cpus:1;mem:128"),
            Flag::new(
                "env",
                FlagKind::Text("NAME=VALUE,..."),
                "Environment variables for the task; also as a JSON object",
            )
            .aliases(&["environment"])
            .short('e')
            .repeatable(),
            Flag::new(
                "secret_env",
                FlagKind::Text("NAME=SECRET,..."),
                "Environment variables with the values of secrets; 'meseta secret' manages them",
            ),
            Flag::new(
                "secret_volume",
                FlagKind::Text("PATH=SECRET,..."),
                "Files with the values of secrets, which only the task can read; relative paths are in its sandbox",
            ),
            Flag::new("instances", FlagKind::Number, "Number of tasks that run the command")
                .default_value("1"),
            Flag::new("role", FlagKind::Text("ROLE"), "Role of the framework").default_value("*"),
            Flag::new(
                "user",
                FlagKind::Text("USER"),
                "User that runs the command; in an image also UID:GID (default: that of the image, or your user name)",
            ),
            Flag::new(
                "kill_grace_period",
                FlagKind::Duration,
                "Time between SIGTERM and SIGKILL when the task is killed",
            )
            .default_value("3secs"),
        ],
    },
    run_options::FLAGS,
    super::run_container::FLAGS,
    FlagGroup {
        title: "Connection",
        flags: &[
            MASTER_FLAG,
            CONTEXT_FLAG,
            Flag::new(
                "master_timeout",
                FlagKind::Duration,
                "Exit if no leading master is found for this long at the start",
            )
            .default_value("30secs"),
            Flag::new(
                "failover_timeout",
                FlagKind::Duration,
                "Kill the task if this command was killed, or has no connection to the master, for this long",
            )
            .default_value("10mins"),
        ],
    },
    FlagGroup {
        title: "Logging",
        flags: &[
            Flag::new(
                "logging_level",
                FlagKind::Text("LEVEL"),
                "Log level, as for a master (default: WARNING)",
            ),
            Flag { help: "Print only the output of the task, and errors", ..QUIET_FLAG.short('q') },
            LOG_DIR_FLAG,
        ],
    },
    FlagGroup {
        title: "Flags of Mesos that are not supported",
        flags: &[Flag::unsupported("principal", &[], USE_TOKEN), Flag::unsupported("secret", &[], USE_TOKEN)],
    },
];

/// Advice for flags with a password.
const USE_TOKEN: &str =
    "Log in with a token instead: set MESETA_TOKEN, or write it to ~/.config/meseta/token";

/// Capabilities of the framework of a job.
pub(super) const CAPABILITIES: [Capability; 2] = [Capability::PartitionAware, Capability::GpuResources];

/// Label of the framework with the resources that it waits for, for `meseta why` and the web interface.
pub(super) const RESOURCES_LABEL: &str = "meseta.task_resources";

/// Maximum for `--instances`. Larger jobs need a framework of their own. Not in Mesos.
const MAX_INSTANCES: u64 = 100_000;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    // Scripts must be able to tell a wrong command line from a task that has failed with status 1.
    Ok(try_run(arguments).unwrap_or_else(|error| {
        print_error(COMMAND.name, &error.to_string());
        ExitCode::from(match exit::status_of(&error) {
            _ if error.is::<UsageError>() => exit::USAGE,
            exit::FAILED => exit_status::INTERNAL as u8,
            status => status,
        })
    }))
}

/// Error in the arguments that concerns no single flag.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UsageError(String);

fn try_run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let loaded = Flags::load("run", FLAGS, Positional::Trailing, arguments, &FlagSources::of_process());
    let flags = super::old_names::adapt_run(loaded)?;
    if flags.switch("detach") {
        return super::job::submit::detach(&flags);
    }
    let pod = task_group(&flags)?;
    let spec = job_spec(&flags)?;
    let masters = master_addresses(&flags, "master")?;
    let framework = framework_info(&flags, &spec)?;
    daemon::start_log(&flags, "run", daemon::JOB_LOG_LEVEL)?;
    let (scheduler, job) = JobScheduler::new(spec.attached());
    pod.into_iter().for_each(|pod| job.job.lock().set_pod(pod));
    let mut builder = SchedulerDriver::builder(scheduler, framework, &masters.join(","));
    if let Some(token) = master_client::token()? {
        builder = builder.token(token.clone());
    }
    let login = async { Ok::<_, CommandError>(master_client::certificate_for_driver(&masters).await) };
    if let Some(certificate) = runtime::block_on(login)? {
        builder = builder.certificate(certificate.clone());
    }
    let driver = builder.build().map_err(|error| flags.invalid("master", error.to_string()))?;
    let options = JobOptions {
        masters,
        master_timeout: flags.duration("master_timeout").unwrap_or(Duration::MAX),
        reporter: Reporter { all_states: !flags.switch("quiet") },
    };
    runtime::block_on(async {
        let signals = JobSignals::listen()?;
        driver.start();
        Ok(run_job(&driver, job, signals, options).await?)
    })
}

/// Reads `--task_group`, which like every flag may also be the content of a `file://` URL.
fn task_group(flags: &Flags) -> Result<Option<PodSpec>, FlagError> {
    let Some(value) = flags.text("task_group") else { return Ok(None) };
    let invalid = |problem: String| flags.invalid("task_group", problem);
    let of_tasks = "command resources cpus mem gpus cwd secret_volume image pull pull_secret read_only network publish volume";
    let conflict = of_tasks
        .split(' ')
        .find(|name| flags.origin(name) == Some("command line"))
        .map(|name| format!("--{name}"));
    if let Some(other) = conflict.or_else(|| flags.arguments.first().cloned()) {
        return Err(invalid(format!("the file describes the tasks; remove '{other}'")));
    }
    let text = match value.starts_with('{') || value.contains('\n') {
        true => value.to_owned(),
        false => std::fs::read_to_string(value).map_err(|error| invalid(error.to_string()))?,
    };
    pod_file::parse(&text).map(Some).map_err(invalid)
}

fn job_spec(flags: &Flags) -> Result<JobSpec, CommandError> {
    let (command, program) = match (flags.text("command"), flags.arguments.split_first()) {
        (None, None) if flags.is_set("task_group") => (CommandInfo::shell(""), "pod"),
        (Some(""), None) => return Err(flags.invalid("command", "the command is empty").into()),
        (None, Some((program, _))) if program.is_empty() => {
            return Err(UsageError("the name of the program is empty".into()).into());
        }
        (Some(text), None) => (CommandInfo::shell(text), "command"),
        (None, Some((program, _))) => {
            (CommandInfo::argv(program, flags.arguments.iter().cloned()), program.as_str())
        }
        (Some(_), Some((program, _))) => {
            let problem = format!("use either --command or a program ('{program}'), not both");
            return Err(UsageError(problem).into());
        }
        (None, None) if flags.is_set("image") => (CommandInfo::argv("", [""; 0]), "image"),
        (None, None) => {
            let problem = "nothing to run: use --command=TEXT, or -- PROGRAM [ARGUMENT...]";
            return Err(UsageError(problem.into()).into());
        }
    };
    let instances = flags.parsed("instances").unwrap_or(1);
    if !(1..=MAX_INSTANCES).contains(&instances) {
        return Err(flags.invalid("instances", format!("expected 1 to {MAX_INSTANCES}")).into());
    }
    let name = match flags.text("name") {
        Some(name) => name.to_owned(),
        None => {
            let program = program.rsplit('/').next().unwrap_or(program);
            format!("{program}-{:08x}", daemon::random_seed()? as u32)
        }
    };
    protocol::validate::task_id(&name.as_str().into())
        .map_err(|invalid| flags.invalid("name", invalid.to_string()))?;
    let mut resources = run_options::resources(flags)?;
    let mut command = environment::parse_variables(flags, "env")?
        .into_iter()
        .fold(command, |command, (name, value)| command.env(name, value));
    command = environment::parse_variables(flags, "secret_env")?
        .into_iter()
        .fold(command, |command, (name, secret)| command.secret_env(name, secret));
    run_options::refine(flags, &mut command)?;
    command.user = flags.text("user").map(Into::into);
    if command.user.as_deref().is_some_and(protocol::container::has_group) && !flags.is_set("image") {
        return Err(flags.invalid("user", "a group needs --image; name a user of the agents' hosts").into());
    }
    let grace_period = flags.duration("kill_grace_period").unwrap_or(Duration::from_secs(3));
    let role = Role::from(flags.text("role").unwrap_or(Role::DEFAULT));
    protocol::validate::role(&role).map_err(|invalid| flags.invalid("role", invalid.to_string()))?;
    Ok(JobSpec {
        name,
        command,
        container: super::run_container::describe(flags, secret_volumes(flags)?, &mut resources)?,
        resources,
        role,
        instances,
        kill_policy: KillPolicy { grace_period: Some(grace_period) },
        timeout: flags.duration("timeout"),
    })
}

/// Returns a container with the volumes of `--secret_volume`, if there are any.
fn secret_volumes(flags: &Flags) -> Result<Option<ContainerInfo>, FlagError> {
    let volume = |(container_path, name): (String, String)| {
        let reference = Some(secret::Reference { name, key: None });
        let secret = Secret { r#type: Some(secret::Type::Reference.into()), reference, value: None };
        let kind = Some(volume::source::Type::Secret.into());
        let source = volume::Source { r#type: kind, secret: Some(secret), ..Default::default() };
        Volume { mode: volume::Mode::Ro.into(), container_path, source: Some(source), ..Default::default() }
    };
    let volumes: Vec<_> =
        environment::parse_variables(flags, "secret_volume")?.into_iter().map(volume).collect();
    let kind = container_info::Type::Mesos.into();
    Ok((!volumes.is_empty()).then(|| ContainerInfo { r#type: kind, volumes, ..Default::default() }))
}

pub(super) fn framework_name(task: &str) -> String {
    format!("meseta run {task}")
}

fn framework_info(flags: &Flags, spec: &JobSpec) -> Result<FrameworkInfo, CommandError> {
    let mut framework = FrameworkInfo::new(framework_name(&spec.name));
    framework.user = match flags.text("user") {
        Some(user) => protocol::container::host_account(user).to_owned(),
        None => own_user()?,
    };
    // The task continues while its agent restarts, while it is unreachable, and while this command is disconnected.
    framework.checkpoint = true;
    framework.failover_timeout = flags.duration("failover_timeout").unwrap_or_default();
    framework.capabilities = CAPABILITIES.into();
    framework.roles = [spec.role.clone()].into();
    let needs = Some(spec.resources.to_string());
    framework.labels.push(protocol::Label { key: RESOURCES_LABEL.to_owned(), value: needs });
    framework.hostname = agent::edge::probe::hostname().ok();
    Ok(framework)
}

/// Returns the name of the user that runs this process.
pub(super) fn own_user() -> Result<String, UsageError> {
    let uid = Uid::effective();
    match User::from_uid(uid) {
        Ok(Some(user)) => Ok(user.name),
        _ => Err(UsageError(format!(
            "your user ID {uid} has no name; set --user to a user of the agents' hosts"
        ))),
    }
}
