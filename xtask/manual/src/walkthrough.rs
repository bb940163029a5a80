//! Runs the commands of a page in one shell, as its reader would, and compares their output with the page.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use crate::page::{CodeBlock, MarkdownPage};

/// Follows the output of each step that has ended with the expected status.
const STEP_END: char = '\x1e';

/// The commands of a page, in order.
#[derive(Debug)]
pub struct Walkthrough {
    steps: Vec<ShellStep>,
    user: &'static str,
}

#[derive(Debug, Default)]
struct ShellStep {
    /// The position of the block, as `FILE:LINE`.
    position: String,
    command: String,
    must_fail: bool,
    /// The lines of output that the page shows.
    shown: Vec<String>,
}

impl Walkthrough {
    /// Collects the commands of a page.
    ///
    /// # Errors
    /// No test would cover one of the blocks, or an excerpt differs from its source.
    pub fn new(page: &MarkdownPage) -> anyhow::Result<Self> {
        let mut steps = Vec::new();
        for block in &page.blocks {
            let position = page.position(block.offset);
            let directive: Vec<&str> = block.directive.split_whitespace().collect();
            match (block.language.as_str(), &directive[..]) {
                (_, ["file", name]) => {
                    let command = format!("cat > {name} <<'END_OF_FILE'\n{}END_OF_FILE", block.code);
                    steps.push(ShellStep { position, command, ..ShellStep::default() });
                }
                (_, ["excerpt", path]) => {
                    let compact = |code: &str| code.split_whitespace().collect::<String>();
                    ensure!(
                        compact(&crate::read(path)?).contains(&compact(&block.code)),
                        "{position}: this code is not in {path}"
                    );
                }
                ("sh" | "console", [] | ["fails"] | ["output", "varies"] | ["as", "root"]) => {
                    steps.extend(commands(block, &position)?)
                }
                // The package of the examples compiles these blocks as its documentation tests.
                ("rust,no_run", []) if page.path == Path::new("README.md") => {}
                _ => bail!("{position}: no test covers this block; see docs/internals/testing.md"),
            }
        }
        ensure!(!steps.is_empty(), "{} has no commands", page.path.display());
        let is_root = page.blocks.iter().any(|block| block.directive == "as root");
        Ok(Self { steps, user: if is_root { "root" } else { "newcomer" } })
    }

    /// Adds a first command, for the preparations that the page describes only in words.
    #[must_use]
    pub fn after(mut self, command: String) -> Self {
        self.steps
            .insert(0, ShellStep { position: "preparation".to_owned(), command, ..ShellStep::default() });
        self
    }

    /// Runs the commands in a sandbox, with `program` as `meseta`, and returns a transcript. Needs root.
    ///
    /// # Errors
    /// A command fails or hangs, or does not print what the page shows.
    pub fn run(&self, program: &Path) -> anyhow::Result<String> {
        let mut sandbox = Command::new(crate::root().join("xtask/manual/sandbox/run.sh"));
        sandbox.arg(program).arg(self.script()).arg(self.user);
        let output = sandbox.output().context("cannot start the sandbox")?;
        self.compare(&String::from_utf8_lossy(&output.stdout)).with_context(|| {
            format!("the shell has ended with {}\n{}", output.status, String::from_utf8_lossy(&output.stderr))
        })
    }

    fn script(&self) -> String {
        let mut script = String::new();
        for step in &self.steps {
            let operator = if step.must_fail { "&&" } else { "||" };
            script += &format!("{{ {}\n}} 2>&1 {operator} exit\nprintf '{STEP_END}'\n", step.command);
        }
        script
    }

    fn compare(&self, output: &str) -> anyhow::Result<String> {
        let mut outputs = output.split_inclusive(STEP_END);
        let mut transcript = String::new();
        let mut problems = Vec::new();
        for ShellStep { position, command, shown, .. } in &self.steps {
            let output = outputs.next().unwrap_or_default();
            transcript += &format!("$ {command}\n{}", output.trim_end_matches(STEP_END));
            let Some(output) = output.strip_suffix(STEP_END) else {
                problems.push(format!("{position}: '{command}' has not ended with the expected status"));
                break;
            };
            for line in shown {
                if !output.lines().any(|printed| is_same_line(line, printed)) {
                    problems.push(format!("{position}: '{command}' has not printed '{line}'"));
                }
            }
        }
        ensure!(problems.is_empty(), "{transcript}\n{}", problems.join("\n"));
        Ok(transcript)
    }
}

fn commands(block: &CodeBlock, position: &str) -> anyhow::Result<Vec<ShellStep>> {
    let prompt = if block.language == "console" { "$ " } else { "" };
    let mut steps = Vec::new();
    for line in block.code.replace("\\\n", "").lines().filter(|line| !line.is_empty()) {
        if let Some(command) = line.strip_prefix(prompt) {
            steps.push(ShellStep {
                position: position.to_owned(),
                command: command.to_owned(),
                must_fail: block.directive == "fails",
                shown: Vec::new(),
            });
        } else if line != "..." && block.directive != "output varies" {
            let step =
                steps.last_mut().with_context(|| format!("{position}: the block must start with '$ '"))?;
            step.shown.push(line.to_owned());
        }
    }
    Ok(steps)
}

/// Compares two lines by their words. Times, ports and IDs differ in each run, so all words with digits are equal.
fn is_same_line(shown: &str, printed: &str) -> bool {
    fn words(line: &str) -> impl Iterator<Item = &str> {
        line.split_whitespace().map(|word| if word.contains(char::is_numeric) { "0" } else { word })
    }
    words(shown).eq(words(printed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(text: &str) -> anyhow::Result<String> {
        let walkthrough = Walkthrough::new(&MarkdownPage::parse("a.md", text))?;
        let output = Command::new("sh").arg("-c").arg(walkthrough.script()).output()?;
        walkthrough.compare(&String::from_utf8(output.stdout)?)
    }

    #[test]
    fn blocks_share_a_shell_and_numbers_may_differ() {
        follow("```sh\nA=done\n```\n```console\n$ echo $A \\\n  in 3s\n...\ndone  in 12s\n```\n").unwrap();
        follow("<!-- test: fails -->\n```sh\nfalse\n```\n").unwrap();
    }

    #[test]
    fn mistakes_in_examples_are_found() {
        for (text, problem) in [
            ("```sh\nfalse\ntrue\n```\n", "a.md:1: 'false' has not ended"),
            ("<!-- test: fails -->\n```sh\ntrue\n```\n", "a.md:2: 'true' has not ended"),
            ("```console\n$ echo failed\nready\n```\n", "has not printed 'ready'"),
            ("```bash\ntrue\n```\n", "no test covers"),
            ("<!-- test: excerpt LICENSE -->\n```rust\nfn main\n```\n", "is not in LICENSE"),
        ] {
            let error = follow(text).unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }
}
