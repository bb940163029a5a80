//! The syntax of `slurm.conf`.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::invocation::read_file;
use crate::limits::{MAX_CONFIG_FILES, MAX_OPTION_FILE_BYTES};

/// A setting of the form `Key=Value`.
#[derive(Clone, Debug)]
pub(super) struct ConfigEntry {
    /// The key in lower case, because Slurm ignores its case.
    pub(super) key: String,
    pub(super) value: String,
    /// The entry as the file has it.
    pub(super) text: String,
}

/// The lines of a file and of those that it includes.
#[derive(Default)]
pub(super) struct ConfigLines {
    pub(super) lines: Vec<Vec<ConfigEntry>>,
    files: usize,
}

impl ConfigLines {
    pub(super) fn read(&mut self, path: &Path) -> Result<()> {
        self.files += 1;
        ensure!(
            self.files <= MAX_CONFIG_FILES,
            "more than {MAX_CONFIG_FILES} files are included; look for a cycle"
        );
        self.parse(&read_file(&path.to_string_lossy(), MAX_OPTION_FILE_BYTES)?, path)
    }

    pub(super) fn parse(&mut self, text: &str, path: &Path) -> Result<()> {
        let uncommented: Vec<&str> = text.lines().map(without_comment).collect();
        for line in uncommented.join("\n").replace("\\\n", "").lines().map(str::trim) {
            match line.split_once(char::is_whitespace) {
                Some((word, name)) if word.eq_ignore_ascii_case("include") => {
                    let included = path.parent().unwrap_or(path).join(name.trim());
                    ensure!(
                        included.exists(),
                        "the included file {} is missing; copy it there, or correct the line '{line}'",
                        included.display()
                    );
                    self.read(&included)?;
                }
                _ => {
                    let problem =
                        || format!("{}: expected Key=Value in the line '{line:.200}'", path.display());
                    self.lines.push(entries(line).with_context(problem)?);
                }
            }
        }
        Ok(())
    }
}

fn without_comment(line: &str) -> &str {
    let mut starts = line.match_indices('#').map(|(position, _)| &line[..position]);
    starts.find(|start| !start.ends_with('\\')).unwrap_or(line).trim_end()
}

fn entries(mut line: &str) -> Option<Vec<ConfigEntry>> {
    let mut entries = Vec::new();
    while !line.is_empty() {
        let (key, rest) = line.split_once('=')?;
        let key = Some(key.trim()).filter(|key| !key.contains(char::is_whitespace))?;
        let rest = rest.trim_start();
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => rest.split_once(char::is_whitespace).unwrap_or((rest, "")),
        };
        entries.push(ConfigEntry {
            key: key.to_ascii_lowercase(),
            value: value.to_owned(),
            text: format!("{key}={value}"),
        });
        line = rest.trim_start();
    }
    Some(entries)
}
