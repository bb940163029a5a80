//! Builds the site, or runs the commands of one page and prints their output.
#![allow(clippy::print_stdout, reason = "this program reports its results")]

use std::path::Path;

use manual::page::MarkdownPage;
use manual::walkthrough::Walkthrough;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["site", mdbook, directory] => {
            let site = manual::site::build(Path::new(mdbook), Path::new(directory))?;
            println!("open {} in a browser", site.join("index.html").display());
        }
        ["try", page, program] => {
            println!("{}", Walkthrough::new(&MarkdownPage::read(page)?)?.run(Path::new(program))?);
        }
        _ => anyhow::bail!("usage: meseta-manual site MDBOOK DIRECTORY, or meseta-manual try PAGE PROGRAM"),
    }
    Ok(())
}
