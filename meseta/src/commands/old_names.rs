//! The programs of Mesos: a link with one of their names behaves like that program.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use nix::unistd::Uid;

use super::{Command, CommandError, print, zookeeper};
use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};
use crate::master_client::MasterClient;
use crate::{exit, runtime};

pub const RESOLVE: Command = Command {
    name: "resolve",
    synopsis: "MASTERS",
    actions: &[],
    summary: "print the address of the leading master",
    flags: &[FlagGroup {
        title: "Flags",
        flags: &[Flag::new("timeout", FlagKind::Duration, "Time to wait for a leader").default_value("5secs")],
    }],
    hidden: true,
    run: resolve,
};

/// Flags of `mesos-execute` that have another name in `meseta run`.
const RENAMED: [(&str, &str); 4] = [
    ("--docker_image", "--image"),
    ("--force_pull_image", "--pull"),
    ("--kill_after", "--timeout"),
    ("--networks", "--network"),
];
/// Flags of `mesos-execute` that `meseta run` lacks, with advice.
const MISSING: [(&[&str], &str); 6] = [
    (
        &["task", "tty", "rlimits", "effective_capabilities", "bounding_capabilities"],
        "Describe the task in a TaskGroupInfo, and pass that as --task_group",
    ),
    (&["shell"], "Put the program and its arguments after '--', in place of --command"),
    (&["volumes"], "Use --volume=SOURCE:PATH"),
    (&["package", "overwrite", "hadoop", "hdfs"], "Send files with --file"),
    (&["appc_image", "containerizer"], "Run a Docker or OCI image with --docker_image alone"),
    (
        &["checkpoint", "partition_aware", "framework_capabilities", "content_type"],
        "Its value is fixed; remove it",
    ),
];
/// Arguments of `mesos-execute` that request what `meseta run` does anyway.
const IMPLIED: [&str; 7] = [
    "--checkpoint",
    "--partition_aware",
    "--shell",
    "--containerizer=mesos",
    "--content_type=json",
    "--content_type=protobuf",
    "--framework_capabilities=GPU_RESOURCES",
];

/// Returns the command that takes the place of a program of Mesos.
pub fn command_of(program: impl AsRef<Path>) -> Option<&'static str> {
    Some(match program.as_ref().file_stem()?.to_str()?.strip_prefix("mesos-")? {
        "master" => "master",
        "slave" | "agent" => "agent",
        "local" => "local",
        "execute" => "run",
        "resolve" => RESOLVE.name,
        _ => return None,
    })
}

fn own_command() -> Option<&'static str> {
    command_of(std::env::args_os().next()?)
}

/// Adds the command that the name of this program stands for.
pub fn expand(arguments: Vec<String>) -> Vec<String> {
    // The program also starts itself, with commands such as `launch`.
    let has_command = arguments.first().is_some_and(|first| super::find(first).is_some());
    let Some(command) = own_command().filter(|_| !has_command) else { return arguments };
    let translate = |argument: String| match argument.split_once('=') {
        _ if command != "run" => Some(argument),
        _ if IMPLIED.contains(&argument.trim_end_matches("=true")) => None,
        Some((name, value)) => Some(format!("{}={value}", renamed(name))),
        None => Some(renamed(&argument).to_owned()),
    };
    [command.to_owned()].into_iter().chain(arguments.into_iter().filter_map(translate)).collect()
}

fn renamed(flag: &str) -> &str {
    RENAMED.iter().find(|(old, _)| *old == flag).map_or(flag, |(_, new)| new)
}

/// Completes the result of loading the flags of `meseta run`, if it runs as `mesos-execute`.
pub(super) fn adapt_run(loaded: Result<Flags, FlagError>) -> Result<Flags, FlagError> {
    if own_command() != Some("run") {
        return loaded;
    }
    let mut flags = loaded.map_err(|error| {
        let FlagError::Unknown { given, origin, .. } = &error else { return error };
        let given = given.trim_start_matches("--").trim_start_matches("no-");
        let mut all = MISSING.iter().flat_map(|(names, advice)| names.iter().map(|name| (*name, *advice)));
        match all.find(|(name, _)| *name == given) {
            Some((name, advice)) => FlagError::Unsupported { name, origin: origin.clone(), advice },
            None => error,
        }
    })?;
    translate_master(&mut flags);
    Ok(flags)
}

/// Applies [`translate`] if the daemon runs under a name of Mesos.
pub(super) fn adapt(daemon: &str, mut flags: Flags) -> Flags {
    if own_command() == Some(daemon) {
        translate(daemon, &mut flags);
    }
    flags
}

fn translate_master(flags: &mut Flags) {
    if let Some(masters) = flags.text("master").and_then(zookeeper::masters) {
        flags.translate(
            "master",
            Some(masters),
            "there is no ZooKeeper; list the masters if they run on other hosts",
        );
    }
}

/// Replaces ZooKeeper where a wrong guess does no harm, and adds a missing work directory.
pub(super) fn translate(daemon: &str, flags: &mut Flags) {
    translate_master(flags);
    if flags.is_set("zk") && flags.text("quorum") == Some("1") {
        flags.translate("zk", None, "with --quorum=1, this is the only master");
    }
    if daemon == "master"
        && !["ip", "advertise_ip", "zk", "peers", "join"].iter().any(|name| flags.is_set(name))
    {
        flags
            .warnings
            .push("without --ip, only this host reaches the master; set --ip for other hosts".to_owned());
    }
    if !flags.is_set("work_dir") {
        // Mesos's default was in /tmp, where other users could prepare the directory.
        let home = std::env::home_dir().filter(|_| !Uid::effective().is_root());
        let state = home.map_or_else(|| PathBuf::from("/var/lib"), |home| home.join(".local/state"));
        flags.translate("work_dir", Some(format!("{}/meseta/{daemon}", state.display())), "none is set");
    }
}

fn resolve(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let mut flags = super::leader::load_flags(&RESOLVE, arguments)?;
    let [given] = flags.words()[..] else {
        return Err(exit::usage("expected the masters, as HOST:PORT,... or zk://..."));
    };
    let masters = zookeeper::masters(given).unwrap_or_else(|| given.to_owned());
    flags.translate("master", Some(masters), "");
    let timeout = flags.duration("timeout").unwrap_or_default();
    let mut client = MasterClient::new(super::parse_masters(&flags, "master")?, timeout);
    runtime::block_on(async {
        let start = client.clock.now();
        loop {
            if let Some(leader) = client.status().await?.leader() {
                print(&format!("{}\n", leader.answered_at));
                return Ok(ExitCode::SUCCESS);
            }
            if client.clock.now().since(start) > timeout {
                return Err("no master leads; 'meseta master list' shows why".into());
            }
            client.pause().await;
        }
    })
}
