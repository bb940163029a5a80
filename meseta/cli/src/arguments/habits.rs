//! The counterparts of the commands and flags of Docker, kubectl, Compose, Nomad and Slurm.
//!
//! They are only suggested. An alias would promise the flags and the behavior of the other tool.

use clap::Command;

use super::grammar::{descend, paths};
use super::scan::find_flag;

/// Words of other tools, separated by spaces, and the spelling that Meseta has for them.
type Translations = &'static [(&'static str, &'static str)];

const NOUNS: Translations = &[
    ("pod po alloc allocation container", "task"),
    ("node no machine agent", "host"),
    ("deployment deploy service svc cronjob statefulset replicaset app all job", "job"),
    ("namespace ns account", "team"),
    ("pv pvc persistentvolume persistentvolumeclaim", "volume"),
    ("configmap var", "secret"),
    ("resourcequota", "cluster quota"),
    ("server member master", "cluster master"),
];

/// Verbs that mean the same with any noun.
const ACTIONS: Translations = &[
    ("up", "up"),
    ("down", "down"),
    ("pull", "up --pull=always"),
    ("apply submit run start update", "submit FILE"),
    ("diff validate", "job plan FILE"),
    ("scale", "scale JOB COUNT"),
    ("wait", "wait JOB"),
    ("cancel stop", "stop JOB"),
    ("undo revert rollback", "rollback JOB"),
    ("restart", "restart JOB"),
    ("history", "job history JOB"),
    ("edit", "job file JOB"),
    ("new", "job init"),
    ("dispatch periodic", "job trigger JOB"),
    ("hold", "job hold JOB"),
    ("release", "job release JOB"),
    ("logs", "logs JOB"),
    ("exec shell", "exec TASK"),
    ("ssh", "job ssh JOB"),
    ("ps", "task list"),
    ("stats sstat", "cluster top"),
    ("drain", "host drain HOST"),
    ("cordon eligibility", "host deactivate HOST"),
    ("uncordon", "host reactivate HOST"),
    ("use-context", "auth context use NAME"),
    ("get-contexts current-context", "auth context list"),
    ("slave", "agent"),
    ("dashboard", "ui"),
    ("info cluster-info", "doctor"),
    ("qsub", "submit -- ./SCRIPT"),
    ("qstat sprio", "job queue"),
    ("seff sreport", "team usage"),
];

/// Verbs that need a noun, and the verbs of Meseta that may be their counterparts.
const VERBS: Translations = &[
    ("get list ls", "list"),
    ("describe inspect show status", "show status"),
    ("delete rm remove", "rm delete kill"),
    ("create", "create add join init set"),
    ("add", "add create join set"),
];

/// Verbs that users expect of a noun, and the commands that Meseta has instead.
const ELSEWHERE: &[(&str, &str)] =
    &[("job status", "status JOB"), ("host rm", "host drain HOST --mark_gone")];

const FLAGS: Translations = &[
    ("replicas count scale", "instances"),
    ("memory mem-per-cpu m", "mem"),
    ("cpu cores c", "cpus"),
    ("gres gpus-per-node G", "gpus"),
    ("time walltime", "time_limit"),
    ("job-name J", "name"),
    ("namespace account", "team"),
    ("partition nodelist node-selector C", "constraint"),
    ("completions", "array"),
    ("workdir chdir w D", "cwd"),
    ("wrap entrypoint", "command"),
    ("mail-user", "notify"),
    ("u", "user"),
    ("net", "network"),
    ("stop-timeout", "kill_grace_period"),
    ("output o", "stdout"),
    ("error", "stderr"),
    ("open-mode", "append"),
    ("port ports expose", "publish"),
    ("port publish p", "host_port"),
    ("mount tmpfs", "volume"),
    ("docker-image", "image"),
    ("schedule", "cron"),
    ("requeue", "retries"),
    ("server address", "master"),
];

/// Advice about flags of Docker that have no counterpart among the flags of a command.
const ADVICE: &[(&[&str], Translations)] = &[
    (
        &["run", "submit", "job plan"],
        &[
            ("rm", "leave it out, because a container is always removed when it ends"),
            ("d detach", "leave it out, because a submitted job always runs in the background"),
            ("i t interactive tty", "use 'meseta run -it' for a terminal, or --time_limit to limit the time"),
            (
                "restart",
                "'meseta submit --instances=1' keeps a program running, and --retries repeats a failed task",
            ),
            ("env-file", "pass each variable with -e, and each password with --secret_env"),
            (
                "privileged cap-add cap-drop device shm-size ulimit sysctl add-host dns hostname label l health-cmd",
                "set this in a job file, which 'meseta job init' writes, or in a Compose file for 'meseta up'",
            ),
        ],
    ),
    (
        &["exec"],
        &[
            ("w workdir", "run sh -c 'cd DIRECTORY && PROGRAM'"),
            (
                "d detach",
                "the program ends with this command; use 'meseta submit' for work in the background",
            ),
        ],
    ),
    (&["stop", "restart", "down"], &[("t time", "set the time to stop with 'kill_grace' in the job's file")]),
    (&["run"], &[("f filename", "use --job_file")]),
    (&["submit", "job plan"], &[("f filename job-file", "name the file without a flag")]),
    (&["logs"], &[("until", "use --since with --timestamps, and read up to the time that you need")]),
    (&["stop", "task kill"], &[("s signal", "use 'meseta job signal SIGNAL JOB'")]),
    (
        &["job rm"],
        &[("f force", "leave it out, because a running job is always stopped first"), ("v", "use --volumes")],
    ),
];

/// Returns advice about an unknown flag of the command with this path, such as `job rm`.
pub(super) fn advice_for(topic: &str, typed: &str) -> Option<&'static str> {
    let name = typed.trim_start_matches('-').replace('_', "-");
    ADVICE
        .iter()
        .filter(|(topics, _)| topics.contains(&topic))
        .find_map(|&(_, table)| translate(table, &name).next())
}

fn translate(table: Translations, word: &str) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |(foreign, _)| foreign.split(' ').any(|one| one == word)).map(|(_, own)| *own)
}

/// Returns the path of the noun that a word means.
fn noun(root: &Command, word: &str) -> Option<Vec<String>> {
    // kubectl also takes `deployment/web`.
    let word = word.split('/').next()?;
    let forms = [word, word.trim_end_matches('s')];
    let translated = forms.iter().find_map(|form| translate(NOUNS, form).next());
    paths(root).into_iter().find(|path| {
        let command = descend(root, path);
        match translated {
            Some(own) => path.join(" ") == own,
            None => command.has_subcommands() && forms.contains(&command.get_name()),
        }
    })
}

/// Returns the command that does what these words do in another tool, without the name of the program.
pub(super) fn command_for(root: &Command, words: &[&str]) -> Option<String> {
    // With any other verb, `config` means `host config`.
    let is_about_context = words.get(1).is_some_and(|verb| verb.contains("context"));
    let is_wrapper =
        |word: &&str| ["compose", "rollout"].contains(word) || (*word == "config" && is_about_context);
    let mut words = words.iter().copied().skip_while(is_wrapper).filter(|word| !word.starts_with('-'));
    let first = words.next()?;
    let second = words.next();
    if let Some(action) = translate(ACTIONS, first).next() {
        return Some(action.to_owned());
    }
    if let Some(verbs) = translate(VERBS, first).next() {
        let object = second.and_then(|word| noun(root, word)).or_else(|| noun(root, "job"))?;
        return with_verb(root, &object, verbs).or_else(|| Some(object.join(" ")));
    }
    let object = noun(root, first)?;
    let verb = second.unwrap_or("list");
    let verbs = translate(VERBS, verb).next().unwrap_or(verb);
    if let Some(own) = with_verb(root, &object, verb).or_else(|| with_verb(root, &object, verbs)) {
        return Some(own);
    }
    let action = translate(ACTIONS, verb).next();
    match (object.join(" ").as_str(), action) {
        ("job" | "task", Some(action)) => Some(action.to_owned()),
        ("host", Some(action)) if action.starts_with("host ") => Some(action.to_owned()),
        (own, _) => (descend(root, &object).get_name() != first).then(|| own.to_owned()),
    }
}

/// Returns the command for the first of some verbs that a noun has.
fn with_verb(root: &Command, object: &[String], verbs: &str) -> Option<String> {
    verbs.split(' ').find_map(|verb| {
        let phrase = format!("{} {verb}", object.join(" "));
        match ELSEWHERE.iter().find(|(expected, _)| *expected == phrase) {
            Some((_, own)) => Some((*own).to_owned()),
            None => descend(root, object).find_subcommand(verb).map(|_| phrase),
        }
    })
}

/// Returns the flag of a command that does what an unknown flag does in another tool.
pub(super) fn flag_for(command: &Command, typed: &str) -> Option<String> {
    let name = typed.trim_start_matches('-').replace('_', "-");
    let own = translate(FLAGS, &name).find(|own| find_flag(command, own).is_some())?;
    Some(format!("--{own}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::grammar::locate;
    use crate::arguments::tests::{rejection, root};

    #[test]
    fn habits_of_other_tools_lead_to_the_right_spelling() {
        for (typed, expected) in [
            ("get pods", "'meseta task list'"),
            ("get secrets", "'meseta secret list'"),
            ("nodes", "'meseta host list'"),
            ("node status", "'meseta host show'"),
            ("describe deployment/web", "'meseta status JOB'"),
            ("job stop web", "'meseta stop JOB'"),
            ("why web", "'meseta job why'"),
            ("token create", "'meseta auth token create'"),
            ("masters", "'meseta cluster master list'"),
            ("agent list", "'meseta host'"),
            ("host rm node7", "'meseta host drain HOST --mark_gone'"),
            ("config use-context a", "'meseta auth context use NAME'"),
            ("rollout undo web", "'meseta rollback JOB'"),
            ("compose up -d", "'meseta up'"),
            ("alloc logs a", "'meseta logs JOB'"),
            ("job validate a", "'meseta job plan FILE'"),
            ("qstat -u ann", "'meseta job queue'"),
            ("submit --replicas=3", "'--instances'"),
            ("submit -o a.out", "use --stdout"),
            ("submit -f a.toml", "without a flag"),
            ("run -f a.toml", "--job_file"),
            ("run --rm a", "always removed"),
            ("run --pull never a", "always, missing"),
            ("run -v ./src:/src a", "--file"),
            ("run -v /data a", "NAME:PATH"),
            ("submit -d", "in the background"),
            ("submit --restart=always", "--instances=1"),
            ("submit -p 127.0.0.1:80:80", "loopback = true"),
            ("submit sleep 10", "put -- before"),
            ("logs --until=1h a", "--timestamps"),
            ("run --memory=1g a", "'--mem'"),
            ("job rm -f a", "stopped first"),
            ("run --gres=gpu:1 a", "'--gpus'"),
        ] {
            let message = rejection(typed);
            assert!(message.contains(expected), "{typed}: {message}");
        }
    }

    #[test]
    fn suggested_commands_and_flags_exist() {
        let root = root();
        for (_, own) in ACTIONS.iter().chain(NOUNS).chain(ELSEWHERE).filter(|(_, own)| *own != "doctor") {
            locate(&root, own.split(' ').map(str::to_owned).collect()).unwrap();
        }
        for (_, own) in FLAGS {
            assert!(find_flag(root.find_subcommand("submit").unwrap(), own).is_some(), "{own}");
        }
    }
}
