//! Evaluates templates. Only executors may do this, because a template can allocate any amount of memory.

use std::collections::BTreeMap;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior, Value};

use super::{ConfiguredFile, FileBody, MAX_RENDERED_BYTES, TaskFiles, TemplateService};

/// Maximum number of steps for one template.
const MAX_TEMPLATE_STEPS: u64 = 1_000_000;
/// Maximum depth of loops and macros, as minijinja counts it.
const MAX_TEMPLATE_DEPTH: usize = 100;

/// The reason why a file has no content. It never quotes a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot render the file '{path}': {problem}{details}")]
pub struct RenderError {
    path: String,
    problem: String,
    /// Continues the sentence, and may quote the template or any of its values.
    details: String,
}

impl RenderError {
    /// Returns the error for a file with private texts.
    #[must_use]
    pub fn without_details(self) -> Self {
        Self { details: String::new(), ..self }
    }
}

/// Returns a syntax in which a line with only a statement leaves no empty line.
pub(super) fn syntax() -> SyntaxConfig {
    let mut builder = SyntaxConfig::builder();
    builder.trim_blocks(true).lstrip_blocks(true).keep_trailing_newline(true);
    builder.build().expect("the default delimiters must be valid")
}

fn add_lookup(engine: &mut Environment<'_>, function: &'static str, values: BTreeMap<String, Value>) {
    engine.add_function(function, move |name: String| -> Result<Value, Error> {
        let missing =
            || Error::new(ErrorKind::UndefinedError, format!("{function}('{name}') is not available"));
        values.get(&name).cloned().ok_or_else(missing)
    });
}

fn to_values<T: serde::Serialize>(entries: &BTreeMap<String, T>) -> BTreeMap<String, Value> {
    entries.iter().map(|(name, value)| (name.clone(), Value::from(Serde(value)))).collect()
}

/// A service without ports. Its `port` is undefined, because an empty option would be rendered as a word.
#[derive(serde::Serialize)]
struct PortlessService<'a> {
    host: &'a str,
    ip: &'a str,
    ports: &'a BTreeMap<String, u16>,
}

fn service_value(service: &TemplateService) -> Value {
    let TemplateService { host, ip, port, ports } = service;
    if port.is_some() {
        Value::from(Serde(service))
    } else {
        Value::from(Serde(&PortlessService { host, ip, ports }))
    }
}

impl TaskFiles {
    /// Returns the content of one of the files. `env` has the task's variables, without the cluster's secrets.
    ///
    /// # Errors
    /// The template fails or exceeds a limit, or a secret is missing.
    pub fn render(&self, file: &ConfiguredFile, env: &[(String, String)]) -> Result<Vec<u8>, RenderError> {
        let failed = |problem| RenderError { path: file.path.clone(), problem, details: String::new() };
        let content = match &file.body {
            FileBody::Literal(text) => text.clone().into_bytes(),
            FileBody::Secret(name) => {
                let value = self.secrets.get(name).and_then(Option::as_ref);
                value.ok_or_else(|| failed(format!("the secret '{name}' is not available")))?.0.to_vec()
            }
            FileBody::Template(text) => {
                let result = self.engine(file, env).render_str(text, ());
                result.map_err(|error| self.describe(file, &error))?.into_bytes()
            }
        };
        if content.len() > MAX_RENDERED_BYTES {
            return Err(failed(format!("it has more than {MAX_RENDERED_BYTES} bytes")));
        }
        Ok(content)
    }

    fn engine(&self, file: &ConfiguredFile, env: &[(String, String)]) -> Environment<'static> {
        let mut engine = Environment::new();
        engine.set_syntax(syntax());
        engine.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        engine.set_fuel(Some(MAX_TEMPLATE_STEPS));
        engine.set_recursion_limit(MAX_TEMPLATE_DEPTH);
        engine.add_global("env", Value::from(Serde(env.iter().cloned().collect::<BTreeMap<_, _>>())));
        engine.add_global("var", Value::from(Serde(&file.variables)));
        let texts = self.secrets.iter().filter_map(|(name, value)| {
            let text = str::from_utf8(&value.as_ref()?.0).ok()?;
            Some((name.clone(), Value::from(text)))
        });
        add_lookup(&mut engine, "secret", texts.collect());
        let services = self.services.iter().map(|(name, service)| (name.clone(), service_value(service)));
        add_lookup(&mut engine, "service", services.collect());
        add_lookup(&mut engine, "instances", to_values(&self.instances));
        engine
    }

    fn describe(&self, file: &ConfiguredFile, error: &Error) -> RenderError {
        let details = error.detail().filter(|_| self.secrets.is_empty());
        RenderError {
            path: file.path.clone(),
            problem: format!("line {}: {}", error.line().unwrap_or(1), error.kind()),
            details: details.map(|details| format!(": {details:.200}")).unwrap_or_default(),
        }
    }
}
