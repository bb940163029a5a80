//! Types and parsers for the values of flags that several daemons have.
//!
//! A parser sees one value, and reads no files. Its error describes the value that it expects.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use protocol::notation::{ByteSize, Span};
use protocol::{Ranges, Resources, Role, Scalar};

/// Parses a duration such as `15secs`.
pub fn duration(text: &str) -> Result<Duration> {
    Ok(text.parse::<Span>()?.0)
}

/// Parses ranges of ports such as `[1000-2000]`.
pub fn port_ranges(text: &str) -> Result<Ranges> {
    let resources = format!("ports:{text}").parse::<Resources>().ok();
    let ranges = resources.map(|resources| resources.ranges("ports")).filter(|ranges| !ranges.is_empty());
    ranges.context("expected a range of ports such as [1000-2000]")
}

/// Parses a duration above zero.
pub fn positive_duration(text: &str) -> Result<Duration> {
    let duration = duration(text)?;
    ensure!(!duration.is_zero(), "expected a duration above zero");
    Ok(duration)
}

/// Parses a size above zero.
pub fn positive_size(text: &str) -> Result<ByteSize> {
    let size: ByteSize = text.parse()?;
    ensure!(size.bytes() > 0, "expected a value above zero");
    Ok(size)
}

/// Parses a whole number above zero.
pub fn positive_number<T: FromStr + Default + PartialOrd>(text: &str) -> Result<T> {
    let number = text.parse().ok().filter(|number| *number > T::default());
    number.context("expected a whole number above zero")
}

/// Parses a number from 0 to 1.
pub fn fraction(text: &str) -> Result<Scalar> {
    let fraction = text.parse::<Scalar>().ok().filter(|fraction| fraction.millis() <= 1000);
    fraction.context("expected a fraction from 0 to 1")
}

/// Parses the number of a TCP or UDP port.
pub fn port(text: &str) -> Result<u16> {
    text.parse().ok().context("expected a port, 0 to 65535")
}

/// Parses an address of IPv4 or IPv6.
pub fn ip_address(text: &str) -> Result<IpAddr> {
    text.parse().ok().context("expected an IP address")
}

/// Parses a path that may be empty, as it is in some configurations of Mesos. clap's own parser rejects that.
pub fn optional_path(text: &str) -> Result<PathBuf, Infallible> {
    Ok(text.into())
}

/// Parses the name of a role, and checks it as a master would.
pub fn role(text: &str) -> Result<Role> {
    let role = Role::from(text);
    protocol::validate::role(&role).map_err(|reason| anyhow::anyhow!("{reason}"))?;
    Ok(role)
}

/// Returns the items of a list that is separated by commas, without spaces and empty items.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Names or paths that were separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names(pub Vec<String>);

impl Names {
    /// Returns the names of a flag that may be missing.
    pub fn of(flag: &Option<Self>) -> &[String] {
        flag.as_ref().map_or(&[], |names| &names.0)
    }

    /// Returns whether the list has a name, in upper or lower case.
    pub fn contains(&self, wanted: &str) -> bool {
        self.0.iter().any(|name| name.eq_ignore_ascii_case(wanted))
    }
}

impl FromStr for Names {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(items(text).map(str::to_owned).collect()))
    }
}

/// A value that logs and pages must not show.
#[derive(Clone)]
pub struct SecretText(pub String);

impl FromStr for SecretText {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(...)")
    }
}

/// The path of a file with secrets, optionally after `file://`. Unlike other values, it is not replaced by
/// the content of the file, which would then appear in logs and pages.
#[derive(Clone, Debug)]
pub struct SecretFile(String);

impl SecretFile {
    /// Returns the path in a flag, unless the flag is missing or empty.
    pub fn path(flag: &Option<Self>) -> Option<&str> {
        flag.as_ref().map(|file| file.0.as_str()).filter(|path| !path.is_empty())
    }
}

impl FromStr for SecretFile {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.strip_prefix("file://").unwrap_or(text).to_owned()))
    }
}

/// Resources with the text that they were parsed from. An agent needs the text, because `gpus:0` turns the
/// detection of GPUs off although it adds no resource.
#[derive(Clone, Debug)]
pub struct ResourcesText {
    pub text: String,
    pub resources: Resources,
}

impl FromStr for ResourcesText {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        Ok(Self { text: text.to_owned(), resources: Resources::parse(text)? })
    }
}

/// Environment variables, given as `NAME=VALUE,...` or as a JSON object of strings.
#[derive(Clone, Debug, Default)]
pub struct VariableList(pub Vec<(String, String)>);

impl FromStr for VariableList {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        const EXPECTED: &str = "expected NAME=VALUE,... or a JSON object of strings";
        let mut variables = Vec::new();
        if text.trim_start().starts_with('{') {
            let object: BTreeMap<String, String> =
                serde_json::from_slice(text.as_bytes()).ok().context(EXPECTED)?;
            variables.extend(object);
        } else {
            for part in text.split(',').filter(|part| !part.is_empty()) {
                let (name, value) = part.split_once('=').context(EXPECTED)?;
                variables.push((name.to_owned(), value.to_owned()));
            }
        }
        for (name, value) in &variables {
            ensure!(!name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0'), EXPECTED);
        }
        Ok(Self(variables))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<(String, String)>> {
        Ok(text.parse::<VariableList>()?.0)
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
