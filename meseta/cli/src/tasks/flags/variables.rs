//! Flags that hold environment variables.

use std::collections::BTreeMap;

use crate::flags::{FlagError, Flags};

/// Parses a flag of the form `NAME=VALUE,...`, or a JSON object of strings. Returns no variables if the flag is not set.
///
/// # Errors
/// The value has neither form, or the name or value of a variable is invalid.
pub(super) fn parse_variables(flags: &Flags, name: &'static str) -> Result<Vec<(String, String)>, FlagError> {
    let Some(text) = flags.text(name) else { return Ok(Vec::new()) };
    let invalid = || flags.invalid(name, "expected NAME=VALUE,... or a JSON object of strings");
    let variables: Vec<(String, String)> = if text.trim_start().starts_with('{') {
        let object: BTreeMap<String, String> = serde_json::from_str(text).map_err(|_| invalid())?;
        object.into_iter().collect()
    } else {
        let parts = text.split(',').filter(|part| !part.is_empty());
        let pairs = parts.map(|part| part.split_once('=').ok_or_else(invalid));
        pairs
            .map(|pair| pair.map(|(name, value)| (name.to_owned(), value.to_owned())))
            .collect::<Result<_, _>>()?
    };
    let valid = |(name, value): &(String, String)| {
        !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0')
    };
    if variables.iter().all(valid) { Ok(variables) } else { Err(invalid()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Positional};

    const FLAGS: &[FlagGroup] = &[FlagGroup {
        title: "All",
        flags: &[Flag::new("env", FlagKind::Text("NAME=VALUE,..."), "Environment variables")],
    }];

    fn parse(text: &str) -> Result<Vec<(String, String)>, FlagError> {
        let arguments = [format!("--env={text}")];
        let flags = Flags::load("test", FLAGS, Positional::None, &arguments, &FlagSources::default())?;
        parse_variables(&flags, "env")
    }

    #[test]
    fn variables_are_parsed_from_lists_and_json() {
        let expected = [("A".to_owned(), "1=2".to_owned()), ("B".to_owned(), String::new())];
        assert_eq!(parse("A=1=2,,B=").unwrap(), expected);
        assert_eq!(parse(r#"{"B": "", "A": "1=2"}"#).unwrap(), expected);
        for invalid in
            ["A", "=1", r#"{"A": 1}"#, r#"{"": "1"}"#, r#"{"A=B": "1"}"#, r#"{"A": "\u0000"}"#, "{"]
        {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
