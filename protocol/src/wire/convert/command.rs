//! Conversion of commands.

use crate::validate::Invalid;
use bytes::Bytes;

use super::secret::{Content, secret};
use crate::command::{Command, CommandInfo, Environment, Uri};
use crate::secret::{SecretText, SecretVariable};
use crate::validate::excerpt;
use crate::wire::v1;
use v1::environment::variable::Type;
use v1::secret::Type as Kind;

/// Converts a command. Without `shell`, the command is for the shell, as in Mesos. The arguments of a shell
/// command are ignored.
///
/// # Errors
/// The reason why the command is invalid: the shell command is missing, or a variable has no value.
pub fn command(info: v1::CommandInfo) -> Result<CommandInfo, Invalid> {
    let command = if info.shell() {
        Command::Shell(info.value.ok_or("Shell command is not specified")?)
    } else {
        Command::Argv { path: info.value.unwrap_or_default(), arguments: info.arguments }
    };
    let mut environment = Vec::new();
    let mut secrets = Vec::new();
    for wire in info.environment.unwrap_or_default().variables {
        match wire.r#type() {
            Type::Secret => secrets.push(secret_variable(wire)?),
            _ => environment.push(variable(wire)?),
        }
    }
    Ok(CommandInfo {
        command,
        environment: Environment(environment),
        secrets,
        uris: info.uris.into_iter().map(uri).collect(),
        user: info.user,
    })
}

fn variable(variable: v1::environment::Variable) -> Result<(String, String), Invalid> {
    let excerpt = excerpt(&variable.name);
    let must = |rule| Invalid(format!("Environment variable '{excerpt}' of type 'VALUE' must {rule}"));
    match variable.r#type() {
        Type::Unknown | Type::Secret => {
            Err(Invalid("Environment variable of type 'UNKNOWN' is not allowed".to_owned()))
        }
        Type::Value if variable.secret.is_some() => Err(must("not have a secret set")),
        Type::Value => match variable.value {
            Some(value) => Ok((variable.name, value)),
            None => Err(must("have a value set")),
        },
    }
}

/// Converts a variable of type SECRET. Source of the sentences: Mesos.
fn secret_variable(variable: v1::environment::Variable) -> Result<SecretVariable, Invalid> {
    let excerpt = excerpt(&variable.name);
    let must = |rule| Invalid(format!("Environment variable '{excerpt}' of type 'SECRET' must {rule}"));
    let wire = variable.secret.ok_or_else(|| must("have a secret set"))?;
    if variable.value.is_some() {
        return Err(must("not have a value set"));
    }
    let invalid = |why: &str| format!("Environment variable '{excerpt}' specifies an invalid secret: {why}");
    let (reference, value) = match secret(&wire).map_err(invalid)? {
        Content::Reference(name) => (Some(name.to_owned()), None),
        Content::Value(data) => match str::from_utf8(data) {
            Ok(text) => (None, Some(SecretText::new(text))),
            Err(_) => return Err(Invalid(invalid("The value must be UTF-8"))),
        },
    };
    Ok(SecretVariable { name: variable.name, reference, value })
}

fn uri(uri: v1::command_info::Uri) -> Uri {
    Uri {
        executable: uri.executable(),
        extract: uri.extract(),
        cache: uri.cache(),
        value: uri.value,
        output_file: uri.output_file,
    }
}

/// Converts a command to Mesos's message. It has the values of secrets if the command has them.
pub fn command_to_wire(info: &CommandInfo) -> v1::CommandInfo {
    let (shell, value, arguments) = match &info.command {
        Command::Shell(text) => (true, text, Vec::new()),
        Command::Argv { path, arguments } => (false, path, arguments.clone()),
    };
    let variable = |(name, value): &(String, String)| v1::environment::Variable {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    };
    let variables = info.environment.0.iter().map(variable);
    let variables: Vec<_> = variables.chain(info.secrets.iter().map(secret_variable_to_wire)).collect();
    v1::CommandInfo {
        uris: info.uris.iter().map(uri_to_wire).collect(),
        environment: (!variables.is_empty()).then_some(v1::Environment { variables }),
        shell: Some(shell),
        value: Some(value.clone()),
        arguments,
        user: info.user.clone(),
    }
}

fn secret_variable_to_wire(variable: &SecretVariable) -> v1::environment::Variable {
    let SecretVariable { name, reference, value } = variable;
    let reference = reference.as_ref().filter(|_| value.is_none());
    let secret = v1::Secret {
        r#type: Some(if reference.is_some() { Kind::Reference } else { Kind::Value }.into()),
        reference: reference.map(|name| v1::secret::Reference { name: name.clone(), key: None }),
        value: value
            .as_ref()
            .map(|text| v1::secret::Value { data: Bytes::copy_from_slice(text.reveal().as_bytes()) }),
    };
    v1::environment::Variable {
        name: name.clone(),
        r#type: Some(Type::Secret.into()),
        secret: Some(secret),
        ..Default::default()
    }
}

fn uri_to_wire(uri: &Uri) -> v1::command_info::Uri {
    v1::command_info::Uri {
        value: uri.value.clone(),
        executable: Some(uri.executable),
        extract: Some(uri.extract),
        cache: Some(uri.cache),
        output_file: uri.output_file.clone(),
    }
}
