//! `meseta exec` and `meseta attach`: run a command in the container of a task, or connect to the task itself.

use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use protocol::CommandInfo;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::v1::agent::{Call, Response};
use protocol::wire::{self, Format, convert, v1};

use super::leader::{CONNECTION_FLAGS, client, load_flags};
use super::{Command, CommandError, daemon, environment, print_progress};
use crate::console::{ConsoleEnd, RemoteConsole, call_of, window_size};
use crate::exit::{self, ExitError, not_found, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{ContainerEndpoint, MasterClient};
use crate::run::exit_status::SIGNALED;
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskEntry};

pub const COMMAND: Command = Command {
    name: "exec",
    synopsis: "[-it] [flags] TASK [--] PROGRAM [ARGUMENT...]",
    actions: &[],
    summary: "run a command in the container of a task, and exit with its status",
    flags: &[SESSION_FLAGS, CONNECTION_FLAGS],
    hidden: false,
    run: exec,
};

pub const ATTACH: Command = Command {
    name: "attach",
    synopsis: "TASK [flags]",
    actions: &[],
    summary: "connect to the output or the terminal of a task",
    flags: &[ATTACH_FLAGS, CONNECTION_FLAGS],
    hidden: false,
    run: attach,
};

const SESSION_FLAGS: FlagGroup = FlagGroup {
    title: "Session",
    flags: &[
        Flag::new("interactive", FlagKind::Switch, "Pass the standard input to the command").short('i'),
        Flag::new("tty", FlagKind::Switch, "Give the command a terminal").short('t'),
        Flag::new(
            "env",
            FlagKind::Text("NAME=VALUE,..."),
            "Environment variables in addition to those of the task",
        )
        .short('e')
        .repeatable(),
        Flag::new("user", FlagKind::Text("USER"), "User that runs the command (default: that of the task)")
            .short('u'),
        FRAMEWORK_FLAG,
        VIA_FLAG,
    ],
};

const ATTACH_FLAGS: FlagGroup = FlagGroup {
    title: "Attach",
    flags: &[
        Flag::new(
            "stdin",
            FlagKind::Switch,
            "Pass the standard input to the task's terminal; Ctrl-P Ctrl-Q detaches",
        )
        .default_value("true"),
        FRAMEWORK_FLAG,
        VIA_FLAG,
    ],
};

const VIA_FLAG: Flag = Flag::new(
    "via",
    FlagKind::Text("agent|master"),
    "Route of the connection (default: to the agent, or through the master if that fails)",
);

/// Exit status if the command cannot be started. Source: POSIX shells.
const NOT_STARTED: u8 = 127;
/// Maximum size of the response with an exit status, in bytes. Not in Mesos.
const MAX_RESULT_BYTES: u64 = 1 << 20;

fn exec(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let (own, program) = arguments.split_at(super::grammar::own_arguments(&COMMAND, arguments).len());
    let mut flags = load_flags(&COMMAND, own)?;
    flags.arguments.extend_from_slice(program.strip_prefix(&["--".to_owned()]).unwrap_or(program));
    let [name, program, ..] = &flags.arguments[..] else {
        return Err(usage("expected a task and a program, such as 'meseta exec -it web -- sh'"));
    };
    let has_terminal = flags.switch("tty");
    let mut command = CommandInfo::argv(program, &flags.arguments[1..]);
    if has_terminal {
        command = command.env("TERM", std::env::var("TERM").unwrap_or_else(|_| "xterm".to_owned()));
    }
    command.environment.0.extend(environment::parse_variables(&flags, "env")?);
    command.user = flags.text("user").map(Into::into);

    let (_, endpoint, parent) = locate(&flags, &mut client(&flags)?, name)?;
    let container_id = v1::ContainerId {
        value: format!("exec-{:016x}", daemon::random_seed()?),
        parent: Some(Box::new(parent)),
    };
    let launch_nested_container_session = Some(call::LaunchNestedContainerSession {
        container_id: container_id.clone(),
        command: Some(convert::command_to_wire(&command)),
        container: has_terminal.then(|| v1::ContainerInfo {
            r#type: v1::container_info::Type::Mesos.into(),
            tty_info: Some(v1::TtyInfo { window_size: window_size() }),
            ..Default::default()
        }),
    });
    let launched = endpoint
        .call(&Call { launch_nested_container_session, ..call_of(Type::LaunchNestedContainerSession) });
    let output = launched.map_err(|error| match error.status {
        exit::NOT_FOUND | exit::DENIED | exit::UNREACHABLE => error,
        _ => ExitError::new(NOT_STARTED, error.to_string()),
    })?;
    let console = RemoteConsole {
        endpoint,
        container_id,
        has_input: flags.switch("interactive"),
        has_terminal,
        is_session: true,
    };
    finish(runtime::block_on(console.run(output))?, || session_status(&console))
}

fn attach(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&ATTACH, arguments)?;
    let [name] = &flags.arguments[..] else { return Err(usage("expected one task; 'meseta ps' lists them")) };
    let mut client = client(&flags)?;
    let (task, endpoint, container_id) = locate(&flags, &mut client, name)?;
    let attach_container_output = Some(call::AttachContainerOutput { container_id: container_id.clone() });
    let output = endpoint.call(&Call { attach_container_output, ..call_of(Type::AttachContainerOutput) })?;
    let mut console =
        RemoteConsole { endpoint, container_id, has_input: false, has_terminal: true, is_session: false };
    if flags.switch("stdin") {
        let checked = console.check_input();
        console.has_input = checked.is_ok();
        let note = checked.map_or_else(
            |error| format!("showing only the output. {error}"),
            |()| "Ctrl-P Ctrl-Q detaches".into(),
        );
        print_progress(ATTACH.name, &note);
    }
    finish(runtime::block_on(console.run(output))?, || runtime::block_on(task_status(&mut client, &task)))
}

/// Finds a running task, the way to its agent, and its container.
fn locate(
    flags: &Flags,
    client: &mut MasterClient,
    name: &str,
) -> Result<(TaskEntry, ContainerEndpoint, v1::ContainerId), CommandError> {
    let via = flags.text("via");
    if !matches!(via, None | Some("agent" | "master")) {
        return Err(flags.invalid("via", "expected agent or master").into());
    }
    let task = runtime::block_on(tasks::find_one(client, name, flags.text("framework")))?;
    let container_id =
        wire::decode::<v1::ContainerId>(Format::Json, task.container_id.to_string().as_bytes());
    let (true, Ok(container_id), Some(address)) = (task.is_active(), container_id, &task.agent_address)
    else {
        return Err(not_found(format!(
            "task {} is not running: its state is {}",
            task.id,
            task.short_state()
        )));
    };
    let through_master = || ContainerEndpoint::through_master(client, &task.agent_id);
    let endpoint = match via {
        Some("master") => through_master()?,
        Some(_) => ContainerEndpoint::direct(address).or_else(|error| {
            let log_in =
                async { Ok::<_, CommandError>(client.log_in_at(std::slice::from_ref(address)).await) };
            if error.status == crate::exit::DENIED && runtime::block_on(log_in)? {
                return ContainerEndpoint::direct(address);
            }
            Err(error)
        })?,
        None => ContainerEndpoint::direct(address).or_else(|_| through_master())?,
    };
    Ok((task, endpoint, container_id))
}

fn finish(
    end: ConsoleEnd,
    status: impl FnOnce() -> Result<i32, CommandError>,
) -> Result<ExitCode, CommandError> {
    let status = match end {
        ConsoleEnd::Exited => status()?,
        ConsoleEnd::Detached => 0,
        ConsoleEnd::Interrupted(signal) => SIGNALED + signal as i32,
        ConsoleEnd::Failed(error) => return Err(error.into()),
    };
    Ok(u8::try_from(status).unwrap_or(exit::FAILED).into())
}

fn session_status(console: &RemoteConsole) -> Result<i32, CommandError> {
    let wait_container = Some(call::WaitContainer { container_id: console.container_id.clone() });
    let mut body = Vec::new();
    match console.endpoint.call(&Call { wait_container, ..call_of(Type::WaitContainer) }) {
        Err(error) if error.status == exit::NOT_FOUND => {
            return Err(not_found("the task has ended, and the command with it"));
        }
        response => response?.take(MAX_RESULT_BYTES).read_to_end(&mut body)?,
    };
    let result = wire::decode::<Response>(Format::Protobuf, &body)?.wait_container.unwrap_or_default();
    result.message.iter().for_each(|message| print_progress(COMMAND.name, message));
    let status = ExitStatus::from_raw(result.exit_status.ok_or("the exit status of the command is unknown")?);
    Ok(status.code().unwrap_or(SIGNALED + status.signal().unwrap_or_default()))
}

/// Waits until the master reports the end of a task whose container has ended.
async fn task_status(client: &mut MasterClient, task: &TaskEntry) -> Result<i32, CommandError> {
    loop {
        let now = tasks::find_one(client, &task.id, Some(&task.framework_id)).await?;
        if !now.is_active() {
            let reported = now.details["exit_status"].as_i64().and_then(|status| i32::try_from(status).ok());
            return Ok(reported.unwrap_or(i32::from(now.state != "TASK_FINISHED")));
        }
        if now.container_id != task.container_id {
            return Err("the task has ended, and its framework has started it again".into());
        }
        client.pause().await;
    }
}
