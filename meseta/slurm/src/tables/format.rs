//! The formats of `squeue` and `sinfo`: `--format='%.8i %j'`, `--Format=JobID:8,Name` and `--sort=-t,i`.

use std::cmp::Reverse;

use anyhow::{Context as _, Result};

use super::{SortPiece, fit, harmless, natural_order};
use crate::options::{GivenOptions, OptionKey, split_list};
use crate::values::{duration, size};

/// Width of a field of `--Format` that has no colon. Source: Slurm.
const DEFAULT_WIDTH: usize = 20;

/// A value that a format can show for each row.
pub(crate) struct FormatField<T> {
    /// The letter for `--format`, and the names for `--Format` in lower case, separated by spaces.
    names: &'static str,
    header: &'static str,
    pub(crate) value: fn(&T) -> String,
}

pub(crate) const fn field<T>(
    names: &'static str,
    header: &'static str,
    value: fn(&T) -> String,
) -> FormatField<T> {
    FormatField { names, header, value }
}

impl<T> FormatField<T> {
    /// Reports whether the field has one of these names.
    pub(crate) fn is_among(&self, names: &[&str]) -> bool {
        self.names.split(' ').any(|own| names.contains(&own))
    }
}

fn find<'a, T>(fields: &'a [FormatField<T>], name: &str) -> Result<&'a FormatField<T>> {
    fields.iter().find(|field| field.is_among(&[name])).with_context(|| {
        let all = fields.iter().flat_map(|field| field.names.split(' '));
        let similar: Vec<&str> = all.filter(|known| (known.len() == 1) == (name.len() == 1)).collect();
        format!("there is no field '{name}'; the fields are {}", similar.join(" "))
    })
}

#[derive(Clone, Copy)]
enum Width {
    Natural,
    Fixed(usize),
    /// The width of the longest value in the column.
    Longest,
}

/// The width and the alignment of a column, such as `.10`.
struct Sizing {
    width: Width,
    is_right_aligned: bool,
}

impl Sizing {
    /// Removes the sizing from the start of a text.
    fn take(rest: &mut &str) -> Self {
        let is_right_aligned = rest.starts_with('.');
        let text = rest.strip_prefix('.').unwrap_or(rest);
        *rest = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let digits = &text[..text.len() - rest.len()];
        let width = digits.parse().ok().filter(|width| *width > 0).map_or(Width::Natural, Width::Fixed);
        Self { width, is_right_aligned }
    }

    /// Removes the sizing before a field's letter. Only there can `-` and `#` not be the start of a suffix.
    fn take_before_letter(rest: &mut &str) -> Self {
        *rest = rest.trim_start_matches('-');
        let mut sizing = Self::take(rest);
        if let Some(after) = rest.strip_prefix('#') {
            *rest = after;
            sizing.width = Width::Longest;
        }
        sizing
    }
}

enum FormatPart<T: 'static> {
    Text(String),
    Value(&'static FormatField<T>, Sizing),
}

/// The columns of a table, and the texts between them.
pub(crate) struct RowFormat<T: 'static>(Vec<FormatPart<T>>);

impl<T> RowFormat<T> {
    /// Returns the format that the options request, or else the default.
    pub(crate) fn of(
        options: &GivenOptions,
        fields: &'static [FormatField<T>],
        default: &str,
    ) -> Result<Self> {
        let given = match options.last_of(&[OptionKey::Format, OptionKey::NamedFormat]) {
            Some(key @ OptionKey::NamedFormat) => options.read(key, |text| Self::of_names(fields, text))?,
            _ => options.read(OptionKey::Format, |text| Self::of_letters(fields, text))?,
        };
        given.map_or_else(|| Self::of_letters(fields, default), Ok)
    }

    fn of_letters(fields: &'static [FormatField<T>], mut rest: &str) -> Result<Self> {
        if rest == "%all" {
            let letters =
                fields.iter().flat_map(|field| field.names.split(' ')).filter(|name| name.len() == 1);
            let all: Vec<String> = letters.map(|letter| format!("%{letter}")).collect();
            return Self::of_letters(fields, &all.join("|"));
        }
        let mut parts = Vec::new();
        while let Some((before, mut after)) = rest.split_once('%') {
            parts.push(FormatPart::Text(before.to_owned()));
            let sizing = Sizing::take_before_letter(&mut after);
            let mut letters = after.chars();
            parts.push(match letters.next() {
                Some('%') | None => FormatPart::Text("%".to_owned()),
                Some(letter) => FormatPart::Value(find(fields, &letter.to_string())?, sizing),
            });
            rest = letters.as_str();
        }
        parts.push(FormatPart::Text(rest.to_owned()));
        Ok(Self(parts))
    }

    fn of_names(fields: &'static [FormatField<T>], text: &str) -> Result<Self> {
        let mut parts = Vec::new();
        for item in text.split_terminator(',') {
            let (name, mut suffix) = item.split_once(':').unwrap_or((item, ""));
            let mut sizing = Sizing::take(&mut suffix);
            if !item.contains(':') {
                sizing.width = Width::Fixed(DEFAULT_WIDTH);
            }
            parts.push(FormatPart::Value(find(fields, &name.trim().to_ascii_lowercase())?, sizing));
            parts.push(FormatPart::Text(suffix.to_owned()));
        }
        Ok(Self(parts))
    }

    /// Returns the fields of the columns.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &'static FormatField<T>> {
        self.0.iter().filter_map(|part| match part {
            FormatPart::Text(_) => None,
            FormatPart::Value(field, _) => Some(*field),
        })
    }

    /// Returns the lines of a table.
    pub(crate) fn render(&self, rows: &[T], with_header: bool) -> String {
        let mut lines = vec![String::new(); rows.len() + 1];
        for part in &self.0 {
            let cells = match part {
                FormatPart::Text(text) => vec![text.clone(); lines.len()],
                FormatPart::Value(field, sizing) => column(field, sizing, rows),
            };
            for (line, cell) in lines.iter_mut().zip(cells) {
                line.push_str(&cell);
            }
        }
        lines.into_iter().skip(usize::from(!with_header)).map(|line| line + "\n").collect()
    }
}

/// Returns the header and the cells of a column.
fn column<T>(field: &FormatField<T>, sizing: &Sizing, rows: &[T]) -> Vec<String> {
    let mut cells = vec![field.header.to_owned()];
    cells.extend(rows.iter().map(|row| harmless(&(field.value)(row))));
    let width = match sizing.width {
        Width::Natural => return cells,
        Width::Fixed(width) => width,
        Width::Longest => cells.iter().map(String::len).max().unwrap_or_default(),
    };
    cells.iter().map(|cell| fit(cell, width, sizing.is_right_aligned)).collect()
}

/// Sorts rows by a list of letters, each of which may have a sign.
pub(crate) fn sort<T>(rows: &mut [T], fields: &[FormatField<T>], order: &str) -> Result<()> {
    let items: Vec<&str> = split_list(order).collect();
    for item in items.into_iter().rev() {
        let field = find(fields, item.trim_start_matches(['+', '-', '#'])).context("cannot sort")?;
        let key = |row: &T| {
            let text = (field.value)(row);
            let amount =
                if text.contains(':') { duration::parse(&text) } else { size::parse_megabytes(&text).ok() };
            amount.map_or_else(|| natural_order(&text), |amount| vec![SortPiece::Number(amount)])
        };
        if item.starts_with('-') {
            rows.sort_by_cached_key(|row| Reverse(key(row)));
        } else {
            rows.sort_by_cached_key(key);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIELDS: &[FormatField<&str>] = &[field("j name", "NAME", |name| name.to_string())];

    #[test]
    fn columns_are_padded_truncated_and_free_of_control_characters() {
        let letters = RowFormat::of_letters(FIELDS, "[%3j|%.6j|%#j|%j]").unwrap();
        assert_eq!(
            letters.render(&["ä\u{1b}cde"], true),
            "[NAM|  NAME|NAME  |NAME]\n[ä?c| ä?cde|ä?cde |ä?cde]\n"
        );
        let names = RowFormat::of_names(FIELDS, "Name,name:.3x,NAME:|").unwrap();
        assert_eq!(names.render(&["a"], false), format!("{:20}  axa|\n", "a"));
    }

    #[test]
    fn suffix_is_printed_whole() {
        let format = RowFormat::of_names(FIELDS, "name:###end###,name:--,name:2#1,name:..").unwrap();
        assert_eq!(format.render(&["a"], false), "a###end###a--a #1a.\n");
    }

    #[test]
    fn huge_width_is_reduced() {
        let text = RowFormat::of_letters(FIELDS, "%9999999999j").unwrap().render(&["a"], false);
        assert_eq!(text.len(), crate::limits::MAX_COLUMN_WIDTH + 1);
    }

    #[test]
    fn values_are_sorted_by_their_meaning() {
        for expected in [["1:00:00", "59:00"], ["n10", "n9"], ["1G", "500M"], ["10", "9_3"]] {
            let mut rows = [expected[1], expected[0]];
            sort(&mut rows, FIELDS, "-j").unwrap();
            assert_eq!(rows, expected);
        }
    }
}
