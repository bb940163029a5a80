//! Constraints on the agents of a job. Source of the operators: Marathon.

use std::sync::Arc;

use protocol::pattern::{Alphabet, check_cost};
use protocol::{AgentInfo, AttributeValue, Scalar};
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;
use regex_automata::util::syntax;
use serde::{Deserialize, Deserializer, de};

use super::limits::{
    MAX_LIST_ITEMS, MAX_PATTERN_MEMORY_BYTES, PATTERN_CACHE_BYTES, PATTERN_CACHE_BYTES_PER_BYTE,
};
use super::{Notation, ValueError, WordCondition, Written, attribute_words};

/// Maximum size of a compiled regular expression, in bytes.
const MAX_REGEX_BYTES: usize = 32 << 10;
/// Maximum length of a constraint, in bytes.
const MAX_CONSTRAINT_BYTES: usize = 1024;

/// Reads the constraints of a job. They are counted first, because each one may compile a regular expression.
///
/// # Errors
/// A constraint is malformed, or the list exceeds its limits.
pub fn read_constraints<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Written<Constraint>>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    if texts.len() > MAX_LIST_ITEMS || texts.iter().any(|text| text.len() > MAX_CONSTRAINT_BYTES) {
        return Err(de::Error::custom(format!(
            "a job can have {MAX_LIST_ITEMS} constraints of {MAX_CONSTRAINT_BYTES} bytes"
        )));
    }
    let mut constraints = Vec::new();
    let mut bytes = 0;
    for text in &texts {
        let constraint: Written<Constraint> = text.parse().map_err(de::Error::custom)?;
        bytes += constraint.pattern_bytes();
        // Validation applies the exact limit. A stored job must stay readable if the library's estimate grows.
        if bytes > 2 * MAX_PATTERN_MEMORY_BYTES {
            return Err(de::Error::custom(format!(
                "the patterns of LIKE and UNLIKE need more than {MAX_PATTERN_MEMORY_BYTES} bytes of memory; use \
                 fewer patterns, or fewer repetitions in them"
            )));
        }
        constraints.push(constraint);
    }
    Ok(constraints)
}

/// A constraint of the form `FIELD OPERATOR [VALUE]`, such as `hostname UNIQUE` or `rack LIKE r[12]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Constraint {
    /// An attribute, `hostname`, `@region` or `@zone`.
    pub field: String,
    /// The condition for the value of the field.
    pub rule: Rule,
}

/// The operator of a constraint, with its value.
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// The value equals this one.
    Is(String),
    /// The value differs from this one, or is missing.
    IsNot(String),
    /// The whole value matches a pattern.
    Like(Pattern),
    /// The value does not match a pattern, or is missing.
    Unlike(Pattern),
    /// The words between the commas of the value meet a condition.
    Has(WordCondition),
    /// At most this many tasks have the same value.
    MaxPer(usize),
    /// All tasks have the same value.
    Cluster,
    /// Tasks are spread evenly over the values, of which there are at least this many.
    GroupBy(usize),
}

/// A regular expression with its source.
#[derive(Clone, Debug)]
pub struct Pattern {
    source: String,
    regex: Arc<Regex>,
    /// Estimated memory of the expression and of its searches.
    bytes: usize,
}

impl Pattern {
    fn compile(source: &str) -> Result<Self, ValueError> {
        let whole = format!("^(?:{source})$");
        check_cost(&whole, Alphabet::Bytes).map_err(|_| ValueError::Pattern(source.to_owned()))?;
        let cache_bytes = PATTERN_CACHE_BYTES + PATTERN_CACHE_BYTES_PER_BYTE * source.len();
        let config = Regex::config()
            .nfa_size_limit(Some(MAX_REGEX_BYTES))
            .hybrid_cache_capacity(cache_bytes)
            // Each capturing group would need memory in each state of a search.
            .which_captures(WhichCaptures::Implicit)
            // These engines are large, and exist only if another crate enables them.
            .onepass(false)
            .dfa(false)
            .utf8_empty(false);
        let regex = Regex::builder()
            .configure(config)
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .build(&whole)
            .map_err(|_| ValueError::Pattern(source.to_owned()))?;
        // Besides the cache, a search retains tables of about the size of the expression.
        let bytes = 2 * regex.memory_usage() + cache_bytes;
        Ok(Self { source: source.to_owned(), regex: regex.into(), bytes })
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Constraint {
    /// Estimates the memory of the compiled pattern, in bytes. It can be thousands of times larger than its text.
    pub fn pattern_bytes(&self) -> usize {
        if let Rule::Like(pattern) | Rule::Unlike(pattern) = &self.rule { pattern.bytes } else { 0 }
    }

    /// Reports whether the constraint depends on the job's other tasks.
    pub fn counts_tasks(&self) -> bool {
        matches!(self.rule, Rule::MaxPer(_) | Rule::Cluster | Rule::GroupBy(_))
    }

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
            Rule::Is(expected) => value.as_ref() == Some(expected),
            Rule::IsNot(excluded) => value.as_ref() != Some(excluded),
            Rule::Like(pattern) => value.is_some_and(|value| pattern.regex.is_match(&value)),
            Rule::Unlike(pattern) => !value.is_some_and(|value| pattern.regex.is_match(&value)),
            Rule::Has(condition) if self.field == "hostname" || self.field.starts_with('@') => {
                condition.holds_for(value.as_slice())
            }
            Rule::Has(condition) => condition.holds_for(&attribute_words(agent, &self.field)),
            Rule::MaxPer(_) | Rule::Cluster | Rule::GroupBy(_) => value.is_some(),
        }
    }
}

impl Notation for Constraint {
    fn read(text: &str) -> Result<Self, ValueError> {
        let mut words = text.splitn(3, ' ').map(str::trim);
        let field = words.next().unwrap_or_default();
        let operator = words.next().unwrap_or_default();
        let value = words.next().unwrap_or_default();
        let has_value = !value.is_empty();
        let count = || match value.parse() {
            Ok(count) if count > 0 => Ok(count),
            _ => Err(ValueError::Count { text: text.to_owned(), operator: operator.to_owned() }),
        };
        // Agents print numeric attributes in a canonical form, so a number is compared in that form.
        let constant =
            || value.parse::<Scalar>().map_or_else(|_| value.to_owned(), |number| number.to_string());
        let rule = match operator.to_ascii_uppercase().as_str() {
            "UNIQUE" if !has_value => Rule::MaxPer(1),
            "MAX_PER" => Rule::MaxPer(count()?),
            "CLUSTER" if !has_value => Rule::Cluster,
            "GROUP_BY" if !has_value => Rule::GroupBy(1),
            "GROUP_BY" => Rule::GroupBy(count()?),
            "CLUSTER" | "IS" | "EQUALS" | "==" if has_value => Rule::Is(constant()),
            "!=" if has_value => Rule::IsNot(constant()),
            "HAS" if value.len() <= MAX_CONSTRAINT_BYTES => {
                Rule::Has(WordCondition::parse(value).ok_or_else(|| ValueError::Words(value.to_owned()))?)
            }
            "LIKE" if has_value => Rule::Like(Pattern::compile(value)?),
            "UNLIKE" if has_value => Rule::Unlike(Pattern::compile(value)?),
            _ => return Err(ValueError::Constraint(text.to_owned())),
        };
        Ok(Self { field: field.to_owned(), rule })
    }
}
