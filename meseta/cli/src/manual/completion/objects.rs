//! Completes the names of a cluster's objects, by running the commands that list them.

use std::process::Command;

use clap_complete::CompletionCandidate;

/// Placeholders of the help, with the commands that list their values.
const LISTS: &[(&str, &str)] = &[
    ("FRAMEWORK", "cluster framework"),
    ("ROLE", "cluster role"),
    ("JOB", "job"),
    ("IMAGE", "host image"),
    ("SECRET", "secret"),
    ("TEAM", "team"),
    ("TOKEN", "auth token"),
    ("CONTEXT", "auth context"),
];

/// Lists objects of the cluster that a command line selects.
#[derive(Clone, Debug)]
pub struct ObjectCompleter {
    master: Option<String>,
    context: Option<String>,
    /// Whether the command is of no use for tasks that have ended.
    needs_active_task: bool,
}

impl ObjectCompleter {
    /// Reads the words that precede the one to complete.
    pub fn new(line: &[String]) -> Self {
        let value_of = |flag: &str| {
            line.iter().enumerate().rev().find_map(|(position, word)| match word.strip_prefix(flag)? {
                "" => line.get(position + 1).cloned(),
                attached => attached.strip_prefix('=').map(str::to_owned),
            })
        };
        Self {
            master: value_of("--master"),
            context: value_of("--context"),
            needs_active_task: line
                .iter()
                .any(|word| ["kill", "exec", "attach", "ssh", "port-forward"].contains(&word.as_str())),
        }
    }

    /// Returns the values of a placeholder, such as `TASK|JOB`, that begin with `start`.
    pub fn complete(&self, placeholder: &str, start: &str) -> Vec<CompletionCandidate> {
        let mut values: Vec<String> =
            placeholder.split('|').flat_map(|name| self.values(name, start)).collect();
        values.retain(|value| value.starts_with(start));
        values.sort();
        values.dedup();
        values.into_iter().map(CompletionCandidate::new).collect()
    }

    fn values(&self, placeholder: &str, start: &str) -> Vec<String> {
        match placeholder {
            "TASK:PATH" => self.paths(start),
            "TASK" => {
                let scope = if self.needs_active_task { "--no-all" } else { "--all" };
                self.names(&["task", "list", "--last=1000", scope, &format!("{start}*")])
            }
            "HOST" => {
                let table = self.run(&["host", "list", "--output=wide", "--no-headers"]);
                let ids_and_hosts = table.lines().flat_map(|row| row.split_whitespace().take(2));
                let without_port =
                    |word: &str| word.rsplit_once(':').map_or(word, |(host, _)| host).to_owned();
                // A host in maintenance has no agent.
                let in_maintenance = self.names(&["host", "maintenance", "list"]);
                ids_and_hosts.filter(|word| *word != "-").map(without_port).chain(in_maintenance).collect()
            }
            _ => {
                let list = LISTS.iter().find(|(name, _)| *name == placeholder);
                list.map(|(_, command)| self.names(&Vec::from_iter(command.split(' ').chain(["list"]))))
                    .unwrap_or_default()
            }
        }
    }

    fn paths(&self, start: &str) -> Vec<String> {
        let Some((task, path)) = start.rsplit_once(':') else {
            return self.values("TASK", start).into_iter().map(|id| format!("{id}:")).collect();
        };
        let directory = &path[..path.rfind('/').map_or(0, |slash| slash + 1)];
        let files = self.names(&["task", "files", task, directory]);
        files.into_iter().map(|name| format!("{task}:{directory}{name}")).collect()
    }

    fn names(&self, arguments: &[&str]) -> Vec<String> {
        self.run(&[arguments, &["--output=name"]].concat()).lines().map(str::to_owned).collect()
    }

    /// Runs a command and returns its output. A failure leaves the shell without candidates.
    fn run(&self, arguments: &[&str]) -> String {
        let Ok(program) = crate::own_program() else { return String::new() };
        let mut command = Command::new(program);
        command.args(arguments).env("MESOS_MASTER_TIMEOUT", "1ms");
        command.envs(self.master.iter().map(|master| ("MESETA_MASTER", master)));
        command.envs(self.context.iter().map(|context| ("MESOS_CONTEXT", context)));
        let output = command.output().map(|output| output.stdout).unwrap_or_default();
        String::from_utf8_lossy(&output).into_owned()
    }
}
