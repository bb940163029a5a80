//! `meseta logs`: prints and follows the output of tasks.

use std::collections::BTreeSet;
use std::process::ExitCode;

use super::job::{self, JobsClient};
use super::leader::{CONNECTION_FLAGS, client, load_flags};
use super::{Command, CommandError, print_progress};
use crate::exit::{self, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{MasterClient, SandboxClient};
use crate::output::REFRESH_INTERVAL;
use crate::run::output::{CopyOptions, OutputFollower, STREAMS};
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskEntry};

pub const COMMAND: Command = Command {
    name: "logs",
    synopsis: "TASK|JOB... [flags]",
    actions: &[],
    summary: "print or follow the output of tasks or jobs",
    flags: &[OUTPUT, CONNECTION_FLAGS],
    hidden: false,
    run,
};

const OUTPUT: FlagGroup = FlagGroup {
    title: "Output",
    flags: &[
        Flag::new(
            "follow",
            FlagKind::Switch,
            "Continue until all tasks have ended, also with new tasks of these names",
        )
        .short('f'),
        Flag::new("tail", FlagKind::Number, "Start with this number of last lines of each stream").short('n'),
        Flag::new("stdout", FlagKind::Switch, "Only the standard output of the tasks"),
        Flag::new("stderr", FlagKind::Switch, "Only the standard error of the tasks"),
        Flag::new(
            "prefix",
            FlagKind::Switch,
            "Start lines with the ID of their task (default: if there are several)",
        ),
        Flag::new(
            "all",
            FlagKind::Switch,
            "Also tasks that have ended, while others of this name are active",
        )
        .short('a'),
        FRAMEWORK_FLAG,
    ],
};

/// Number of requests for which a followed task may be unknown, as it is after a failover.
const MAX_MISSES: u32 = 60;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if flags.arguments.is_empty() {
        return Err(usage("expected one or more tasks or jobs; 'meseta ps --all' lists the tasks"));
    }
    runtime::block_on(copy(&flags, client(&flags)?)).map(ExitCode::from)
}

async fn copy(flags: &Flags, mut client: MasterClient) -> Result<u8, CommandError> {
    let mut tasks = first_tasks(flags, &mut client).await?;
    // Of tasks with the same ID, the newest one counts. Tasks of a custom executor share its output.
    let (mut ids, mut sandboxes) = (BTreeSet::new(), BTreeSet::new());
    tasks.retain(|task| {
        ids.insert(task.id.clone()) && sandboxes.insert((task.agent_id.clone(), task.sandbox().path))
    });
    if let ([task], false) = (&tasks[..], flags.switch("follow")) {
        check_sandbox(&client, task).await?;
    }
    let are_several =
        tasks.len() > 1 || (flags.switch("follow") && tasks.iter().any(|task| task.job.is_some()));
    let has_prefix = if flags.is_set("prefix") { flags.switch("prefix") } else { are_several };
    let streams = match (flags.switch("stdout"), flags.switch("stderr")) {
        (true, false) => &["stdout"],
        (false, true) => &["stderr"],
        _ => STREAMS,
    };
    let options =
        CopyOptions { streams, whole_lines: are_several || has_prefix, has_prefix, is_essential: true };
    let mut output = OutputFollower::start(client.clone(), options)?;
    for task in &tasks {
        output.follow(task.sandbox(), flags.parsed("tail"));
    }
    if flags.switch("follow")
        && let Some(status) = follow(flags, client.without_retries(), &mut output, tasks).await?
    {
        return Ok(status);
    }
    Ok(output.finish(&client.clock).await)
}

/// Reports if an ended task of a pod has no sandbox. The agent reports only that of a whole executor as removed.
async fn check_sandbox(client: &MasterClient, task: &TaskEntry) -> Result<(), CommandError> {
    let sandbox = task.sandbox();
    if task.is_active() || !sandbox.path.ends_with(&format!("/tasks/{}", task.id)) {
        return Ok(());
    }
    let mut files = SandboxClient::new(client.clone());
    match tokio::task::spawn_blocking(move || files.browse(&sandbox, "")).await?.map_err(CommandError::from) {
        Err(error) if exit::status_of(&error) == exit::NOT_FOUND => Err(error),
        // The agent itself may still serve the files.
        _ => Ok(()),
    }
}

async fn find_all(
    flags: &Flags,
    client: &mut MasterClient,
    all: bool,
) -> Result<Vec<TaskEntry>, CommandError> {
    let mut tasks = Vec::new();
    for name in &flags.arguments {
        tasks.extend(tasks::find(client, name, flags.text("framework"), all).await?);
    }
    Ok(tasks)
}

/// Reports new and ended tasks to `output` until none is active. Returns an exit status if `output` has ended before.
async fn follow(
    flags: &Flags,
    mut client: MasterClient,
    output: &mut OutputFollower,
    first: Vec<TaskEntry>,
) -> Result<Option<u8>, CommandError> {
    let key = |task: &TaskEntry| (task.agent_id.clone(), task.sandbox().path);
    let identity = |task: &TaskEntry| [&task.agent_id, &task.framework_id, &task.id].map(String::clone);
    let (mut followed, mut known, mut misses) = (first, None::<BTreeSet<_>>, 0);
    loop {
        // Asked first: a job may launch and end its last task between the two requests. The next one reports any error.
        let has_jobs = !matches!(unfinished_job(flags, &client).await, Ok(None));
        match find_all(flags, &mut client, true).await {
            Ok(tasks) => {
                let active: BTreeSet<_> = tasks.iter().filter(|task| task.is_active()).map(key).collect();
                let mut sandboxes: BTreeSet<_> = followed.iter().map(key).collect();
                // A task may start and end between two requests.
                let is_new = |task: &TaskEntry| {
                    known.as_ref().map_or(task.is_active(), |known| !known.contains(&identity(task)))
                };
                for task in tasks.iter().filter(|task| is_new(task) && sandboxes.insert(key(task))) {
                    output.follow(task.sandbox(), None);
                    followed.push(task.clone());
                }
                let all: BTreeSet<_> = tasks.iter().map(key).collect();
                // A task that is missing has not ended: a new leader lists it when its agent has reregistered.
                for task in
                    followed.extract_if(.., |task| all.contains(&key(task)) && !active.contains(&key(task)))
                {
                    output.terminated(task.id.into(), false);
                }
                if active.is_empty() && !has_jobs {
                    return Ok(None);
                }
                (known, misses) = (Some(tasks.iter().map(identity).collect()), 0);
            }
            Err(error) => {
                misses += 1;
                match exit::status_of(&error) {
                    exit::UNREACHABLE if misses == 1 => {
                        print_progress(COMMAND.name, "lost connection to the master; reconnecting")
                    }
                    exit::UNREACHABLE => misses = 1,
                    exit::NOT_FOUND if misses < MAX_MISSES => {}
                    _ => return Err(error),
                }
            }
        }
        tokio::select! {
            status = output.ended() => return Ok(Some(status)),
            () = client.clock.sleep(REFRESH_INTERVAL) => {}
        }
    }
}

/// Returns the state of a named job that may launch further tasks.
async fn unfinished_job(flags: &Flags, client: &MasterClient) -> Result<Option<String>, CommandError> {
    let mut jobs = JobsClient::from(client.clone());
    for name in &flags.arguments {
        if let Some(job) = jobs.find(name).await?.filter(|job| job.ended_at.is_none()) {
            return Ok(Some(job::headline(&job)));
        }
    }
    Ok(None)
}

/// Returns the tasks to start with. With `--follow`, it waits for the first task of a job.
async fn first_tasks(flags: &Flags, client: &mut MasterClient) -> Result<Vec<TaskEntry>, CommandError> {
    let mut progress = crate::output::Progress::transient();
    loop {
        let job = unfinished_job(flags, client).await?;
        match (find_all(flags, client, flags.switch("all")).await, job) {
            (Err(error), Some(job)) if exit::status_of(&error) == exit::NOT_FOUND => {
                match flags.switch("follow") {
                    true => progress.update(&job, 0, 0),
                    false => return Err(exit::not_found(format!("no task has started yet ({job})"))),
                }
            }
            (result, _) => return result,
        }
        client.pause().await;
    }
}
