//! Finds the fields of a job in the text of its file.

use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A step from a table or a list to one of its values.
#[derive(Clone, Copy)]
pub(crate) enum PathStep<'a> {
    Field(&'a str),
    Item(usize),
}

/// The bytes of a field in the text.
pub(super) struct FieldSpans {
    pub(super) name: Range<usize>,
    pub(super) value: Range<usize>,
}

pub(super) fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// Rewrites JSON as an inline table of TOML with the same offsets, because only the parser of TOML reports them.
fn as_inline_table(json: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let convert = |letter| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        if letter == ':' && !is_quoted { '=' } else { letter }
    };
    json.chars().map(convert).collect()
}

/// The values of a file with their positions.
pub(super) struct FileOutline<'a> {
    root: DeValue<'a>,
    /// Bytes of the text that precede the root.
    offset: usize,
}

impl FileOutline<'_> {
    /// Parses a text, and passes its outline to a function.
    pub(super) fn with<T>(text: &str, read: impl FnOnce(&FileOutline<'_>) -> T) -> T {
        // Parts that the parser rejects only lack a position.
        if is_json(text) {
            let table = as_inline_table(text.trim());
            let (root, _) = DeValue::parse_recoverable(&table);
            return read(&FileOutline {
                root: root.into_inner(),
                offset: text.len() - text.trim_start().len(),
            });
        }
        let (root, _) = DeTable::parse_recoverable(text);
        read(&FileOutline { root: DeValue::Table(root.into_inner()), offset: 0 })
    }

    fn span<T>(&self, part: &Spanned<T>) -> Range<usize> {
        part.span().start + self.offset..part.span().end + self.offset
    }

    /// Follows a path as far as the file has it. The path may omit the index of the only item with the next field.
    pub(super) fn find(&self, path: &[PathStep<'_>]) -> Option<FieldSpans> {
        let mut current = &self.root;
        let mut found = None;
        for step in path {
            let next = match *step {
                PathStep::Item(index) => current.get(index).map(|item| (self.span(item), item)),
                PathStep::Field(name) => table_with(current, name)
                    .and_then(|table| table.iter().find(|(key, _)| key.get_ref() == name))
                    .map(|(key, value)| (self.span(key), value)),
            };
            let Some((name, value)) = next else { break };
            found = Some(FieldSpans { name, value: self.span(value) });
            current = value.get_ref();
        }
        found
    }
}

fn table_with<'a, 'i>(value: &'a DeValue<'i>, name: &str) -> Option<&'a DeTable<'i>> {
    let Some(items) = value.as_array() else { return value.as_table() };
    let mut tables = items.iter().map(Spanned::get_ref).filter(|item| item.get(name).is_some());
    tables.next().filter(|_| tables.next().is_none())?.as_table()
}
