//! Attributes: properties of an agent for use by frameworks, such as `rack:r1;os:linux;level:10;ports:[1-3]`.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::invalid::Invalid;
use serde::{Deserialize, Serialize};

use crate::limits::MAX_ATTRIBUTES;
use crate::resources::{Ranges, Scalar, name, text};

/// A named value. An agent may have several attributes with the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Attribute {
    /// The name, without whitespace and punctuation.
    pub name: String,
    /// The value of the attribute.
    pub value: AttributeValue,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AttributeValue {
    /// A number, exact to three decimals.
    Scalar(Scalar),
    /// Ranges of whole numbers.
    Ranges(Ranges),
    /// Any other text.
    Text(String),
}

/// The attributes of an agent, in the order of its flags. Clones are cheap: each offer has one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Attributes(pub Arc<[Attribute]>);

impl FromIterator<Attribute> for Attributes {
    fn from_iter<I: IntoIterator<Item = Attribute>>(attributes: I) -> Self {
        Self(attributes.into_iter().collect())
    }
}

/// The error for a text that does not contain valid attributes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{part}' in attributes: {problem}; expected for example rack:r1;os:linux;level:10;ports:[1-3]")]
pub struct ParseAttributesError {
    /// The invalid attribute.
    pub part: String,
    /// The reason why it is invalid.
    pub problem: String,
}

impl FromStr for Attributes {
    type Err = ParseAttributesError;

    /// Parses `name:value` pairs, separated by `;`. A value in brackets is ranges, a number within the limits of
    /// [`Scalar`] is a scalar, and any other value is text, which may contain further colons.
    ///
    /// # Errors
    /// If an attribute is invalid. Sets (`{a,b}`) are rejected, because Mesos has no attributes of that type.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut attributes = Vec::new();
        for part in text.split([';', '\n']).map(str::trim).filter(|part| !part.is_empty()) {
            let error =
                |problem: String| ParseAttributesError { part: part.chars().take(80).collect(), problem };
            if attributes.len() >= MAX_ATTRIBUTES {
                return Err(error(format!("more than {MAX_ATTRIBUTES} attributes")));
            }
            attributes.push(parse_one(part).map_err(|invalid| error(invalid.0))?);
        }
        Ok(Self(attributes.into()))
    }
}

fn parse_one(part: &str) -> Result<Attribute, Invalid> {
    let (key, value) = part.split_once(':').ok_or("no ':'")?;
    let key = key.trim();
    let value = value.trim();
    name::check(key)?;
    let value = if value.is_empty() {
        return Err("the value is empty".into());
    } else if let Some(inner) = value.strip_prefix('[') {
        let inner = inner.strip_suffix(']').ok_or("no ']' after the ranges")?;
        AttributeValue::Ranges(text::parse_ranges(inner)?)
    } else if value.starts_with('{') {
        return Err("an attribute cannot be a set".into());
    } else if let Ok(scalar) = value.parse() {
        AttributeValue::Scalar(scalar)
    } else {
        AttributeValue::Text(value.into())
    };
    Ok(Attribute { name: key.into(), value })
}

impl fmt::Display for Attributes {
    /// Prints the format that [`Attributes::from_str`] parses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, attribute) in self.0.iter().enumerate() {
            write!(f, "{}{}:", if index == 0 { "" } else { ";" }, attribute.name)?;
            match &attribute.value {
                AttributeValue::Scalar(scalar) => write!(f, "{scalar}")?,
                AttributeValue::Ranges(ranges) => write!(f, "{ranges}")?,
                AttributeValue::Text(text) => f.write_str(text)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_a_value_determines_its_type() {
        let attributes: Attributes =
            "rack:r1; os : linux;level:10;ports:[1-3,7-7];url:http://x/y;v:1.2.3;rack:r2;\
                                      serial:99999999999999999999"
                .parse()
                .unwrap();
        let value = |index: usize| &attributes.0[index].value;
        assert_eq!(*value(0), AttributeValue::Text("r1".into()));
        assert_eq!(*value(1), AttributeValue::Text("linux".into()));
        assert_eq!(*value(2), AttributeValue::Scalar(Scalar::from_units(10)));
        assert_eq!(*value(3), AttributeValue::Ranges([(1, 3), (7, 7)].into_iter().collect()));
        assert_eq!(*value(4), AttributeValue::Text("http://x/y".into()));
        assert_eq!(*value(5), AttributeValue::Text("1.2.3".into()));
        assert_eq!(*value(7), AttributeValue::Text("99999999999999999999".into()));
        let printed = attributes.to_string();
        assert_eq!(
            printed,
            "rack:r1;os:linux;level:10;ports:[1-3, 7-7];url:http://x/y;v:1.2.3;rack:r2;serial:99999999999999999999"
        );
        assert_eq!(printed.parse(), Ok(attributes));
        assert_eq!(" ;; ".parse(), Ok(Attributes::default()));
    }

    #[test]
    fn errors_explain_the_problem() {
        for (text, problem) in [
            ("rack", "no ':'"),
            ("rack:", "the value is empty"),
            (":r1", "the name is empty"),
            ("a b:r1", "is not a valid name"),
            ("zones:{a,b}", "cannot be a set"),
            ("ports:[1-3", "no ']'"),
            ("ports:[3-1]", "ends before it begins"),
            ("ports:[3]", "a range must have the form begin-end"),
        ] {
            let error = format!("a:1;{text}").parse::<Attributes>().unwrap_err();
            assert!(error.to_string().contains(problem), "{text}: {error}");
            assert!(error.to_string().contains("expected for example rack:r1"), "{error}");
        }
    }
}
