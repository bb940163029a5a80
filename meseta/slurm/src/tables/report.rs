//! The tables of `sacct`, `sshare` and `sacctmgr`, whose formats look like `JobID,State%20`.

use anyhow::{Context as _, Result};

use super::{fit, harmless};
use crate::options::{GivenOptions, OptionKey};

/// A column that a report can have.
pub(crate) struct ReportField<T> {
    pub(crate) name: &'static str,
    /// The default width, which is negative for values that are aligned to the left.
    width: i16,
    value: fn(&T) -> String,
    /// Selects the rows in which the column stays empty.
    pub(crate) is_blank: fn(&T) -> bool,
}

impl<T> Clone for ReportField<T> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

pub(crate) const fn field<T>(name: &'static str, width: i16, value: fn(&T) -> String) -> ReportField<T> {
    ReportField { name, width, value, is_blank: |_| false }
}

/// Returns the names of fields, one in each line.
pub(crate) fn field_names<T>(fields: &[ReportField<T>]) -> String {
    fields.iter().flat_map(|field| [field.name, "\n"]).collect()
}

/// Returns the columns of a format. Names ignore case, and may be abbreviated.
pub(crate) fn select<T>(fields: &[ReportField<T>], format: &str) -> Result<Vec<ReportField<T>>> {
    let mut columns = Vec::new();
    for item in format.split([',', ' ']).filter(|item| !item.is_empty()) {
        let (name, width) = item.split_once('%').unwrap_or((item, ""));
        let lower = name.to_ascii_lowercase();
        if lower == "all" {
            columns.extend_from_slice(fields);
            continue;
        }
        let exact = fields.iter().find(|field| field.name.eq_ignore_ascii_case(name));
        let found =
            exact.or_else(|| fields.iter().find(|field| field.name.to_ascii_lowercase().starts_with(&lower)));
        let mut column = found.cloned().with_context(|| {
            format!(
                "Invalid field requested: \"{name}\"; the fields are {}",
                field_names(fields).replace('\n', " ")
            )
        })?;
        if !width.is_empty() && width != "0" {
            column.width = width.parse().with_context(|| format!("invalid width in \"{item}\""))?;
        }
        columns.push(column);
    }
    Ok(columns)
}

impl<T> ReportField<T> {
    fn characters(&self) -> usize {
        self.width.unsigned_abs().into()
    }

    fn padded(&self, text: &str) -> String {
        fit(text, self.characters(), self.width > 0) + " "
    }

    fn text(&self, row: &T) -> String {
        if (self.is_blank)(row) { String::new() } else { harmless(&(self.value)(row)) }
    }

    fn cell(&self, row: &T) -> String {
        let text = self.text(row);
        if text.chars().count() > self.characters() {
            fit(&text, self.characters().saturating_sub(1), false) + "+ "
        } else {
            self.padded(&text)
        }
    }
}

/// Returns the lines of a report, in the style that the options request.
pub(crate) fn render<T>(columns: &[ReportField<T>], rows: &[T], options: &GivenOptions) -> String {
    let style = options.last_of(&[OptionKey::Parsable, OptionKey::ParsableWithoutEnd]);
    let delimiter = style.map_or("", |_| options.text(OptionKey::Delimiter).unwrap_or("|"));
    let end = if style == Some(OptionKey::Parsable) { delimiter } else { "" };
    let line = |cell: &dyn Fn(&ReportField<T>) -> String| {
        columns.iter().map(cell).collect::<Vec<_>>().join(delimiter) + end + "\n"
    };
    let mut text = if options.has(OptionKey::NoHeader) {
        String::new()
    } else if style.is_some() {
        line(&|column| column.name.to_owned())
    } else {
        line(&|column| column.padded(column.name))
            + &line(&|column| column.padded(&"-".repeat(column.characters())))
    };
    for row in rows {
        text += &line(&|column| if style.is_some() { column.text(row) } else { column.cell(row) });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SlurmCommand;

    #[test]
    fn reports_mark_truncation_unless_they_are_parsable() {
        let fields = [field::<u32>("JobID", -6, u32::to_string), field("State", 10, |_| "FAILED".to_owned())];
        let columns = select(&fields, "job,STATE%5").unwrap();
        for (flags, expected) in [
            ("-X", "JobID  State \n------ ----- \n7      FAIL+ \n"),
            ("-P", "JobID|State\n7|FAILED\n"),
            ("-np", "7|FAILED|\n"),
        ] {
            let options = GivenOptions::from_words(SlurmCommand::Sacct, &[flags.to_owned()]).unwrap();
            assert_eq!(render(&columns, &[7], &options), expected);
        }
    }
}
