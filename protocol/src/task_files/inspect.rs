//! Finds the mistakes and the inputs of a template in linear time. It does not compile the template, because the compiler
//! evaluates constant expressions.

use std::collections::BTreeSet;

use minijinja::machinery::{Token, parse, tokenize};
use minijinja::{Environment, ErrorKind};

use super::render::syntax;

/// Maximum number of tokens in one tag. Like the next limit, it bounds the stack of the parser.
const MAX_TAG_TOKENS: usize = 100;
/// Maximum number of open statements, `elif` branches and brackets together.
const MAX_NESTING: usize = 24;
/// The words of the language, and the names that every template has.
const KNOWN_WORDS: &str = "and or not in is if else recursive true false none True False None loop caller \
                           env var range dict namespace";

/// A mistake in a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, {problem:.300}")]
pub struct TemplateError {
    line: usize,
    problem: String,
}

impl From<minijinja::Error> for TemplateError {
    fn from(error: minijinja::Error) -> Self {
        let problem = error.detail().map_or_else(|| error.kind().to_string(), str::to_owned);
        Self { line: error.line().unwrap_or(1), problem }
    }
}

/// The inputs that templates name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateNeeds {
    /// The arguments of `secret`.
    pub secrets: BTreeSet<String>,
    /// The arguments of `service`.
    pub services: BTreeSet<String>,
    /// The arguments of `instances`.
    pub instances: BTreeSet<String>,
    /// The expressions `env.NAME` and `var.NAME` that have neither a default nor a condition.
    pub variables: BTreeSet<String>,
}

/// The content of `{{ }}` or `{% %}`.
#[derive(Default)]
struct TemplateTag<'a> {
    line: usize,
    /// The first word of a statement; empty for an expression.
    keyword: &'a str,
    tokens: Vec<Token<'a>>,
}

impl<'a> TemplateTag<'a> {
    fn error(&self, problem: String) -> TemplateError {
        TemplateError { line: self.line, problem }
    }

    fn words(&self) -> impl Iterator<Item = &'a str> {
        self.tokens.iter().filter_map(|token| if let Token::Ident(word) = token { Some(*word) } else { None })
    }

    /// Returns the names that the tag defines.
    fn definitions(&self) -> Vec<&'a str> {
        let mut names = Vec::new();
        if matches!(self.keyword, "for" | "set" | "macro" | "call") {
            for token in &self.tokens {
                match token {
                    Token::Ident("in") => break,
                    Token::Assign if self.keyword == "set" => break,
                    Token::Ident(name) => names.push(*name),
                    _ => {}
                }
            }
        }
        for pair in self.tokens.windows(2) {
            if let [Token::Ident(name), Token::Assign] = pair {
                names.push(*name);
            }
        }
        names
    }

    fn opens_block(&self) -> bool {
        matches!(self.keyword, "if" | "for" | "with" | "macro" | "call" | "filter" | "autoescape")
            || (self.keyword == "set"
                && !self
                    .tokens
                    .iter()
                    .take_while(|token| !matches!(token, Token::Pipe))
                    .any(|token| matches!(token, Token::Assign)))
    }
}

fn split_tags(text: &str) -> Result<Vec<TemplateTag<'_>>, TemplateError> {
    let mut tags = Vec::new();
    let mut tag = TemplateTag::default();
    let mut awaits_keyword = false;
    for item in tokenize(text, false, syntax()) {
        let (token, span) = item?;
        let is_first = std::mem::replace(&mut awaits_keyword, matches!(token, Token::BlockStart));
        match token {
            Token::TemplateData(_) => {}
            Token::VariableStart | Token::BlockStart => tag.line = span.start_line as usize,
            Token::VariableEnd | Token::BlockEnd => tags.push(std::mem::take(&mut tag)),
            Token::Ident(word) if is_first => tag.keyword = word,
            other => tag.tokens.push(other),
        }
        if tag.tokens.len() > MAX_TAG_TOKENS {
            return Err(tag.error("the expression is too long; split it with 'set'".to_owned()));
        }
    }
    // The parser also descends into a tag that is never closed.
    tags.push(tag);
    Ok(tags)
}

fn check_nesting(tags: &[TemplateTag<'_>]) -> Result<(), TemplateError> {
    let mut outer = Vec::new();
    let mut depth = 0;
    for tag in tags {
        if tag.opens_block() {
            outer.push(depth);
            depth += 1;
        } else if tag.keyword == "elif" {
            depth += 1;
        } else if tag.keyword.starts_with("end") {
            depth = outer.pop().unwrap_or(depth);
        }
        let is_bracket =
            |token: &&Token<'_>| matches!(token, Token::ParenOpen | Token::BracketOpen | Token::BraceOpen);
        if depth + tag.tokens.iter().filter(is_bracket).count() > MAX_NESTING {
            return Err(tag.error("the statements or brackets are nested too deeply".to_owned()));
        }
    }
    Ok(())
}

/// Returns a template in which `rename` has changed the argument of each call of `secret`.
pub fn rename_template_secrets(text: &str, rename: impl Fn(&mut String)) -> String {
    let tokens: Vec<_> = tokenize(text, false, syntax()).map_while(Result::ok).collect();
    let mut renamed = text.to_owned();
    for call in tokens.windows(3).rev() {
        if let [(Token::Ident("secret"), _), (Token::ParenOpen, _), (Token::Str(old), span)] = call {
            let mut name = (*old).to_owned();
            rename(&mut name);
            renamed.replace_range(span.start_offset as usize + 1..span.end_offset as usize - 1, &name);
        }
    }
    renamed
}

impl TemplateNeeds {
    /// Checks a template, and adds its inputs.
    ///
    /// # Errors
    /// The template has a syntax error or an unknown name, or it computes the name of a secret or of a service.
    pub fn add(&mut self, text: &str) -> Result<(), TemplateError> {
        let tags = split_tags(text)?;
        check_nesting(&tags)?;
        parse(text, "template", syntax())?;
        let known: BTreeSet<&str> =
            tags.iter().flat_map(TemplateTag::definitions).chain(KNOWN_WORDS.split(' ')).collect();
        let engine = Environment::new();
        let mut optional = BTreeSet::new();
        for tag in &tags {
            self.add_tag(tag, &known, &engine)?;
            let is_guarded = matches!(tag.keyword, "if" | "elif")
                || tag.words().any(|word| matches!(word, "default" | "d" | "if" | "or" | "is"));
            for triple in tag.tokens.windows(3) {
                let [Token::Ident(table @ ("env" | "var")), Token::Dot, Token::Ident(name)] = triple else {
                    continue;
                };
                let variable = format!("{table}.{name}");
                if is_guarded {
                    optional.insert(variable);
                } else if !optional.contains(&variable) {
                    self.variables.insert(variable);
                }
            }
        }
        Ok(())
    }

    fn add_tag(
        &mut self,
        tag: &TemplateTag<'_>,
        known: &BTreeSet<&str>,
        engine: &Environment<'_>,
    ) -> Result<(), TemplateError> {
        for (position, token) in tag.tokens.iter().enumerate() {
            let Token::Ident(word) = token else { continue };
            let rest = &tag.tokens[position + 1..];
            let is_unknown = match &tag.tokens[..position] {
                [.., Token::Dot] => false,
                [] if tag.keyword == "filter" => false,
                [.., Token::Pipe] => engine
                    .empty_state()
                    .apply_filter(word, &[])
                    .is_err_and(|error| error.kind() == ErrorKind::UnknownFilter),
                [.., Token::Ident("is")] | [.., Token::Ident("is"), Token::Ident("not")]
                    if *word != "not" =>
                {
                    engine
                        .empty_state()
                        .perform_test(word, &[])
                        .is_err_and(|error| error.kind() == ErrorKind::UnknownTest)
                }
                _ => !self.add_call(tag, word, rest)? && !known.contains(word),
            };
            if is_unknown {
                let remedy = "templates have var.NAME, env.NAME, secret(), service() and instances()";
                return Err(tag.error(format!("'{word:.50}' is unknown; {remedy}")));
            }
        }
        Ok(())
    }

    /// Records the argument of a call. Returns whether the word is a call of one of Meseta's functions.
    fn add_call(
        &mut self,
        tag: &TemplateTag<'_>,
        word: &str,
        rest: &[Token<'_>],
    ) -> Result<bool, TemplateError> {
        let names = match word {
            "secret" => &mut self.secrets,
            "service" => &mut self.services,
            "instances" => &mut self.instances,
            _ => return Ok(false),
        };
        match rest {
            [Token::ParenOpen, Token::Str(name), Token::ParenClose, ..] => {
                names.insert((*name).to_owned());
                Ok(true)
            }
            [Token::ParenOpen, ..] => {
                Err(tag.error(format!("'{word}' needs one name in quotes, as in {word}(\"db\")")))
            }
            _ => Ok(false),
        }
    }
}
