//! Label selectors: `a`, `a==b`, `a!=b`, `a in (x,y)` and `a notin (x,y)`, joined by commas. A backslash
//! escapes any character.

use std::collections::BTreeMap;

#[derive(Debug, PartialEq)]
enum Lexeme {
    Word(String),
    Sign(char),
}

/// A condition for a label, which must exist.
#[derive(Debug)]
struct Term {
    label: String,
    values: Vec<String>,
    /// Whether the value of the label must be among the values, or must not.
    wanted: bool,
}

/// Conditions that all must hold.
#[derive(Debug)]
pub(super) struct LabelSelector(Vec<Term>);

fn lexemes(text: &str) -> Vec<Lexeme> {
    let mut all = Vec::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let literal = match letter {
            '\\' => letters.next(),
            _ => (!" ,()=!".contains(letter)).then_some(letter),
        };
        match (literal, all.last_mut()) {
            (Some(letter), Some(Lexeme::Word(word))) => word.push(letter),
            (Some(letter), _) => all.push(Lexeme::Word(letter.into())),
            (None, _) => all.push(Lexeme::Sign(letter)),
        }
    }
    all.retain(|lexeme| *lexeme != Lexeme::Sign(' '));
    all
}

impl LabelSelector {
    pub(super) fn parse(text: &str) -> Option<Self> {
        use Lexeme::{Sign, Word};
        let all = lexemes(text);
        let mut terms = Vec::new();
        let mut rest = &all[..];
        while let [Word(label), tail @ ..] = rest {
            let (values, wanted, tail) = match tail {
                [Sign(sign @ ('=' | '!')), Sign('='), Word(value), tail @ ..] => {
                    (vec![value.clone()], *sign == '=', tail)
                }
                [Word(operator), Sign('('), tail @ ..] if operator == "in" || operator == "notin" => {
                    let end = tail.iter().position(|lexeme| *lexeme == Sign(')'))?;
                    let values = tail[..end].iter().filter_map(|lexeme| {
                        if let Word(value) = lexeme { Some(value.clone()) } else { None }
                    });
                    (values.collect(), operator == "in", &tail[end + 1..])
                }
                _ => (Vec::new(), false, tail),
            };
            terms.push(Term { label: label.clone(), values, wanted });
            rest = if tail.is_empty() { tail } else { tail.strip_prefix(&[Sign(',')])? };
        }
        rest.is_empty().then_some(Self(terms))
    }

    pub(super) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|Term { label, values, wanted }| {
            labels.get(label).is_some_and(|value| values.contains(value) == *wanted)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_match_as_in_marathon() {
        let labels =
            [("a", "1"), ("b", "x y")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let result = |text| LabelSelector::parse(text).map(|selector| selector.matches(&labels));
        assert_eq!(["", "a", r"a==1, b==x\ y", "a in (1, 2),b", "a!=2"].map(result), [Some(true); 5]);
        assert_eq!(["c", "c!=1", "a notin (1)", "a,b==x"].map(result), [Some(false); 4]);
        assert_eq!(["a=1", "a in (1", "a b", "=="].map(result), [None; 4]);
    }
}
