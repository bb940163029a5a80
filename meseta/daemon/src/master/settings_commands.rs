//! `meseta cluster settings` and its verb `apply`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use api::settings::{self, ApplySettings, ClusterSettings, SettingChanges};
use clap::Args;
use cli::connection::ConnectionArgs;
use cli::output::print;
use client::if_served;

use super::flags::MasterFlags;
use super::setting_names::is_setting;
use super::settings::settings_among;
use crate::flags::{self, FlagError, FlagValues};

const NOT_SERVED: &str = "this cluster takes its settings from its flags, as 'meseta local' does; \
                          restart it with other flags";

/// Show the settings that all masters share, as a file.
#[derive(Debug, Args)]
#[command(
    override_usage = "meseta cluster settings [flags]\n       meseta cluster settings apply FILE [flags]"
)]
pub struct ShowSettingsFlags {
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ShowSettingsFlags {
    /// Prints the settings as TOML, with the defaults as comments.
    ///
    /// # Errors
    /// The user is no administrator, or no master leads.
    pub fn run(self) -> Result<ExitCode> {
        let client = self.connection.connect()?;
        let ClusterSettings { values, .. } = if_served(client.get(settings::SHOW))?.context(NOT_SERVED)?;
        print(
            "# To change the cluster's settings, edit this file and run 'meseta cluster settings apply FILE'.\n",
        );
        for (name, value) in &values {
            print(&assignment("", name, value));
        }
        print("\n# The other settings have their defaults. 'meseta help master' describes each one.\n");
        for flag in flags::command::<MasterFlags>().get_arguments() {
            let name = flag.get_id().as_str();
            if !is_setting(name) || values.contains_key(name) {
                continue;
            }
            match flag.get_default_values().first() {
                Some(default) => print(&assignment("# ", name, &default.to_string_lossy())),
                None => print(&format!("# {name} =\n")),
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Replace the cluster's settings with those in a file, and print the difference.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct ApplySettingsFlags {
    /// TOML file as 'meseta cluster settings' prints it; a setting that it omits returns to its default.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Check the file and print the difference, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl ApplySettingsFlags {
    /// Sends the settings to the leader.
    ///
    /// # Errors
    /// The file is invalid, the user is no administrator, or no master leads.
    pub fn run(self) -> Result<ExitCode> {
        let file = FlagValues::of_file::<MasterFlags>(&self.file)?;
        // A failed `meseta cluster settings > FILE` leaves such a file.
        ensure!(!is_blank(&self.file), "the file is empty; to reset all settings, write a comment into it");
        if let Some(other) = file.given().find(|value| !is_setting(value.name())) {
            return Err(FlagError::NoSetting {
                name: other.name().to_owned(),
                origin: other.origin.to_string(),
            }
            .into());
        }
        let request = ApplySettings { values: settings_among(&file), dry_run: self.dry_run };
        let client = self.connection.connect()?;
        let SettingChanges { changes } =
            if_served(client.post(settings::APPLY, &request))?.context(NOT_SERVED)?;
        for change in &changes {
            for (sign, value) in [("- ", &change.old), ("+ ", &change.new)] {
                if let Some(value) = value {
                    print(&assignment(sign, &change.name, value));
                }
            }
        }
        if changes.is_empty() {
            print("the cluster has these settings already\n");
        } else if self.dry_run {
            print("nothing was changed, because of --dry_run\n");
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Reports whether a regular file has nothing but whitespace. A pipe cannot be read a second time.
fn is_blank(path: &Path) -> bool {
    path.is_file() && std::fs::read_to_string(path).is_ok_and(|text| text.trim().is_empty())
}

/// Returns a setting in TOML, with a prefix on each line.
fn assignment(prefix: &str, name: &str, value: &str) -> String {
    let text = format!("{name} = {}", toml::Value::from(value));
    text.lines().flat_map(|line| [prefix, line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_whitespace_is_blank_but_a_comment_is_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [("", true), ("\n", true), (" \t\r\n", true), ("# reset\n", false)] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(is_blank(file.path()), expected, "{text:?}");
        }
    }
}
