//! Slurm's three kinds of output: formats of `squeue` and `sinfo`, reports as in `sacct`, and records of `scontrol`.

pub(crate) mod format;
pub(crate) mod jobs;
pub(crate) mod nodes;
pub(crate) mod report;
pub(crate) mod steps;

/// The text for a missing value.
pub(crate) const NULL: &str = "(null)";

/// Replaces the characters with which another user's text could control a terminal or forge a row.
pub(crate) fn harmless(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// Returns a text, or [`NULL`] if it is empty.
pub(crate) fn or_null(text: impl Into<String>) -> String {
    Some(text.into()).filter(|text| !text.is_empty()).unwrap_or_else(|| NULL.to_owned())
}

/// Pads or truncates a text to a width.
fn fit(text: &str, width: usize, is_right_aligned: bool) -> String {
    let width = width.min(crate::limits::MAX_COLUMN_WIDTH);
    if is_right_aligned { format!("{text:>width$.width$}") } else { format!("{text:width$.width$}") }
}

/// Joins the lines of a record of `scontrol`.
pub(crate) fn record(lines: &[String], in_one_line: bool) -> String {
    let lines: Vec<String> = lines.iter().map(|line| harmless(line)).collect();
    if in_one_line { lines.join(" ") + "\n" } else { lines.join("\n   ") + "\n\n" }
}

/// A part of a text for [`natural_order`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SortPiece {
    Number(u64),
    Text(Vec<u8>),
}

/// Returns a key by which `n2` precedes `n10`.
pub(crate) fn natural_order(text: &str) -> Vec<SortPiece> {
    let piece = |bytes: &[u8]| match String::from_utf8_lossy(bytes).parse() {
        Ok(number) => SortPiece::Number(number),
        Err(_) => SortPiece::Text(bytes.to_vec()),
    };
    text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()).map(piece).collect()
}
