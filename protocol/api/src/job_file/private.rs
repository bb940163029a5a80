//! The places in a job that can have [private texts](protocol::private_text).

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use protocol::private_text::{digest_of, mark, marked};

use super::{CheckSpec, CommandLine, JobFile, JobFileEntry, JobSpec, Sidecar, TaskTemplate, Workload};
use crate::jobs::is_cluster_variable;

/// Reports whether a variable can be private. The scheduler and the agents read the others.
pub fn can_be_private(name: &str) -> bool {
    !is_cluster_variable(name)
}

/// Returns the value of a variable that comes from the submitter's machine, with a mark if it can be private.
pub fn private_variable(name: &str, value: &str) -> String {
    if can_be_private(name) { mark(value) } else { value.to_owned() }
}

impl CommandLine {
    fn texts(&self) -> &[String] {
        match self {
            Self::Shell(line) => slice::from_ref(line),
            Self::Words(words) => words,
        }
    }

    fn texts_mut(&mut self) -> &mut [String] {
        match self {
            Self::Shell(line) => slice::from_mut(line),
            Self::Words(words) => words,
        }
    }
}

impl CheckSpec {
    /// Returns the texts of the check's command.
    pub fn command_texts(&self) -> impl Iterator<Item = &String> {
        self.command.iter().chain(self.program.iter())
    }

    fn command_texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.command.iter_mut().chain(self.program.iter_mut())
    }
}

impl JobFileEntry {
    /// Returns the content of the file, and the values of its template's variables.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.content.iter().chain(self.variables.values())
    }
}

impl Sidecar {
    /// Returns the texts of the container's command, and of the commands of its checks.
    pub fn command_texts(&self) -> impl Iterator<Item = &String> {
        let checks = self.health.iter().chain(&self.ready).flat_map(|check| check.command_texts());
        self.command.iter().flat_map(CommandLine::texts).chain(checks)
    }
}

impl JobFile {
    /// Marks all texts that can be private, for a job whose file other users cannot read. The names of its programs and
    /// scripts stay visible, because the cluster looks for them.
    pub fn mark_as_private(&mut self) {
        let mut spec = self.draft();
        let of_cluster = spec.all_variables().filter(|(name, _)| !can_be_private(name));
        let mut public = BTreeSet::from_iter(of_cluster.map(|(_, value)| value.clone()));
        public.extend(self.scripts.keys().map(|name| format!("./{name}")));
        if let Some(CommandLine::Words(words)) = &self.command {
            public.extend(words.first().cloned());
        }
        for text in spec.private_places_mut() {
            if !public.contains(text) && marked(text).or(digest_of(text)).is_none() {
                *text = mark(text);
            }
        }
        // The other fields must stay as they were written, without the defaults of a job.
        let Self {
            env,
            command,
            args,
            scripts,
            health,
            ready,
            sidecars,
            files,
            volumes,
            readiness,
            before_update,
            ..
        } = spec.into_file();
        let rest = std::mem::take(self);
        *self = Self {
            env,
            command,
            args,
            scripts,
            health,
            ready,
            sidecars,
            files,
            volumes,
            readiness,
            before_update,
            ..rest
        };
    }
}

impl JobSpec {
    /// Returns the variables of all containers, and of the task before an update.
    pub fn all_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        let hook = self.service().and_then(|service| service.before_update.as_ref());
        let of_sidecars = self.task.sidecars.iter().map(|sidecar| &sidecar.env);
        of_sidecars.chain([&self.task.env]).chain(hook.map(|hook| &hook.env)).flat_map(BTreeMap::iter)
    }

    /// Returns the texts that can be private: variables, commands, scripts, and the contents and variables of files.
    pub fn private_places(&self) -> impl Iterator<Item = &String> {
        let task = &self.task;
        let hook = self.service().and_then(|service| service.before_update.as_ref());
        let commands = task.command.iter().chain(hook.and_then(|hook| hook.command.as_ref()));
        let readiness = self.service().and_then(|service| service.readiness.as_ref());
        let checks = task.health.iter().chain(&task.ready).chain(readiness);
        self.all_variables()
            .map(|(_, value)| value)
            .chain(commands.flat_map(CommandLine::texts))
            .chain(&task.args)
            .chain(checks.flat_map(|check| check.command_texts()))
            .chain(task.sidecars.iter().flat_map(Sidecar::command_texts))
            .chain(task.volumes.iter().filter_map(|volume| volume.backup.as_ref()?.command.as_ref()))
            .chain(task.scripts.values())
            .chain(task.files.iter().flat_map(JobFileEntry::texts))
    }

    /// Returns the same texts as [`Self::private_places`].
    pub fn private_places_mut(&mut self) -> Vec<&mut String> {
        let TaskTemplate { env, command, args, scripts, health, ready, sidecars, files, volumes, .. } =
            &mut self.task;
        let mut variables = vec![env];
        let mut commands = vec![command];
        let mut checks = vec![health, ready];
        for sidecar in sidecars {
            variables.push(&mut sidecar.env);
            commands.push(&mut sidecar.command);
            checks.extend([&mut sidecar.health, &mut sidecar.ready]);
        }
        if let Workload::Service(service) = &mut self.workload {
            checks.push(&mut service.readiness);
            if let Some(hook) = &mut service.before_update {
                variables.push(&mut hook.env);
                commands.push(&mut hook.command);
            }
        }
        let mut texts = Vec::from_iter(args);
        texts.extend(variables.into_iter().flat_map(BTreeMap::values_mut));
        texts.extend(commands.into_iter().flatten().flat_map(CommandLine::texts_mut));
        texts.extend(checks.into_iter().flatten().flat_map(|check| check.command_texts_mut()));
        texts.extend(volumes.iter_mut().filter_map(|volume| volume.backup.as_mut()?.command.as_mut()));
        texts.extend(scripts.values_mut());
        texts.extend(
            files.iter_mut().flat_map(|file| file.content.iter_mut().chain(file.variables.values_mut())),
        );
        texts
    }

    /// Returns the digests of the job's sealed texts, including the URLs of its webhooks. A digest can occur repeatedly.
    pub fn sealed_digests(&self) -> impl Iterator<Item = &str> {
        let of_webhooks = self.notify.iter().filter_map(|rule| rule.to.sealed_digest());
        self.private_places().filter_map(|text| digest_of(text)).chain(of_webhooks)
    }

    /// Reports whether the job has sealed texts other than variables, which only Meseta's executor puts into place.
    pub(super) fn has_sealed_words(&self) -> bool {
        let is_sealed = |text: &&String| digest_of(text).is_some();
        self.private_places().filter(is_sealed).count()
            > self.all_variables().map(|(_, value)| value).filter(is_sealed).count()
    }
}

#[cfg(test)]
mod tests {
    use crate::job_file::JobFile;

    #[test]
    fn private_file_hides_all_but_its_program_and_the_variables_of_the_cluster() {
        let job = |mark: &str| {
            let text = "type = 'service'\ncommand = ['sh', './run', '!1']\nscripts.run = '!2'\nreadiness.command = '!3'\n\
                env = { A = '!4', B = 'meseta-private:5', NVIDIA_VISIBLE_DEVICES = 'all' }";
            toml::from_str::<JobFile>(&text.replace('!', mark)).unwrap()
        };
        let mut file = job("");
        file.mark_as_private();
        assert_eq!(file, job("meseta-private:"));
    }

    #[test]
    fn both_lists_have_the_same_places() {
        let text = "type = 'service'\ncommand = ['1', '2']\nenv.A = '3'\nhealth.command = '4'\nready.program = ['5']\n\
            readiness.command = '6'\nbefore_update = { command = '7', env.A = '8' }\nfiles = [{ path = 'a', content = '9', variables.a = 'g' }]\n\
            sidecars = [{ name = 's', command = 'a', env.A = 'b', health.command = 'c', ready.command = 'd' }]\n\
            args = ['e']\nscripts.a = 'h'\nvolumes = [{ path = 'a', backup = { every = '1h', command = 'f' } }]";
        let mut spec = toml::from_str::<JobFile>(text).unwrap().draft();
        let sorted = |mut texts: Vec<String>| {
            texts.sort();
            texts.concat()
        };
        assert_eq!(sorted(spec.private_places().cloned().collect()), "123456789abcdefgh");
        assert_eq!(
            sorted(spec.private_places_mut().into_iter().map(std::mem::take).collect()),
            "123456789abcdefgh"
        );
    }
}
