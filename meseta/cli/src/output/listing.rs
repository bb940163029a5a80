//! A list of objects, as a table for people and as JSON for scripts.

use std::cmp::Reverse;

use serde_json::Value;
use termion::{color, style};
use unicode_width::UnicodeWidthStr;

use super::single_line;
use super::units::sort_key;

#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Names of all columns. The first one identifies an object.
    pub columns: Vec<&'static str>,
    /// Number of columns without `--output=wide`.
    narrow: usize,
    pub rows: Vec<ListedObject>,
    /// Lines below the table.
    pub notes: Vec<String>,
    /// JSON object around the list, and its field that holds the list.
    document: Option<(Value, &'static str)>,
    /// Whether one object is described, with a line for each column.
    pub is_single: bool,
}

#[derive(Clone, Debug)]
pub struct ListedObject {
    /// Texts by column, without control characters.
    pub cells: Vec<String>,
    pub json: Value,
}

impl Listing {
    /// Creates an empty list. Only `--output=wide` shows the `wide` columns.
    pub fn new(columns: &[&'static str], wide: &[&'static str]) -> Self {
        Self { columns: [columns, wide].concat(), narrow: columns.len(), ..Self::default() }
    }

    /// Makes the list a field of a JSON object, in the output for scripts.
    pub fn within(self, document: Value, field: &'static str) -> Self {
        Self { document: document.is_object().then_some((document, field)), ..self }
    }

    /// Adds an object with a text for each column.
    pub fn push(&mut self, cells: impl IntoIterator<Item = String>, json: Value) {
        let cell = |text: String| if text.is_empty() { "-".to_owned() } else { single_line(&text) };
        let cells: Vec<String> = cells.into_iter().map(cell).collect();
        assert_eq!(cells.len(), self.columns.len(), "each column must have a cell");
        self.rows.push(ListedObject { cells, json });
    }

    /// Returns the description of the object with this text in the first column.
    pub fn only(mut self, name: &str) -> Self {
        self.rows.retain(|row| row.cells[0] == single_line(name));
        Self { is_single: true, ..self }
    }

    pub fn json(&self) -> Value {
        let mut objects = self.rows.iter().map(|row| row.json.clone());
        match self.document.clone() {
            _ if self.is_single => objects.next().unwrap_or_default(),
            Some((mut document, field)) => {
                document[field] = objects.collect();
                document
            }
            None => objects.collect(),
        }
    }

    fn column(&self, name: &str) -> Result<usize, String> {
        let normal = |name: &str| name.trim().to_lowercase().replace([' ', '-'], "_");
        let names: Vec<String> = self.columns.iter().map(|column| normal(column)).collect();
        let position = names.iter().position(|column| *column == normal(name));
        position.ok_or_else(|| format!("unknown column '{name}': expected one of {}", names.join(", ")))
    }

    /// Removes the rows that do not meet `COLUMN=PATTERN` or `COLUMN!=PATTERN`, or that lack a text. Case is ignored.
    pub fn filter(&mut self, condition: &str) -> Result<(), String> {
        let condition = condition.to_lowercase();
        let Some((name, pattern)) = condition.split_once('=') else {
            self.rows.retain(|row| row.cells.iter().any(|cell| cell.to_lowercase().contains(&condition)));
            return Ok(());
        };
        let column = self.column(name.trim_end_matches('!'))?;
        self.rows
            .retain(|row| matches_pattern(&row.cells[column].to_lowercase(), pattern) != name.ends_with('!'));
        Ok(())
    }

    /// Sorts by a column; `-COLUMN` reverses the order.
    pub fn sort_by(&mut self, name: &str) -> Result<(), String> {
        let column = self.column(name.trim_start_matches('-'))?;
        match name.starts_with('-') {
            true => self.rows.sort_by_cached_key(|row| Reverse(sort_key(&row.cells[column]))),
            false => self.rows.sort_by_cached_key(|row| sort_key(&row.cells[column])),
        }
        Ok(())
    }

    /// Returns the names of the columns, and a line for each row.
    pub fn lines(&self, is_wide: bool, has_colors: bool) -> Vec<String> {
        let shown = if is_wide { self.columns.len() } else { self.narrow };
        let headings: Vec<String> = self.columns.iter().map(ToString::to_string).collect();
        let rows = || std::iter::once(&headings).chain(self.rows.iter().map(|row| &row.cells));
        let widths: Vec<usize> = (0..shown)
            .map(|column| rows().map(|row| row[column].width()).max().unwrap_or_default())
            .collect();
        let line = |row: &Vec<String>| {
            let mut line = String::new();
            for ((cell, width), column) in row.iter().zip(&widths).zip(&self.columns) {
                match (has_colors && *column == "STATE").then(|| state_color(cell)).flatten() {
                    Some(start) => line.extend([start, cell, color::Reset.fg_str()]),
                    None => line.push_str(cell),
                }
                line.extend(std::iter::repeat_n(' ', width - cell.width() + 2));
            }
            line.trim_end().to_owned()
        };
        let mut lines: Vec<String> = rows().map(line).collect();
        if has_colors {
            lines[0] = format!("{}{}{}", style::Bold, lines[0], style::Reset);
        }
        lines
    }

    /// Returns a line for each column of each row, and the notes.
    pub fn details(&self) -> Vec<String> {
        let width = self.columns.iter().map(|column| column.len()).max().unwrap_or_default();
        let cells = self.rows.iter().flat_map(|row| self.columns.iter().zip(&row.cells));
        cells.map(|(column, cell)| format!("{column:width$}  {cell}")).chain(self.notes.clone()).collect()
    }

    /// Returns the table as a pipe gets it.
    pub fn text(&self) -> String {
        [self.lines(false, false), self.notes.clone()].concat().join("\n") + "\n"
    }
}

fn state_color(state: &str) -> Option<&'static str> {
    Some(match state.split(',').next()? {
        "running" | "active" => color::Green.fg_str(),
        "failed" | "error" | "lost" | "gone" | "unhealthy" | "unreachable" | "disconnected" | "down" => {
            color::Red.fg_str()
        }
        "staging" | "starting" | "killing" | "pending" | "updating" | "not ready" | "draining"
        | "drained" | "deactivated" => color::Yellow.fg_str(),
        _ => return None,
    })
}

/// Returns whether a text equals a pattern in which `*` stands for any characters.
fn matches_pattern(text: &str, pattern: &str) -> bool {
    let parts: Vec<&str> = pattern.split('*').collect();
    let [first, middle @ .., last] = &parts[..] else { return text == pattern };
    let inner = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    inner
        .and_then(|inner| middle.iter().try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing() -> Listing {
        let mut listing = Listing::new(&["ID", "STATE"], &["AGE"]);
        for row in [["web-10", "running", "2h"], ["web-9", "failed", "59s"], ["db", "running", "3m"]] {
            listing.push(row.map(Into::into), row[0].into());
        }
        listing
    }

    fn after(change: impl FnOnce(&mut Listing) -> Result<(), String>) -> String {
        let mut listing = listing();
        change(&mut listing).map_or_else(|problem| problem, |()| listing.json().to_string().replace('"', ""))
    }

    #[test]
    fn rows_are_filtered_by_patterns() {
        for (condition, expected) in [
            ("STATE=Running", "[web-10,db]"),
            ("state!=running", "[web-9]"),
            ("id=web", "[]"),
            ("id=w*-*0", "[web-10]"),
            ("id=db*b", "[]"),
            ("59", "[web-9]"),
            ("size=1", "unknown column 'size': expected one of id, state, age"),
        ] {
            assert_eq!(after(|listing| listing.filter(condition)), expected, "{condition}");
        }
    }

    #[test]
    fn numbers_and_units_are_sorted_by_value() {
        assert_eq!(after(|listing| listing.sort_by("id")), "[db,web-9,web-10]");
        assert_eq!(after(|listing| listing.sort_by("-age")), "[web-10,db,web-9]");
    }

    #[test]
    fn wide_characters_are_aligned_and_control_characters_escaped() {
        let mut listing = Listing::new(&["ID", "STATE"], &[]);
        listing.push(["日本".into(), "a\x1b[2K\nb".into()], Value::Null);
        assert_eq!(listing.text(), "ID    STATE\n日本  a\\u{1b}[2K\\nb\n");
    }
}
