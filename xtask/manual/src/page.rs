//! Finds the headings, the links and the code blocks of a page.

use std::ops::Range;
use std::path::PathBuf;

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag};

/// A parsed Markdown file.
#[derive(Debug, Default)]
pub struct MarkdownPage {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
    pub(crate) headings: Vec<PageHeading>,
    pub(crate) links: Vec<PageLink>,
    pub(crate) blocks: Vec<CodeBlock>,
}

#[derive(Debug)]
pub(crate) struct PageHeading {
    pub title: String,
    pub anchor: String,
}

/// A link or an image.
#[derive(Debug)]
pub(crate) struct PageLink {
    pub address: String,
    /// The bytes of the page that hold the address: the link itself, or the definition of a reference.
    pub span: Range<usize>,
}

#[derive(Debug)]
pub(crate) struct CodeBlock {
    pub language: String,
    pub code: String,
    /// The text of a comment `<!-- test: TEXT -->` on the line before the block, or nothing.
    pub directive: String,
    /// The byte of the page at which the block starts.
    pub offset: usize,
}

impl MarkdownPage {
    /// Reads a page of the repository.
    pub fn read(path: impl Into<PathBuf>) -> anyhow::Result<Self> {
        let path = path.into();
        Ok(Self::parse(&path, &crate::read(&path)?))
    }

    /// Parses a text as the page at `path`.
    pub fn parse(path: impl Into<PathBuf>, text: &str) -> Self {
        let mut page = Self { path: path.into(), text: text.to_owned(), ..Self::default() };
        let mut events = Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter();
        while let Some((event, span)) = events.next() {
            let Event::Start(tag) = event else { continue };
            match tag {
                Tag::Heading { .. } => page.add_heading(plain_text(&text[span])),
                Tag::Link { dest_url, id, .. } | Tag::Image { dest_url, id, .. } => {
                    let definition = events.reference_definitions().get(&id);
                    let span = definition.map_or(span, |definition| definition.span.clone());
                    page.links.push(PageLink { address: dest_url.to_string(), span });
                }
                Tag::CodeBlock(CodeBlockKind::Fenced(language)) => {
                    let before = text[..span.start].trim_end().lines().next_back().unwrap_or_default();
                    let directive =
                        before.strip_prefix("<!-- test: ").and_then(|rest| rest.strip_suffix(" -->"));
                    page.blocks.push(CodeBlock {
                        language: language.to_string(),
                        directive: directive.unwrap_or_default().to_owned(),
                        offset: span.start,
                        code: plain_text(&text[span]),
                    });
                }
                _ => {}
            }
        }
        page.links.sort_by_key(|link| link.span.start);
        page.links.dedup_by_key(|link| link.span.start);
        page
    }

    /// Returns the position of a byte as `FILE:LINE`.
    pub(crate) fn position(&self, offset: usize) -> String {
        format!("{}:{}", self.path.display(), self.text[..offset].matches('\n').count() + 1)
    }

    pub(crate) fn has_anchor(&self, anchor: &str) -> bool {
        self.headings.iter().any(|heading| heading.anchor == anchor)
    }

    fn add_heading(&mut self, title: String) {
        let first = anchor(&title);
        let mut anchor = first.clone();
        let mut repeats = 0;
        while self.has_anchor(&anchor) {
            repeats += 1;
            anchor = format!("{first}-{repeats}");
        }
        self.headings.push(PageHeading { title, anchor });
    }
}

/// Returns the anchor that mdBook and GitHub give to a heading.
pub(crate) fn anchor(title: &str) -> String {
    let mut anchor = title.to_lowercase().replace(' ', "-");
    anchor.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
    anchor
}

fn plain_text(markdown: &str) -> String {
    let mut plain = String::new();
    for event in Parser::new(markdown) {
        if let Event::Text(text) | Event::Code(text) = event {
            plain += &text;
        }
    }
    plain
}
