//! The programs of Mesos: a link with one of their names behaves like that program.

use std::path::Path;

use clap::Command;

use crate::exit::usage;

/// Flags of `mesos-execute` that have another name in `meseta run`.
const RENAMED: [(&str, &str); 3] =
    [("--docker_image", "--image"), ("--kill_after", "--time_limit"), ("--networks", "--network")];
/// Flags of `mesos-execute` that `meseta run` lacks, with advice.
const MISSING: [(&[&str], &str); 7] = [
    (&["task"], "Describe the task in a TaskGroupInfo, and pass that as --task_group"),
    (
        &["rlimits", "effective_capabilities", "bounding_capabilities"],
        "A job gets the defaults of its agent; set them there, or launch the task with a framework",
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
const IMPLIED: [&str; 9] = [
    "--force_pull_image=false",
    "--no-force_pull_image",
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
    match program.as_ref().file_stem()?.to_str()?.strip_prefix("mesos-")? {
        "master" => Some("master"),
        "slave" | "agent" => Some("agent"),
        "local" => Some("local"),
        "execute" => Some("run"),
        "resolve" => Some("resolve"),
        _ => None,
    }
}

/// Returns the command that the name of this process stands for, if it is a name of Mesos.
pub fn own_command() -> Option<&'static str> {
    command_of(std::env::args_os().next()?)
}

/// Adds the command that the name of the program stands for to its arguments.
pub(super) fn expand(root: &Command, program: &Path, mut words: Vec<String>) -> anyhow::Result<Vec<String>> {
    // The program also starts itself, with commands such as `launch`.
    let has_command = words.first().is_some_and(|first| root.find_subcommand(first).is_some());
    match command_of(program).filter(|_| !has_command) {
        Some("run") => return translate_execute(words),
        Some(command) => words.insert(0, command.to_owned()),
        None => {}
    }
    Ok(words)
}

/// Translates the arguments of `mesos-execute` to those of `meseta run`.
fn translate_execute(words: Vec<String>) -> anyhow::Result<Vec<String>> {
    let mut translated = vec!["run".to_owned()];
    let mut words = words.into_iter();
    for word in words.by_ref() {
        if word == "--" {
            translated.push(word);
            break;
        }
        if IMPLIED.contains(&word.trim_end_matches("=true")) {
            continue;
        }
        let flag = word.split('=').next().unwrap_or_default();
        reject_missing(flag)?;
        if word.trim_end_matches("=true") == "--force_pull_image" {
            translated.push("--pull=always".to_owned());
        } else if let Some((old, new)) = RENAMED.iter().find(|(old, _)| *old == flag) {
            translated.push(word.replacen(old, new, 1));
        } else {
            translated.push(word);
        }
    }
    translated.extend(words);
    Ok(translated)
}

fn reject_missing(flag: &str) -> anyhow::Result<()> {
    let Some(name) = flag.strip_prefix("--") else { return Ok(()) };
    let name = name.trim_start_matches("no-");
    match MISSING.iter().find(|(names, _)| names.contains(&name)) {
        Some((_, advice)) => {
            Err(usage(format!("flag '--{name}' of Mesos (command line) is not supported. {advice}")))
        }
        None => Ok(()),
    }
}
