//! Builds the site from a copy of `docs/`.
//!
//! Links that leave `docs/` would break in a site. The files to which they lead become further pages, in `repository/`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::links::resolve;
use crate::page::MarkdownPage;
use crate::{files, is_page, read, root};

/// Pages for contributors and lists of names, which would crowd the index.
const NOT_INDEXED: [&str; 3] = ["internals/", "reference/", "SUMMARY"];

/// Builds the site in `DIRECTORY/manual`, and returns that path. Replaces `DIRECTORY/manual-source` too.
///
/// # Errors
/// A linked file is missing, or mdBook fails or warns.
pub fn build(mdbook: &Path, directory: &Path) -> anyhow::Result<PathBuf> {
    let book = directory.join("manual-source");
    if book.exists() {
        fs::remove_dir_all(&book)?;
    }
    copy_pages(&book.join("src"))?;
    for name in ["book.toml", "manual.css", "manual.js"] {
        write(&book.join(name), read(format!("xtask/manual/{name}"))?)?;
    }
    let site = std::path::absolute(directory.join("manual"))?;
    let output = Command::new(mdbook)
        .arg("build")
        .arg(&book)
        .arg("--dest-dir")
        .arg(&site)
        .env("MDBOOK_LOG", "warn")
        .output();
    let output = output.with_context(|| format!("cannot start {}", mdbook.display()))?;
    let warnings = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && warnings.is_empty(), "mdBook reports:\n{warnings}");
    Ok(site)
}

fn copy_pages(source: &Path) -> anyhow::Result<()> {
    let mut pending = files("docs")?;
    let mut copied = BTreeSet::new();
    while let Some(path) = pending.pop() {
        if !copied.insert(path.clone()) {
            continue;
        }
        let destination = source.join(location(&path));
        if is_page(&destination) {
            write(&destination, relink(&as_page(&path)?, &mut pending))?;
        } else {
            let content =
                fs::read(root().join(&path)).with_context(|| format!("cannot read {}", path.display()))?;
            write(&destination, content)?;
        }
    }
    let mut list = String::new();
    for path in &copied {
        let location = location(path);
        if location.starts_with("repository") && is_page(&location) {
            list += &format!("  - [`{}`]({})\n", path.display(), location.display());
        }
    }
    let introduction = "# Files of the repository\n\nThe manual links to these files of the source code.";
    write(&source.join("repository.md"), format!("{introduction}\n\n{list}"))?;
    write(&source.join("topics.md"), index()?)?;
    let summary = read("docs/SUMMARY.md")?
        .replace("(reference/glossary.md)\n", "(reference/glossary.md)\n- [Index](topics.md)\n");
    write(&source.join("SUMMARY.md"), format!("{summary}- [Files of the repository](repository.md)\n{list}"))
}

/// Returns the path in the book of a file or a folder of the repository.
fn location(path: &Path) -> PathBuf {
    if let Ok(inside) = path.strip_prefix("docs")
        && !root().join(path).is_dir()
    {
        return inside.to_owned();
    }
    let is_image = path.extension().is_some_and(|extension| extension == "png" || extension == "svg");
    let suffix = if is_page(path) || is_image { "" } else { ".md" };
    format!("repository/{}{suffix}", path.display()).into()
}

/// Returns a page itself, the list of a folder, or the code in another file.
fn as_page(path: &Path) -> anyhow::Result<MarkdownPage> {
    if is_page(path) {
        return MarkdownPage::read(path);
    }
    let mut text = format!("# `{}`\n\n", path.display());
    if root().join(path).is_dir() {
        let parent = path.parent().context("a link leads to the root of the repository")?;
        for file in files(path)? {
            text += &format!("- [`{0}`]({0})\n", file.strip_prefix(parent)?.display());
        }
    } else {
        let language = path.extension().unwrap_or("text".as_ref()).display();
        text += &format!("`````{language}\n{}\n`````\n", read(path)?.trim_end());
    }
    Ok(MarkdownPage::parse(path, &text))
}

/// Returns the text of a page with the addresses of the book, and adds the linked files to `pending`.
fn relink(page: &MarkdownPage, pending: &mut Vec<PathBuf>) -> String {
    let to_top = "../".repeat(location(&page.path).components().count() - 1);
    let mut replacements = Vec::new();
    for link in &page.links {
        let Some(target) = resolve(&page.path, &link.address) else { continue };
        let Some(offset) = page.text[link.span.clone()].rfind(&link.address) else { continue };
        let start = link.span.start + offset;
        let anchor = target.anchor.map(|anchor| format!("#{anchor}")).unwrap_or_default();
        let address = format!("{to_top}{}{anchor}", location(&target.path).display());
        replacements.push((start..start + link.address.len(), address));
        pending.push(target.path);
    }
    // From the end, so that the other positions stay valid.
    replacements.sort_by_key(|(span, _)| span.start);
    let mut text = page.text.clone();
    for (span, address) in replacements.into_iter().rev() {
        text.replace_range(span, &address);
    }
    text
}

/// Lists for each term of the glossary the sections whose headings contain it.
fn index() -> anyhow::Result<String> {
    let mut paths = files("docs")?;
    paths.retain(|path| {
        is_page(path) && !NOT_INDEXED.iter().any(|part| path.to_string_lossy().contains(part))
    });
    let pages = paths.into_iter().map(MarkdownPage::read).collect::<anyhow::Result<Vec<_>>>()?;
    let mut text = String::from(
        "# Index\n\nThis page lists the sections about each term. Press `/` to search for any other word.\n",
    );
    for term in MarkdownPage::read("docs/reference/glossary.md")?.headings.iter().skip(1) {
        text += &format!("\n## {}\n\n- [Definition](reference/glossary.md#{})\n", term.title, term.anchor);
        let forms = [format!("-{}-", term.anchor), format!("-{}s-", term.anchor)];
        for page in &pages {
            for heading in &page.headings {
                if forms.iter().any(|form| format!("-{}-", heading.anchor).contains(form)) {
                    let address = format!("{}#{}", location(&page.path).display(), heading.anchor);
                    text += &format!("- [{}]({address}), in *{}*\n", heading.title, page.headings[0].title);
                }
            }
        }
    }
    Ok(text)
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    fs::create_dir_all(path.parent().expect("a file must be in a directory"))?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}
