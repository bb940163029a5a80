//! Declarations of flags, and the checks of their values.

use access::Acls;
use protocol::notation::{ByteSize, Percent, Rate, Span};
use protocol::resources::Resources;
use protocol::{Attributes, resources::Scalar};

/// Declares one flag of a command.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Name with underscores, as in Mesos.
    pub name: &'static str,
    /// Former names, which Mesos accepts too.
    pub aliases: &'static [&'static str],
    /// Letter of the short form, such as `-o`.
    pub short: Option<char>,
    /// Whether the values of several occurrences on the command line are joined by commas.
    pub is_repeatable: bool,
    pub kind: FlagKind,
    pub default: Option<&'static str>,
    /// Description in one or two sentences, without a final period.
    pub help: &'static str,
}

impl Flag {
    pub const fn new(name: &'static str, kind: FlagKind, help: &'static str) -> Self {
        Self { name, aliases: &[], short: None, is_repeatable: false, kind, default: None, help }
    }

    /// Declares a flag of Mesos that has no effect, for this reason. Each value is accepted with a warning.
    pub const fn ineffective(name: &'static str, reason: &'static str) -> Self {
        let kind = MesosFlag { is_switch: false, harmless: &[], is_rejected: false };
        Self::new(name, FlagKind::Mesos(kind), reason)
    }

    /// Declares a switch of Mesos that has no effect, for this reason.
    pub const fn ineffective_switch(name: &'static str, reason: &'static str) -> Self {
        let kind = MesosFlag { is_switch: true, harmless: &[], is_rejected: false };
        Self::new(name, FlagKind::Mesos(kind), reason)
    }

    /// Declares a flag of Mesos whose function is missing. It is rejected with this advice, unless it has one of the
    /// `harmless` values or none.
    pub const fn unsupported(
        name: &'static str,
        harmless: &'static [&'static str],
        advice: &'static str,
    ) -> Self {
        let kind = MesosFlag { is_switch: false, harmless, is_rejected: true };
        Self::new(name, FlagKind::Mesos(kind), advice)
    }

    /// Declares a switch of Mesos that must have this value. The other one is rejected with this advice.
    pub const fn fixed_switch(name: &'static str, value: bool, advice: &'static str) -> Self {
        let harmless: &[&str] = if value { &["true", "1"] } else { &["false", "0"] };
        let kind = MesosFlag { is_switch: true, harmless, is_rejected: true };
        Self::new(name, FlagKind::Mesos(kind), advice)
    }

    pub const fn is_switch(&self) -> bool {
        matches!(self.kind, FlagKind::Switch | FlagKind::Mesos(MesosFlag { is_switch: true, .. }))
    }

    pub const fn default_value(self, value: &'static str) -> Self {
        Self { default: Some(value), ..self }
    }

    pub const fn short(self, letter: char) -> Self {
        Self { short: Some(letter), ..self }
    }

    pub const fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    pub const fn aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }
}

/// Flags that are listed under a common title in the help of a command.
#[derive(Clone, Copy, Debug)]
pub struct FlagGroup {
    pub title: &'static str,
    pub flags: &'static [Flag],
}

/// Type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    /// `true` or `false`; on the command line also `--name` and `--no-name`.
    Switch,
    /// Any text. Holds the placeholder that the help shows, such as `DIR`.
    Text(&'static str),
    /// A text that logs and pages must not show.
    Secret(&'static str),
    /// A whole number.
    Number,
    /// A port, 0 to 65535.
    Port,
    /// A duration, such as `15secs`.
    Duration,
    /// A number of bytes, such as `16MB`.
    Size,
    /// A number of events per duration, such as `1/10mins`.
    Rate,
    /// A percentage, such as `12.5%`.
    Percent,
    /// Resources, such as `cpus:4;mem:2048`.
    Resources,
    /// Attributes of an agent, such as `rack:r1`.
    Attributes,
    /// A word from this list.
    OneOf(&'static [&'static str]),
    /// Weights of roles, such as `web=2,batch=0.5`.
    Weights,
    /// Access control lists in Mesos's JSON format.
    Acls,
    /// A flag of Mesos that Meseta does not need or does not support. Its help says why.
    Mesos(MesosFlag),
}

/// Treatment of a flag of Mesos that has no function in Meseta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MesosFlag {
    pub is_switch: bool,
    /// Values that request nothing, which are mostly Mesos's defaults. They are accepted silently.
    pub harmless: &'static [&'static str],
    /// Whether the other values are rejected. Otherwise they cause a warning.
    pub is_rejected: bool,
}

impl MesosFlag {
    /// Returns whether a value requests nothing. An empty value of a text does not either.
    pub fn is_harmless(self, value: &str) -> bool {
        self.harmless.contains(&value) || (value.is_empty() && !self.is_switch)
    }
}

impl FlagKind {
    /// Checks a value.
    ///
    /// # Errors
    /// Describes the expected value.
    pub fn check(self, text: &str) -> Result<(), String> {
        let describe = |error: &dyn std::fmt::Display| error.to_string();
        match self {
            FlagKind::Switch => match text {
                "true" | "false" | "1" | "0" => Ok(()),
                _ => Err("expected true or false".into()),
            },
            // The values of Mesos's flags are checked by their declaration, which has the advice.
            FlagKind::Text(_) | FlagKind::Secret(_) | FlagKind::Mesos(_) => Ok(()),
            FlagKind::Number => text.parse::<u64>().map(drop).map_err(|_| "expected a whole number".into()),
            FlagKind::Port => text.parse::<u16>().map(drop).map_err(|_| "expected a port, 0 to 65535".into()),
            FlagKind::Duration => text.parse::<Span>().map(drop).map_err(|error| describe(&error)),
            FlagKind::Size => text.parse::<ByteSize>().map(drop).map_err(|error| describe(&error)),
            FlagKind::Rate => text.parse::<Rate>().map(drop).map_err(|error| describe(&error)),
            FlagKind::Percent => text.parse::<Percent>().map(drop).map_err(|error| describe(&error)),
            FlagKind::Resources => Resources::parse(text).map(drop).map_err(|error| describe(&error)),
            FlagKind::Attributes => text.parse::<Attributes>().map(drop).map_err(|error| describe(&error)),
            FlagKind::OneOf(choices) if choices.contains(&text) => Ok(()),
            FlagKind::OneOf(choices) => Err(format!("expected one of {}", choices.join(", "))),
            FlagKind::Weights => parse_weights(text).map(drop),
            FlagKind::Acls => text.parse::<Acls>().map(drop).map_err(|error| describe(&error)),
        }
    }
}

/// Parses `role=weight,...`.
///
/// # Errors
/// Describes the expected value.
pub fn parse_weights(text: &str) -> Result<Vec<(String, Scalar)>, String> {
    let expected = || "expected role=weight,... with weights above zero, such as web=2,batch=0.5".to_owned();
    text.split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(|part| {
            let (role, weight) = part.split_once('=').ok_or_else(expected)?;
            let weight: Scalar = weight.trim().parse().map_err(|_| expected())?;
            if weight == Scalar::ZERO || role.trim().is_empty() {
                return Err(expected());
            }
            Ok((role.trim().to_owned(), weight))
        })
        .collect()
}
