//! Order of the commands in the help, and their examples.

use clap::Command;

use crate::arguments::grammar::locate;

pub(super) const ENVIRONMENT: &[(&str, &str)] = &[
    ("MESETA_CONTEXT", "Context to use in place of the current one"),
    ("MESETA_TOKEN", "Token to use instead of the context's login"),
    ("MESOS_NAME", "Value of the flag --name, such as MESOS_MASTER"),
    ("NO_COLOR", "Turns colors off"),
];
pub(super) const FILES: &[(&str, &str)] = &[
    ("~/.config/meseta/contexts.toml", "Clusters and their logins"),
    ("/etc/meseta/master.toml, /etc/meseta/agent.toml", "Flags of the daemons"),
];

/// Rules that hold for all commands, in lines that fit a terminal.
pub const GRAMMAR: &str = "\
Commands have the form NOUN VERB, such as 'meseta agent list' or 'meseta task
logs'. For common verbs, you can omit the noun, as in 'meseta scale JOB 3'.
For TASK, you can give a task ID, an ID prefix, a task name or a job name.";

/// Commands that the help lists under a common title.
pub struct Section {
    pub title: &'static str,
    entries: &'static [SectionEntry],
}

struct SectionEntry {
    command: &'static str,
    /// Command lines without the name of the program.
    examples: [&'static str; 2],
}

const fn entry(command: &'static str, examples: [&'static str; 2]) -> SectionEntry {
    SectionEntry { command, examples }
}

/// All commands that are not hidden, in the order of the help.
#[rustfmt::skip]
pub const SECTIONS: &[Section] = &[
    Section { title: "Run and inspect tasks", entries: &[
        entry("run", [
            "run --cpus=2 --mem=1GB -- make test",
            "run --gpus=1 --file=train.py --time_limit=2h python3 train.py",
        ]),
        entry("ps", ["ps --filter state=failed -o wide", "ps --agent=S7 --sort-by=-mem --watch"]),
        entry("logs", ["logs -f web db", "logs --stderr -n 20 nightly"]),
        entry("exec", ["exec -it web -- sh", "exec db -- pg_dump shop"]),
        entry("step", ["step python train.py", "step --tasks=1 --gpus-per-task=1 ./evaluate"]),
        entry("attach", ["attach console", "attach --no-stdin web"]),
        entry("ssh", ["ssh train", "ssh --print_config"]),
        entry("port-forward", ["port-forward notebook 8888", "port-forward train 16006:6006"]),
        entry("cp", ["cp build:out/report.html .", "cp train:checkpoints backup/"]),
        entry("kill", ["kill web-3", "kill --all --grace-period=30s worker"]),
        entry("why", ["why nightly", "why marathon --resources='cpus:4;gpus:1'"]),
        entry("top", ["top", "top tasks --sort-by=-rss"]),
        entry("tui", ["tui", "tui --context=prod"]),
        entry("ui", ["ui", "ui --context=prod"]),
        entry("task", ["task show nightly", "task files nightly out"]),
    ] },
    Section { title: "Run services and jobs", entries: &[
        entry("submit", ["submit web.toml --wait", "submit --array=0-499%50 -- ./sim.sh"]),
        entry("plan", ["plan web.toml", "plan --nodes=4 --gpus=8 -- torchrun train.py"]),
        entry("up", ["up", "up shop.toml --name=staging --var=tag=1.4"]),
        entry("down", ["down", "down staging --volumes"]),
        entry("convert", ["convert", "convert compose.yaml --profile=debug"]),
        entry("results", ["results sweep", "results 17 'logs/*.csv' --into=run17"]),
        entry("queue", ["queue", "queue --team=ml --watch"]),
        entry("slurm", ["slurm link /usr/local/bin", "slurm convert /etc/slurm/slurm.conf"]),
        entry("job", ["job init web", "scale web 5 --wait"]),
        entry("volume", ["volume list --filter state=unclaimed", "volume export db db.tar"]),
        entry("events", ["events -f", "events web --kind=task_failed --since=2h"]),
        entry("notify", ["notify add chat slack:secret:slack-url --team=ml", "notify test chat@ml"]),
        entry("usage", ["usage --by=team,month --since=365d -o csv", "usage --tasks --job=train"]),
        entry("simulate", ["simulate --add_nodes=8 --weight=ml=2", "simulate trace.swf.gz"]),
        entry("ingress", ["ingress start --acme_email=ops@example.com", "ingress authority > ca.pem"]),
        entry("lb", ["lb", "lb --group=external --bind=10.0.0.9"]),
        entry("dns", ["dns --port=8053", "dns --bind=10.0.0.1 --resolvers=10.0.0.53"]),
    ] },
    Section { title: "Manage a cluster", entries: &[
        entry("doctor", ["doctor", "doctor --host --bundle=report.tar.gz"]),
        entry("agents", ["agent list --filter state!=active", "drain S7 --wait"]),
        entry("masters", ["master list", "master add 4=10.0.0.4:5050"]),
        entry("backup", ["backup --file=prod.backup", "backup inspect prod.backup --key=prod.key"]),
        entry("framework", ["framework list --sort-by=-running", "framework teardown spark-old"]),
        entry("role", ["role list -o wide", "role weight web 2"]),
        entry("quota", ["quota set batch --limit='cpus:40;gpus:2'", "quota rm batch"]),
        entry("image", ["image list --sort-by=-size", "image prune node7"]),
        entry("offer", ["offer list", "offer list --filter framework=spark --watch"]),
        entry("recovery", ["recovery status", "recovery confirm"]),
        entry("maintenance", [
            "maintenance schedule node7 --in=2h --duration=30m",
            "maintenance start node7",
        ]),
    ] },
    Section { title: "Log in and protect", entries: &[
        entry("login", ["login master1.example.com", "login --context=prod"]),
        entry("logout", ["logout", "logout --context=prod"]),
        entry("context", ["context add prod master1.example.com --token=-", "context use prod"]),
        entry("team", ["team create ml --members=alice:manage,bob", "team add ml --host_paths=/data"]),
        entry("user", ["user add carol --teams=ml:view", "user rm bob"]),
        entry("token", [
            "token create --principal=alice --role=operator --expires=30d",
            "token revoke k3j9x2ab",
        ]),
        entry("secret", ["secret set db-password --team=web < password.txt", "secret list -o name"]),
        entry("node", ["node revoke node7", "node revoke node7 node8 --context=prod"]),
        entry("keys", ["keys rotate", "keys rotate authority --certificate=ca.crt --key=ca.key"]),
        entry("auth", ["auth can-i drain_agents", "auth can-i run_tasks root --as=alice"]),
    ] },
    Section { title: "Start a cluster", entries: &[
        entry("local", ["local start --agents=3", "local --run 'echo hello'"]),
        entry("init", ["init", "init --ip=10.0.0.1 --no-agent"]),
        entry("join", ["join TOKEN@10.0.0.1:5050", "join --as_master=2 TOKEN@10.0.0.1:5050"]),
        entry("leave", ["leave", "leave --force"]),
        entry("master", [
            "master --work_dir=/var/lib/meseta/master",
            "master --config=master.toml --ip=10.0.0.1",
        ]),
        entry("agent", [
            "agent --master=10.0.0.1:5050 --work_dir=/var/lib/meseta/agent",
            "agent --config=agent.toml --attributes=rack:r1",
        ]),
        entry("jobs", [
            "jobs --master=10.0.0.1:5050",
            "jobs --port=4400 --credentials=/etc/meseta/passwords",
        ]),
        entry("config", ["config check agent new.toml", "config show master"]),
        entry("migrate", ["migrate /etc", "migrate mesos-agent"]),
    ] },
    Section { title: "Other commands", entries: &[
        entry("completion", [
            "completion bash > /etc/bash_completion.d/meseta",
            "completion fish > ~/.config/fish/completions/meseta.fish",
        ]),
        entry("man", ["man logs | man -l -", "man --directory=/usr/local/share/man/man1"]),
        entry("version", ["version", "--version"]),
        entry("help", ["help logs", "help agent drain"]),
    ] },
];

impl Section {
    /// Returns the names of the commands, including those that this program lacks.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.entries.iter().map(|entry| entry.command)
    }

    /// Returns the definitions of the commands.
    pub fn commands<'a>(&self, root: &'a Command) -> impl Iterator<Item = &'a Command> {
        self.entries.iter().filter_map(|entry| root.find_subcommand(entry.command))
    }
}

/// Returns the paths of all commands and verbs that have a page.
pub fn paths(root: &Command) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    for command in root.get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name().to_owned();
        paths.push(vec![name.clone()]);
        let verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set());
        paths.extend(verbs.map(|verb| vec![name.clone(), verb.get_name().to_owned()]));
    }
    paths
}

/// Returns the examples of a command, or those of them that use one of its verbs.
pub fn examples(root: &Command, path: &[String]) -> Vec<String> {
    let entries = SECTIONS.iter().flat_map(|section| section.entries);
    let examples = entries.filter(|entry| entry.command == path[0]).flat_map(|entry| entry.examples);
    let uses_verb = |example: &String| matches!(locate(root, arguments_of(example)), Ok(Some(selection)) if selection.path == path);
    let examples = examples.map(|example| format!("meseta {example}"));
    examples.filter(|example| path.len() == 1 || uses_verb(example)).collect()
}

/// Returns the arguments that a shell passes to the program in an example.
pub fn arguments_of(example: &str) -> Vec<String> {
    let words = example.split(' ').skip(1).take_while(|word| !["<", ">", "|"].contains(word));
    words.map(|word| word.replace('\'', "")).collect()
}
