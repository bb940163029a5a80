//! Reads and writes application files.

use std::collections::BTreeMap;

use protocol::TeamName;
use protocol::private_text::{mark, marked};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::variables::{ExpandedText, OPENING, VariableExpander, VariableProblem, default_of, scalar_text};
use super::{Application, ApplicationError, MAX_APPLICATION_JOBS, SecretOrigin};
use crate::job_file::diagnose::{malformed_part, problem_at, read_alone, syntax_problem};
use crate::job_file::nesting::from_toml;
use crate::job_file::outline::PathStep::{self, Field};
use crate::job_file::{JobFile, JobFileError, can_be_private};

const TABLES: [&str; 3] = ["variables", "secrets", "jobs"];
const TOP_FIELDS: &str = "an application has name, team, [variables], [secrets] and [jobs.NAME]; \
    use 'meseta submit' for the file of a single job";

/// A file in TOML that describes an application, or that sets its variables.
#[derive(Clone, Debug, Default)]
pub struct ApplicationText {
    /// The path for messages.
    pub path: String,
    /// The text before variables are substituted.
    pub text: String,
}

impl ApplicationText {
    /// Reports whether the text has a table of jobs, even if it has a syntax error.
    pub fn has_jobs(&self) -> bool {
        match from_toml::<BTreeMap<String, IgnoredAny>>(&self.text) {
            Ok(fields) => fields.contains_key("jobs"),
            Err(_) => self.text.lines().any(|line| line.starts_with("[jobs")),
        }
    }

    /// Reads a file of variables, which has lines such as `tag = "1.4"`.
    ///
    /// # Errors
    /// The text is not TOML, or has a table or a list.
    pub fn variables(&self) -> Result<BTreeMap<String, String>, ApplicationError> {
        let mut values = BTreeMap::new();
        for (name, value) in self.document()?.as_object().into_iter().flatten() {
            let invalid =
                || self.mistake(&[Field(name)], "a variable must be a string, a number, true or false");
            values.insert(name.clone(), scalar_text(value).ok_or_else(invalid)?);
        }
        Ok(values)
    }

    fn document(&self) -> Result<Value, ApplicationError> {
        from_toml(&self.text).map_err(|error: toml::de::Error| {
            self.fault(JobFileError {
                problems: vec![syntax_problem(&self.text, error.message(), error.span())],
            })
        })
    }

    fn fault(&self, error: JobFileError) -> ApplicationError {
        ApplicationError::File { file: self.clone(), error }
    }

    fn mistake(&self, path: &[PathStep<'_>], sentence: &str) -> ApplicationError {
        self.fault(problem_at(&self.text, path, sentence))
    }

    /// Returns the document, if its top has only the fields of an application.
    fn checked_document(&self) -> Result<Value, ApplicationError> {
        let document = self.document()?;
        for (name, value) in document.as_object().into_iter().flatten() {
            let is_table = TABLES.contains(&name.as_str());
            if is_table && !value.is_object() {
                return Err(self.mistake(&[Field(name)], &format!("'{name}' must be a table")));
            }
            if !is_table && name != "name" && name != "team" {
                return Err(self.mistake(&[Field(name)], &format!("unknown field '{name}': {TOP_FIELDS}")));
            }
        }
        Ok(document)
    }
}

/// Merges tables field by field. The lists whose fields are named in `growing_lists` get the later entries in addition.
/// All other values are replaced.
pub fn merge_tables(base: &mut Value, later: Value, growing_lists: &[&str]) {
    match later {
        Value::Object(fields) if base.is_object() => {
            for (name, mut value) in fields {
                if growing_lists.contains(&name.as_str())
                    && let Some(items) = base[&name].as_array_mut()
                    && let Some(additions) = value.as_array_mut()
                {
                    items.append(additions);
                } else {
                    merge_tables(&mut base[name], value, growing_lists);
                }
            }
        }
        other => *base = other,
    }
}

/// Reports whether a text of an application is one of the [places](crate::job_file::JobSpec::private_places) that can
/// be private.
fn is_private_place(path: &[PathStep<'_>]) -> bool {
    let [Field("jobs"), _, inner @ ..] = path else { return false };
    match inner {
        [.., Field("secrets" | "labels"), Field(_)] => false,
        [Field("env"), Field(name)]
        | [Field("before_update"), Field("env"), Field(name)]
        | [Field("sidecars"), _, Field("env"), Field(name)] => can_be_private(name),
        [Field("scripts"), _]
        | [Field("files"), _, Field("content")]
        | [Field("files"), _, Field("variables"), _]
        | [.., Field("command")]
        | [.., Field("command" | "program" | "args"), PathStep::Item(_)] => true,
        _ => false,
    }
}

fn has_path(document: &Value, path: &[PathStep<'_>]) -> bool {
    let found = path.iter().try_fold(document, |value, step| match *step {
        Field(name) => value.get(name),
        PathStep::Item(index) => value.get(index),
    });
    found.is_some()
}

/// The merged files of an application, with the values of its variables.
#[derive(Debug)]
pub struct ApplicationFiles {
    files: Vec<ApplicationText>,
    document: Value,
    variables: BTreeMap<String, Option<String>>,
}

impl ApplicationFiles {
    /// Merges files, of which the later ones take precedence, and sets variables.
    ///
    /// # Errors
    /// A file is malformed, or none of them declares one of the variables.
    pub fn read(
        files: Vec<ApplicationText>,
        values: BTreeMap<String, String>,
    ) -> Result<Self, ApplicationError> {
        let mut document = Value::Null;
        let mut variables = BTreeMap::new();
        for file in &files {
            let own = file.checked_document()?;
            for (name, declaration) in own["variables"].as_object().into_iter().flatten() {
                let default = default_of(name, declaration).map_err(|problem| {
                    file.mistake(&[Field("variables"), Field(name)], &problem.to_string())
                })?;
                variables.insert(name.clone(), default);
            }
            // A secret has one origin, so a later one replaces it.
            if let Some(secrets) = document.get_mut("secrets").and_then(Value::as_object_mut) {
                secrets.retain(|name, _| own["secrets"].get(name).is_none());
            }
            merge_tables(&mut document, own, &[]);
        }
        for (name, value) in values {
            if variables.insert(name.clone(), Some(value)).is_none() {
                return Err(ApplicationError::UnknownVariable(name));
            }
        }
        Ok(Self { files, document, variables })
    }

    /// Returns the application with only its name and its team, which needs none of the other variables. The name is
    /// empty if the files have none.
    ///
    /// # Errors
    /// One of these fields is invalid.
    pub fn identity(&self) -> Result<Application, ApplicationError> {
        let name: Option<String> =
            self.typed(&[Field("name")], &self.document["name"], "write name = \"shop\"")?;
        let team = self.typed(&[Field("team")], &self.document["team"], "write team = \"web\"")?;
        Ok(Application { name: name.unwrap_or_default(), team, ..Application::default() })
    }

    /// Returns the short names of the jobs, which need no variables.
    pub fn job_names(&self) -> Vec<String> {
        self.document["jobs"].as_object().into_iter().flatten().map(|(name, _)| name.clone()).collect()
    }

    /// Returns the whole application.
    ///
    /// # Errors
    /// A required variable has no value, or a secret or a job is malformed.
    pub fn application(&self) -> Result<Application, ApplicationError> {
        let mut application = self.identity()?;
        for (name, value) in &self.variables {
            let path = [Field("variables"), Field(name)];
            let missing = || self.mistake(&path, &VariableProblem::Missing(name.clone()).to_string());
            application.variables.insert(name.clone(), value.clone().ok_or_else(missing)?);
        }
        for (name, origin) in self.document["secrets"].as_object().into_iter().flatten() {
            let remedy = r#"write { file = "PATH" }, { env = "NAME" } or { value = "${var.NAME}" }"#;
            application
                .secrets
                .insert(name.clone(), self.typed(&[Field("secrets"), Field(name)], origin, remedy)?);
        }
        let jobs = self.document["jobs"].as_object().filter(|jobs| jobs.len() <= MAX_APPLICATION_JOBS);
        for (name, fields) in jobs.ok_or(ApplicationError::Size)? {
            application.jobs.push(self.job(name, fields.clone())?);
        }
        Ok(application)
    }

    fn job(&self, name: &str, mut fields: Value) -> Result<JobFile, ApplicationError> {
        let path = [Field("jobs"), Field(name)];
        if !fields.is_object() {
            return Err(
                self.mistake(&path, &format!("the job '{name}' must be a table: write [jobs.{name}]"))
            );
        }
        if let Some(field) =
            ["name", "team", "application"].into_iter().find(|field| fields.get(field).is_some())
        {
            let sentence = format!("the application sets '{field}' for its jobs: remove it");
            return Err(self.mistake(&[Field("jobs"), Field(name), Field(field)], &sentence));
        }
        self.expand(&path, &mut fields, &mut VariableExpander::new(&self.variables))?;
        let spec = JobFile::deserialize_shared(&fields).map_err(|error| {
            let file = self.file_with(&path);
            file.fault(malformed_part(&file.text, &path, &fields, &error.to_string()))
        })?;
        Ok(JobFile { name: name.into(), ..spec })
    }

    fn typed<T: DeserializeOwned>(
        &self,
        path: &[PathStep<'_>],
        value: &Value,
        remedy: &str,
    ) -> Result<T, ApplicationError> {
        let mut value = value.clone();
        self.expand(path, &mut value, &mut VariableExpander::new(&self.variables))?;
        // The message of serde could quote a secret.
        T::deserialize(value).map_err(|_| self.mistake(path, &format!("this value is invalid: {remedy}")))
    }

    /// Replaces the variables in all strings. A string becomes a number or a boolean if its field of a job needs that.
    fn expand(
        &self,
        path: &[PathStep<'_>],
        value: &mut Value,
        expander: &mut VariableExpander<'_>,
    ) -> Result<(), ApplicationError> {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields {
                    self.expand(&[path, &[Field(name)]].concat(), field, expander)?;
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.expand(&[path, &[PathStep::Item(index)]].concat(), item, expander)?;
                }
            }
            Value::String(text) if text.contains(OPENING) => {
                let ExpandedText { mut text, is_private } =
                    expander.expand(text).map_err(|problem| self.mistake(path, &problem.to_string()))?;
                if is_private && is_private_place(path) && marked(&text).is_none() {
                    text = mark(&text);
                }
                let unquoted = serde_json::from_slice::<Value>(text.as_bytes())
                    .ok()
                    .filter(|other| other.is_number() || other.is_boolean());
                *value = Value::String(text);
                if let [Field("jobs"), _, inner @ ..] = path
                    && let Some(unquoted) = unquoted
                    && read_alone(inner, value).is_err()
                    && read_alone(inner, &unquoted).is_ok()
                {
                    *value = unquoted;
                }
            }
            Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
        Ok(())
    }

    /// Returns the last file that sets a value of the merged document.
    fn file_with(&self, path: &[PathStep<'_>]) -> ApplicationText {
        let sets_value = |file: &&ApplicationText| file.document().is_ok_and(|own| has_path(&own, path));
        self.files.iter().rfind(sets_value).cloned().unwrap_or_default()
    }

    fn mistake(&self, path: &[PathStep<'_>], sentence: &str) -> ApplicationError {
        self.file_with(path).mistake(path, sentence)
    }
}

#[derive(Serialize)]
struct WrittenApplication<'a> {
    name: &'a str,
    team: Option<&'a TeamName>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    variables: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    secrets: &'a BTreeMap<String, SecretOrigin>,
    jobs: BTreeMap<&'a str, Value>,
}

impl Application {
    /// Returns an application file with the same jobs and secrets.
    ///
    /// # Errors
    /// A job has a number that TOML cannot express.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let mut jobs = BTreeMap::new();
        for spec in &self.jobs {
            let unnamed = JobFile { name: Default::default(), ..spec.clone() };
            jobs.insert(spec.name.as_str(), unnamed.to_pruned_json());
        }
        let Self { name, team, variables, secrets, .. } = self;
        let text =
            toml::to_string(&WrittenApplication { name, team: team.as_ref(), variables, secrets, jobs })?;
        crate::job_file::escape_c1_controls(text.replace(OPENING, &format!("${OPENING}")))
    }
}
