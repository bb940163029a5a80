//! The configuration files of a container.

use api::job_file::{JobSpec, SpecError};
use protocol::TaskInfo;
use protocol::wire::v1::volume::{Mode, Source, source};
use protocol::wire::v1::{Secret, Volume, secret};

use super::TaskContext;
use super::container::source_of;

impl TaskContext<'_> {
    /// Returns an empty, writable secret for each file. The executor fills it.
    pub(super) fn file_volumes(&self) -> impl Iterator<Item = Volume> {
        let files = self.files.iter().filter(|all| all.are_mounted).flat_map(|all| &all.files);
        files.map(|file| {
            let empty = Secret {
                r#type: Some(secret::Type::Value.into()),
                reference: None,
                value: Some(secret::Value::default()),
            };
            Volume {
                mode: Mode::Rw.into(),
                container_path: file.path.clone(),
                source: Some(Source { secret: Some(empty), ..source_of(source::Type::Secret) }),
                ..Volume::default()
            }
        })
    }
}

/// Checks that the files have arrived with their content, and that their templates find their variables in a task.
pub(super) fn validate(spec: &JobSpec, example: &TaskInfo) -> Result<(), SpecError> {
    let is_set = |name: &str| {
        // The example lacks the variables of peers, of gangs and of scheduled runs.
        spec.gang().is_some()
            || name.starts_with("MESETA_PEER")
            || name == super::SCHEDULED_AT
            || name == "MESOS_SANDBOX"
            || spec.task.env.contains_key(name)
            || example.command.iter().flat_map(|command| &command.environment.0).any(|(own, _)| own == name)
    };
    for file in spec.task.files.iter() {
        let invalid = |problem: &str| {
            Err(SpecError {
                field: "files".to_owned(),
                problem: format!("has '{:.100}', {problem}", file.path),
            })
        };
        if file.source.is_some() {
            return invalid("whose 'source' only the command line can read: send the text as 'content'");
        }
        for variable in file.needs()?.variables {
            let remedy = match variable.split_once('.') {
                Some(("env", name)) if spec.task.secrets.contains_key(name) => {
                    "read secrets with secret(\"NAME\")"
                }
                Some(("env", name)) if !is_set(name) => "set it in 'env', or use the filter 'default'",
                Some(("var", name)) if !file.variables.contains_key(name) => {
                    "set it in 'variables', or use the filter 'default'"
                }
                _ => continue,
            };
            return invalid(&format!("whose template lacks {variable:.100}: {remedy}"));
        }
    }
    Ok(())
}
