//! The lists in `.config/`, which have one entry on each line.

use std::fs;

use crate::TaskError;
use crate::install::file_error;
use crate::process::workspace;

/// Returns the entries of a list, whose path is relative to the workspace.
pub(crate) fn read(path: &str) -> Result<Vec<String>, TaskError> {
    let path = workspace().join(path);
    let text = fs::read_to_string(&path).map_err(file_error(&path))?;
    Ok(entries(&text))
}

fn entries(text: &str) -> Vec<String> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_empty_lines_are_not_entries() {
        assert_eq!(entries("# A heading\none \n\n  # Another one\ntwo\r\n"), ["one", "two"]);
    }
}
