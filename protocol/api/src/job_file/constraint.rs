//! Constraints on the agents of a job. Source of the operators: Marathon.

use std::str::FromStr;
use std::sync::Arc;

use protocol::{AgentInfo, AttributeValue, Scalar};
use regex_automata::meta::Regex;
use regex_automata::util::syntax;
use serde::{Deserialize, Deserializer, de};

use super::Written;
use crate::limits::MAX_LIST_ITEMS;

/// Maximum size of a compiled regular expression, in bytes.
const MAX_REGEX_BYTES: usize = 32 << 10;
/// Maximum length of a constraint, in bytes.
const MAX_CONSTRAINT_BYTES: usize = 1024;

/// Reads the constraints of a job. They are counted first, because each one may compile a regular expression.
pub(super) fn read_list<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Written<Constraint>>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    if texts.len() > MAX_LIST_ITEMS || texts.iter().any(|text| text.len() > MAX_CONSTRAINT_BYTES) {
        return Err(de::Error::custom(format!(
            "a job can have {MAX_LIST_ITEMS} constraints of {MAX_CONSTRAINT_BYTES} bytes"
        )));
    }
    texts.iter().map(|text| text.parse().map_err(de::Error::custom)).collect()
}

/// A constraint of the form `FIELD OPERATOR [VALUE]`, such as `hostname UNIQUE` or `rack LIKE r[12]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Constraint {
    /// An attribute, `hostname`, `@region` or `@zone`.
    pub field: String,
    pub rule: Rule,
}

/// The operator of a constraint, with its value.
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// The value equals this one, or differs from it.
    Is(String, bool),
    /// The whole value matches a pattern, or does not.
    Like(Pattern, bool),
    /// At most this many tasks have the same value.
    MaxPer(usize),
    /// All tasks have the same value.
    Cluster,
    /// Tasks are spread evenly over the values, of which there are at least this many.
    GroupBy(usize),
}

/// A regular expression with its source.
#[derive(Clone, Debug)]
pub struct Pattern(String, Arc<Regex>);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Constraint {
    /// Returns the value that an agent has for the field.
    pub fn value(&self, agent: &AgentInfo) -> Option<String> {
        match self.field.as_str() {
            "hostname" | "@hostname" => Some(agent.hostname.clone()),
            "@region" => Some(agent.domain.as_ref()?.region.clone()),
            "@zone" => Some(agent.domain.as_ref()?.zone.clone()),
            name => Some(match &agent.attributes.0.iter().find(|attribute| attribute.name == name)?.value {
                AttributeValue::Scalar(number) => number.to_string(),
                AttributeValue::Ranges(ranges) => ranges.to_string(),
                AttributeValue::Text(text) => text.clone(),
            }),
        }
    }

    /// Reports whether an agent can meet the constraint, regardless of the job's other tasks.
    pub fn admits(&self, agent: &AgentInfo) -> bool {
        let value = self.value(agent);
        match &self.rule {
            Rule::Is(expected, wanted) => (value.as_ref() == Some(expected)) == *wanted,
            Rule::Like(pattern, wanted) => value.is_some_and(|value| pattern.1.is_match(&value)) == *wanted,
            Rule::MaxPer(_) | Rule::Cluster | Rule::GroupBy(_) => value.is_some(),
        }
    }
}

impl FromStr for Constraint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.splitn(3, ' ').map(str::trim);
        let [field, operator, value] = [(); 3].map(|()| words.next().unwrap_or_default());
        let count = || {
            let count = value.parse().ok().filter(|count| *count > 0);
            count.ok_or_else(|| format!("'{text}': {operator} needs a whole number above zero"))
        };
        let pattern = || {
            let config = Regex::config().nfa_size_limit(Some(MAX_REGEX_BYTES));
            let regex = Regex::builder()
                .configure(config.utf8_empty(false))
                .syntax(syntax::Config::new().unicode(false).utf8(false))
                .build(&format!("^(?:{value})$"));
            regex
                .map(|regex| Pattern(value.to_owned(), regex.into()))
                .map_err(|_| format!("'{value}' is not a valid regular expression, or too large"))
        };
        // Agents show numbers in this form.
        let constant =
            || value.parse::<Scalar>().map_or_else(|_| value.to_owned(), |number| number.to_string());
        let rule = match (operator.to_ascii_uppercase().as_str(), value.is_empty()) {
            ("UNIQUE", true) => Rule::MaxPer(1),
            ("MAX_PER", _) => Rule::MaxPer(count()?),
            ("CLUSTER", true) => Rule::Cluster,
            ("GROUP_BY", true) => Rule::GroupBy(1),
            ("GROUP_BY", false) => Rule::GroupBy(count()?),
            ("CLUSTER" | "IS" | "EQUALS" | "==", false) => Rule::Is(constant(), true),
            ("!=", false) => Rule::Is(constant(), false),
            ("LIKE", false) => Rule::Like(pattern()?, true),
            ("UNLIKE", false) => Rule::Like(pattern()?, false),
            _ => {
                return Err(format!(
                    "'{text}' is not a constraint: expected a field, and then == VALUE, != VALUE, LIKE PATTERN, UNLIKE PATTERN, \
                     UNIQUE, MAX_PER N, GROUP_BY or CLUSTER"
                ));
            }
        };
        Ok(Self { field: field.to_owned(), rule })
    }
}
