//! The command of a container.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{CommandLine, FetchSpec, JobFileEntry, Sidecar, can_be_private};
use api::jobs::exit_status::NOT_STARTED;
use protocol::container::{IMAGE_USER_VARIABLE, host_account};
use protocol::private_text::{WORD_VARIABLE_PREFIX, digest_of, reference};
use protocol::sealed_upload::key_variable;
use protocol::upload::ChunkHash;
use protocol::{Command, CommandInfo, Environment, SecretText, SecretVariable, Uri};

use super::{Member, TaskContext};

/// The start of the variables from which the preamble writes the scripts.
const SCRIPT_VARIABLE_PREFIX: &str = "MESETA_SCRIPT_";

/// Shell commands that run before the job's command, with the variables that carry their data.
#[derive(Default)]
struct Preamble {
    /// Complete lines; empty if the command needs no preparation.
    text: String,
    variables: BTreeMap<String, String>,
}

impl Preamble {
    fn add_step(&mut self, step: &str) {
        self.text += &format!("{step} || exit {NOT_STARTED}\n");
    }
}

fn uri(file: &FetchSpec) -> Uri {
    Uri {
        value: file.uri.clone(),
        executable: file.executable,
        extract: file.extract.unwrap_or(true),
        cache: file.cache,
        output_file: file.output_file.clone(),
    }
}

/// Returns the download that unpacks a project or the files of a volume in the sandbox.
fn project_uri(project: &ChunkHash) -> Uri {
    let output_file = Some(".meseta-project.tar".to_owned());
    uri(&FetchSpec { uri: project.to_uri(), output_file, ..FetchSpec::default() })
}

fn secret_variable((name, source): (&String, &String)) -> SecretVariable {
    SecretVariable { name: name.clone(), reference: Some(source.clone()), value: None }
}

impl TaskContext<'_> {
    pub(super) fn command(&self, member: Member<'_>) -> CommandInfo {
        let fields = member.fields;
        let has_preamble = member.is_own && !super::workplace::has_setup(&self.version.spec);
        let preamble = if has_preamble { self.preamble() } else { Preamble::default() };
        let mut variables = self.variables(member);
        variables.extend(fields.env.clone());
        variables.extend(preamble.variables);
        if fields.image.is_some() && self.named_user(fields).is_none() {
            variables.entry(IMAGE_USER_VARIABLE.to_owned()).or_default();
        }
        if let Some(user) = &member.runtime.image_user {
            variables.insert(IMAGE_USER_VARIABLE.to_owned(), user.clone());
        }
        let mut private = self.private_variables(member, &mut variables);
        let mounted = fields.volumes.iter().filter_map(|volume| volume.upload.as_deref());
        let project = self.version.spec.task.project.as_deref().filter(|_| member.is_own);
        let uris: Vec<Uri> =
            project.into_iter().chain(mounted).map(project_uri).chain(fields.fetch.iter().map(uri)).collect();
        let uploads = BTreeSet::from_iter(uris.iter().filter_map(|uri| ChunkHash::in_uri(&uri.value)));
        private.extend(uploads.into_iter().filter_map(|upload| self.upload_key(upload)));
        CommandInfo {
            user: self.named_user(fields).or_else(|| self.account()),
            environment: Environment(variables.into_iter().collect()),
            secrets: fields.secrets.iter().map(secret_variable).chain(private).collect(),
            uris,
            command: self.program(member, &preamble.text),
        }
    }

    fn upload_key(&self, upload: ChunkHash) -> Option<SecretVariable> {
        let key = SecretText::new(*self.upload_keys.get(&upload)?);
        Some(SecretVariable { name: key_variable(upload), reference: None, value: Some(key) })
    }

    /// Takes the sealed values out of a container's variables. Returns them as secrets, together with the sealed words of
    /// its commands, and the sealed scripts and files that its executor writes.
    fn private_variables(
        &self,
        member: Member<'_>,
        variables: &mut BTreeMap<String, String>,
    ) -> Vec<SecretVariable> {
        let spec = &self.version.spec;
        let mut private = Vec::new();
        variables.retain(|name, value| {
            let digest =
                digest_of(value).filter(|_| can_be_private(name) || name.starts_with(SCRIPT_VARIABLE_PREFIX));
            private.extend(digest.map(|digest| self.private_variable(name.clone(), digest)));
            digest.is_none()
        });
        let of_job =
            spec.task.args.iter().chain(spec.readiness().into_iter().flat_map(|check| check.command_texts()));
        let of_job = of_job
            .chain(spec.task.scripts.values().filter(|_| super::workplace::has_setup(spec)))
            .chain(spec.task.files.iter().flat_map(JobFileEntry::texts));
        let words = member.fields.command_texts().chain(of_job.filter(|_| member.is_own));
        for digest in BTreeSet::from_iter(words.filter_map(|word| digest_of(word))) {
            private.push(self.private_variable(format!("{WORD_VARIABLE_PREFIX}{digest}"), digest));
        }
        private
    }

    /// If the text is lost, the variable names a secret that cannot exist, so that no task starts without the text.
    fn private_variable(&self, name: String, digest: &str) -> SecretVariable {
        let value = self.private_texts.get(digest).copied().map(SecretText::new);
        SecretVariable { name, reference: value.is_none().then(|| reference(digest)), value }
    }

    /// Returns the job's account on the agents; none for the agent's own user.
    pub(super) fn account(&self) -> Option<String> {
        let account = host_account(&self.version.spec.task.user);
        (!account.is_empty()).then(|| account.to_owned())
    }

    /// Returns the user that the job file has chosen for a container, in place of the job's account or of the user
    /// of its image.
    pub(super) fn named_user(&self, fields: &Sidecar) -> Option<String> {
        let replaces_image_user = self.version.sets_image_user && fields.image.is_some();
        fields.user.clone().or_else(|| replaces_image_user.then(|| self.version.spec.task.user.clone()))
    }

    /// Returns the steps that write the job's scripts, and change to its working directory.
    fn preamble(&self) -> Preamble {
        let spec = &self.version.spec;
        let mut preamble = Preamble::default();
        for (number, (name, text)) in spec.task.scripts.iter().enumerate() {
            let variable = format!("{SCRIPT_VARIABLE_PREFIX}{number}");
            let path = format!("\"$MESOS_SANDBOX/{name}\"");
            let step = format!("printf %s \"${variable}\" >{path} && chmod +x {path}");
            // The whole team can read the other files of a sandbox.
            preamble.add_step(&if digest_of(text).is_some() {
                format!("(umask 077 && {step})")
            } else {
                step
            });
            preamble.text += &format!("unset {variable}\n");
            preamble.variables.insert(variable, text.clone());
        }
        if spec.task.works_in_upload() && spec.task.docker.is_some() {
            preamble.add_step("cd \"$MESOS_SANDBOX\"");
        }
        match &spec.task.cwd {
            // An image may have no shell, so Meseta's containerizer sets the directory itself.
            Some(_) if spec.task.image.is_some() && spec.task.docker.is_none() => {}
            Some(directory) => {
                preamble.add_step("cd -- \"$MESETA_CWD\"");
                preamble.variables.insert("MESETA_CWD".to_owned(), directory.clone());
            }
            None if spec.task.scripts.is_empty() => {}
            None => preamble.add_step("cd \"$MESOS_SANDBOX\""),
        }
        preamble
    }

    fn program(&self, member: Member<'_>, preamble: &str) -> Command {
        let spec = &self.version.spec;
        // Unlike the arguments of other containers, those of Docker do not start with the name of the
        // program.
        let skipped = usize::from(spec.task.docker.is_some() || member.runtime.docker_defaults);
        match &member.fields.command {
            Some(CommandLine::Shell(text)) => Command::Shell(format!("{preamble}{text}")),
            Some(CommandLine::Words(words)) if preamble.is_empty() => Command::Argv {
                path: words.first().cloned().unwrap_or_default(),
                arguments: words.iter().skip(skipped).cloned().collect(),
            },
            Some(CommandLine::Words(words)) => {
                let script = format!("{preamble}exec \"$@\"");
                let shell = ["sh", "-c", &script, "sh"].map(str::to_owned);
                let arguments = shell.into_iter().chain(words.iter().cloned()).skip(skipped);
                Command::Argv { path: "/bin/sh".to_owned(), arguments: arguments.collect() }
            }
            None if member.is_own => Command::Argv { path: String::new(), arguments: spec.task.args.clone() },
            None => Command::Argv { path: String::new(), arguments: Vec::new() },
        }
    }
}
