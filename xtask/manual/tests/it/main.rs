//! Checks of the pages that need no cluster. The others are in `meseta/tests/it/manual.rs`.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::path::PathBuf;

use manual::links;
use manual::page::MarkdownPage;
use manual::walkthrough::Walkthrough;

fn pages_in(folder: &str) -> impl Iterator<Item = PathBuf> {
    manual::files(folder).unwrap().into_iter().filter(|path| manual::is_page(path))
}

#[test]
fn all_links_and_anchors_exist() {
    let pages: Vec<_> = pages_in("").map(|path| MarkdownPage::read(path).unwrap()).collect();
    assert!(pages.len() > 50);
    let problems = links::broken(&pages);
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn broken_links_and_anchors_are_found() {
    let valid =
        "[a](../b.md#use-x_y-now) [a](../b.md#use-x_y-now-1) [a](../LICENSE) `[a](code)` <http://a/b>";
    let pages = [
        MarkdownPage::parse("docs/a.md", &format!("{valid}\n[a](../b.md#use) ![a](a.png) [a](../..)")),
        MarkdownPage::parse("b.md", "# Use `x_y`, now\n## Use x_y now\n"),
    ];
    let expected =
        ["../b.md#use", "a.png", "../.."].map(|address| format!("docs/a.md:2: {address} does not exist"));
    assert_eq!(links::broken(&pages), expected);
}

#[test]
fn table_of_contents_lists_every_page() {
    let summary = manual::read("docs/SUMMARY.md").unwrap();
    let links = pages_in("docs").map(|path| format!("({})", path.strip_prefix("docs").unwrap().display()));
    let missing: Vec<_> = links.filter(|link| link != "(SUMMARY.md)" && !summary.contains(link)).collect();
    assert!(missing.is_empty(), "add these pages to docs/SUMMARY.md: {missing:?}");
}

#[test]
fn every_block_of_the_readme_and_the_tutorials_has_a_test() {
    let tests = manual::read("meseta/tests/it/manual.rs").unwrap();
    for path in pages_in("docs/tutorials").chain(["README.md".into()]) {
        let calls = [format!("follow({path:?})"), format!("follow_after({path:?},")];
        assert!(calls.iter().any(|call| tests.contains(call)), "no test follows {path:?}");
        Walkthrough::new(&MarkdownPage::read(path).unwrap()).unwrap();
    }
}
