//! The counterparts of the commands and flags of kubectl, Compose, Nomad and Slurm.
//!
//! They are only suggested. An alias would promise the flags and the behavior of the other tool.

use clap::Command;

use super::scan::find_flag;

/// Words of other tools, separated by spaces, and the spelling that Meseta has for them.
type Translations = &'static [(&'static str, &'static str)];

const NOUNS: Translations = &[
    ("pod po alloc allocation container", "task"),
    ("node no host machine agent", "agents"),
    ("deployment deploy service svc cronjob statefulset replicaset app all job", "job"),
    ("namespace ns account", "team"),
    ("pv pvc persistentvolume persistentvolumeclaim", "volume"),
    ("configmap var", "secret"),
    ("resourcequota", "quota"),
    ("server member master", "masters"),
];

/// Verbs that mean the same with any noun.
const ACTIONS: Translations = &[
    ("up", "up"),
    ("down", "down"),
    ("pull", "up --pull=always"),
    ("apply run start update", "submit FILE"),
    ("diff validate", "plan FILE"),
    ("cancel", "stop JOB"),
    ("undo revert", "rollback JOB"),
    ("restart", "restart JOB"),
    ("history", "history JOB"),
    ("edit", "job file JOB"),
    ("new", "job init"),
    ("dispatch periodic", "job trigger JOB"),
    ("hold", "job hold JOB"),
    ("release", "job release JOB"),
    ("logs", "logs JOB"),
    ("exec shell", "exec TASK"),
    ("ssh", "ssh JOB"),
    ("ps", "ps"),
    ("stats sstat", "top"),
    ("drain", "drain AGENT"),
    ("cordon eligibility", "agents deactivate AGENT"),
    ("uncordon", "agents reactivate AGENT"),
    ("use-context", "context use NAME"),
    ("get-contexts current-context", "context list"),
    ("dashboard", "ui"),
    ("info cluster-info", "doctor"),
    ("qsub", "submit -- ./SCRIPT"),
    ("qstat sprio", "queue"),
    ("seff sreport", "usage"),
];

/// Verbs that need a noun, and the verbs of Meseta that may be their counterparts.
const VERBS: Translations = &[
    ("get list ls", "list"),
    ("describe inspect show status", "show status"),
    ("delete rm remove", "rm remove kill"),
    ("create", "create add submit set"),
];

const FLAGS: Translations = &[
    ("replicas count scale", "instances"),
    ("memory mem-per-cpu m", "mem"),
    ("cpu cores c", "cpus"),
    ("gres gpus-per-node G", "gpus"),
    ("time walltime t", "time_limit"),
    ("job-name J", "name"),
    ("namespace account", "team"),
    ("partition nodelist node-selector C", "constraint"),
    ("completions", "array"),
    ("workdir chdir w D", "cwd"),
    ("wrap entrypoint", "command"),
    ("mail-user", "notify"),
    ("env-file", "env"),
    ("output o", "stdout"),
    ("error", "stderr"),
    ("open-mode", "append"),
    ("port ports expose", "publish"),
    ("port publish p", "host_port"),
    ("mount v", "volume"),
    ("filename f", "job_file"),
    ("schedule", "cron"),
    ("restart requeue", "retries"),
    ("server address", "master"),
];

fn translate(table: Translations, word: &str) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |(foreign, _)| foreign.split(' ').any(|one| one == word)).map(|(_, own)| *own)
}

fn noun<'a>(root: &'a Command, word: &str) -> Option<&'a Command> {
    // kubectl also takes `deployment/web`.
    let word = word.split('/').next()?;
    let mut forms = [word, word.trim_end_matches('s')].into_iter();
    let translated = forms.clone().find_map(|form| translate(NOUNS, form).next());
    match translated {
        Some(name) => root.find_subcommand(name),
        None => forms.find_map(|form| root.find_subcommand(form)),
    }
}

/// Returns the command that does what these words do in another tool, without the name of the program.
pub(super) fn command_for(root: &Command, words: &[&str]) -> Option<String> {
    let is_wrapper = |word: &&str| ["compose", "rollout", "config"].contains(word);
    let mut words = words.iter().copied().skip_while(is_wrapper).filter(|word| !word.starts_with('-'));
    let first = words.next()?;
    let second = words.next();
    if let Some(action) = translate(ACTIONS, first).next() {
        return Some(action.to_owned());
    }
    if let Some(verbs) = translate(VERBS, first).next() {
        let object = second.and_then(|word| noun(root, word)).or_else(|| root.find_subcommand("job"))?;
        return Some(with_verb(object, verbs));
    }
    let object = noun(root, first)?;
    let verb = second.unwrap_or("list");
    if let Some(action) = translate(ACTIONS, verb).next() {
        return ["job", "task", "agents"].contains(&object.get_name()).then(|| action.to_owned());
    }
    let is_foreign = object.get_name().trim_end_matches('s') != first.trim_end_matches('s');
    is_foreign.then(|| with_verb(object, translate(VERBS, verb).next().unwrap_or(verb)))
}

fn with_verb(object: &Command, verbs: &str) -> String {
    match verbs.split(' ').find(|verb| object.find_subcommand(verb).is_some()) {
        Some(verb) => format!("{} {verb}", object.get_name()),
        None => object.get_name().to_owned(),
    }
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
            ("nodes", "'meseta agents'"),
            ("node status", "'meseta agents show'"),
            ("describe deployment/web", "'meseta job status'"),
            ("rollout undo web", "'meseta rollback JOB'"),
            ("compose up -d", "'meseta up'"),
            ("alloc logs a", "'meseta logs JOB'"),
            ("job validate a", "'meseta plan FILE'"),
            ("qstat -u ann", "'meseta queue'"),
            ("submit --replicas=3", "'--instances'"),
            ("submit -o a.out", "use --stdout"),
            ("submit -f a.toml", "'--job_file'"),
            ("run --gres=gpu:1 a", "'--gpus'"),
        ] {
            let message = rejection(typed);
            assert!(message.contains(expected), "{typed}: {message}");
        }
    }

    #[test]
    fn suggested_commands_and_flags_exist() {
        let root = root();
        for (_, own) in ACTIONS.iter().chain(NOUNS).filter(|(_, own)| *own != "doctor") {
            locate(&root, own.split(' ').map(str::to_owned).collect()).unwrap();
        }
        for (_, own) in FLAGS {
            assert!(find_flag(root.find_subcommand("submit").unwrap(), own).is_some(), "{own}");
        }
    }
}
