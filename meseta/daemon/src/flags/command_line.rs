//! The command line of a daemon, in the forms that Mesos accepts: `--name=VALUE`, `--name VALUE`, and for
//! switches also `--name` and `--no-name`.

use super::error::FlagError;
use super::origin::Origin;
use super::values::FlagValues;

impl FlagValues {
    pub(super) fn read_command_line(&mut self, arguments: &[String]) -> Result<(), FlagError> {
        let command = self.command;
        let unexpected = |given: &String| FlagError::UnexpectedArgument { given: given.clone(), command };
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            if argument == "--" {
                return arguments.next().map_or(Ok(()), |given| Err(unexpected(given)));
            }
            let Some(body) = argument.strip_prefix("--") else {
                if argument.starts_with('-') && argument.len() > 1 {
                    return Err(self.unknown(argument.clone(), &Origin::CommandLine));
                }
                return Err(unexpected(argument));
            };
            let name = body.split_once('=').map_or(body, |(name, _)| name);
            let Some(named) = self.find(name) else {
                return Err(self.unknown(format!("--{name}"), &Origin::CommandLine));
            };
            let value = match body.split_once('=') {
                Some((_, value)) => Some(value.to_owned()),
                None if named.flag.is_switch() => None,
                None => arguments.next().cloned(),
            };
            self.set(named, value, Origin::CommandLine)?;
        }
        Ok(())
    }
}
