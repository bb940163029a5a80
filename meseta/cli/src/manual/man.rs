//! `meseta man`: writes manual pages from the definitions of the commands.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use super::help::{description, summary};
use super::pages::{self, ENVIRONMENT, FILES, GRAMMAR, SECTIONS};
use crate::arguments::PROGRAM;
use crate::arguments::grammar::{descend, locate, paths};
use crate::arguments::scan::find_flag;
use crate::arguments::spelling::for_display;
use crate::exit;
use crate::output::print;

/// Arguments of `meseta man`.
#[derive(Clone, Debug, Args)]
pub struct ManArgs {
    /// A command, optionally with its verb
    #[arg(value_name = "COMMAND")]
    topic: Vec<String>,
    /// Write all pages to this directory
    #[arg(long, value_name = "DIR", conflicts_with = "topic")]
    directory: Option<PathBuf>,
    /// Print all pages as one Markdown document
    #[arg(long, conflicts_with_all = ["topic", "directory"])]
    markdown: bool,
}

impl ManArgs {
    /// Prints one page of the tree `root`, or installs all.
    ///
    /// # Errors
    /// The tree has no such command, or the directory cannot be written.
    pub fn run(self, root: &Command) -> anyhow::Result<ExitCode> {
        if self.markdown {
            print(&super::markdown::reference(root));
            return Ok(ExitCode::SUCCESS);
        }
        if let Some(directory) = self.directory {
            install(root, &directory).with_context(|| format!("cannot write to {}", directory.display()))?;
            return Ok(ExitCode::SUCCESS);
        }
        let page = match locate(root, self.topic)? {
            Some(selection) => page(root, &selection.path)?,
            None => overview(root)?,
        };
        print(&String::from_utf8(page)?);
        Ok(ExitCode::SUCCESS)
    }
}

fn install(root: &Command, directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    for path in paths(root) {
        std::fs::write(directory.join(format!("{}.1", page_name(&path))), page(root, &path)?)?;
    }
    std::fs::write(directory.join(format!("{PROGRAM}.1")), overview(root)?)
}

fn page_name(path: &[String]) -> String {
    format!("{PROGRAM}-{}", path.join("-"))
}

/// Starts a page with its title, name, synopsis and description.
fn head(man: &Man) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    // Hyphenation would break the names of flags, and justification fails for long ones.
    page.write_all(b".nh\n.ad l\n")?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    Ok(page)
}

fn generator(command: Command, name: &str) -> Man {
    let source = concat!("Meseta ", env!("CARGO_PKG_VERSION"));
    Man::new(command.display_name(name.to_owned())).title(name.to_uppercase()).date("\"\"").source(source)
}

fn overview(root: &Command) -> io::Result<Vec<u8>> {
    let program = Command::new(PROGRAM).about("a cluster manager").long_about(GRAMMAR);
    let mut page = head(&generator(program.override_usage("meseta COMMAND [flags]"), PROGRAM))?;
    let mut roff = Roff::new();
    roff.control("SH", ["COMMANDS"]);
    for section in SECTIONS {
        roff.control("SS", [section.title]);
        for command in section.commands(root) {
            entry(&mut roff, &format!("{PROGRAM}-{}(1)", command.get_name()), &summary(command));
        }
    }
    glossary(&mut roff, "EXIT STATUS", exit::MEANINGS);
    glossary(&mut roff, "ENVIRONMENT", ENVIRONMENT);
    glossary(&mut roff, "FILES", FILES);
    roff.to_writer(&mut page)?;
    Ok(page)
}

fn page(root: &Command, path: &[String]) -> io::Result<Vec<u8>> {
    let command = descend(root, path);
    let shown = for_display(command.clone()).bin_name(format!("{PROGRAM} {}", path.join(" ")));
    let shown = shown.long_about(description(root, path)).subcommand_help_heading("VERBS");
    let man = generator(shown.subcommand_value_name("VERB"), &page_name(path));
    let mut page = head(&man)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    let mut roff = Roff::new();
    // A command that runs a task lists its own exit statuses in its notes.
    if let Some(notes) = command.get_after_help() {
        verbatim(&mut roff, "NOTES", notes.to_string().lines());
    } else if find_flag(command, "context").is_some() {
        glossary(&mut roff, "EXIT STATUS", exit::MEANINGS);
    }
    let examples = pages::examples(path);
    if !examples.is_empty() {
        verbatim(&mut roff, "EXAMPLES", examples.iter().map(String::as_str));
    }
    roff.control("SH", ["SEE ALSO"]).text([bold(PROGRAM), roman("(1)")]);
    roff.to_writer(&mut page)?;
    Ok(page)
}

fn verbatim<'a>(roff: &mut Roff, title: &str, lines: impl Iterator<Item = &'a str>) {
    roff.control("SH", [title]).control("nf", []);
    for line in lines {
        roff.text([roman(line)]);
    }
    roff.control("fi", []);
}

fn glossary(roff: &mut Roff, title: &str, entries: &[(&str, &str)]) {
    roff.control("SH", [title]);
    for (term, meaning) in entries {
        entry(roff, term, meaning);
    }
}

fn entry(roff: &mut Roff, term: &str, meaning: &str) {
    roff.control("TP", []).text([bold(term)]).text([roman(meaning)]);
}
