//! Resolves and checks the links between the files of the repository.

use std::path::{Path, PathBuf};

use crate::page::MarkdownPage;

/// The place in the repository to which a link leads.
pub(crate) struct LinkTarget<'a> {
    pub path: PathBuf,
    pub anchor: Option<&'a str>,
}

/// Resolves an address on a page. Returns `None` for the address of another site.
pub(crate) fn resolve<'a>(page: &Path, address: &'a str) -> Option<LinkTarget<'a>> {
    if address.contains([':', '@']) {
        return None;
    }
    let mut parts = address.splitn(2, '#');
    let mut path = page.to_owned();
    if let Some(file) = parts.next().filter(|file| !file.is_empty()) {
        path.pop();
        for name in Path::new(file).iter().filter(|name| *name != ".") {
            if name == ".." && path.file_name().is_some() {
                path.pop();
            } else {
                path.push(name);
            }
        }
    }
    Some(LinkTarget { path, anchor: parts.next() })
}

/// Describes each link of the pages whose file or heading does not exist.
pub fn broken(pages: &[MarkdownPage]) -> Vec<String> {
    let mut problems = Vec::new();
    for page in pages {
        for link in &page.links {
            if resolve(&page.path, &link.address).is_some_and(|target| !exists(&target, pages)) {
                problems.push(format!("{}: {} does not exist", page.position(link.span.start), link.address));
            }
        }
    }
    problems
}

fn exists(target: &LinkTarget<'_>, pages: &[MarkdownPage]) -> bool {
    if let Some(page) = pages.iter().find(|page| page.path == target.path) {
        return target.anchor.is_none_or(|anchor| page.has_anchor(anchor));
    }
    let is_inside = target.path.is_relative() && !target.path.starts_with("..");
    is_inside && target.anchor.is_none() && crate::root().join(&target.path).exists()
}
