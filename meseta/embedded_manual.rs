//! The part of the build script that converts the manual, so that the program needs no parser of Markdown.
//!
//! `meseta help` gets each page as text, with commands in place of links. The web interface may not turn texts into markup, so
//! it gets each page as a module of JavaScript with a tree of `[TAG, ATTRIBUTES, ...CHILDREN]`.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// The table of contents, which selects the pages.
const CONTENTS: &str = "SUMMARY.md";
/// The heading in that table after which the pages are of no use without the sources.
const END_OF_CONTENTS: &str = "# For contributors";
/// The files to which pages link, and which operators copy.
const ATTACHMENTS: [&str; 3] = [
    "operations/monitoring/alerts.yml",
    "operations/monitoring/dashboard.json",
    "operations/monitoring/prometheus.yml",
];

/// Reads a file of the manual. Only an edit of such a file rebuilds the program.
fn read(path: &str) -> io::Result<String> {
    println!("cargo::rerun-if-changed=../docs/{path}");
    fs::read_to_string(Path::new("../docs").join(path))
}

fn topic_of(path: &str) -> &str {
    if path == CONTENTS { "manual" } else { path.trim_end_matches(".md").trim_end_matches("/README") }
}

fn parse(markdown: &str) -> Parser<'_> {
    Parser::new_ext(markdown, Options::ENABLE_TABLES)
}

/// A page that becomes a part of the program.
struct EmbeddedPage<'a> {
    path: &'a str,
    markdown: &'a str,
    /// The paths of all such pages.
    all: &'a BTreeSet<String>,
}

impl EmbeddedPage<'_> {
    /// Returns the path in the manual that a relative address leads to.
    fn resolve(&self, address: &str) -> String {
        let file = address.split('#').next().unwrap_or_default();
        if file.is_empty() {
            return self.path.to_owned();
        }
        let mut names = Vec::from_iter(self.path.split('/'));
        names.pop();
        for name in file.split('/') {
            if name != ".." || names.pop().is_none() {
                names.push(name);
            }
        }
        names.join("/")
    }

    fn linked_topic(&self, address: &str) -> Option<&str> {
        self.all.get(&self.resolve(address)).map(|path| topic_of(path))
    }

    fn link_as_text(&self, source: &str, address: &str) -> String {
        let Some((label, _)) = source.strip_prefix('[').and_then(|rest| rest.rsplit_once("](")) else {
            return source.to_owned();
        };
        match self.linked_topic(address) {
            Some(topic) if topic == topic_of(self.path) => label.to_owned(),
            Some(topic) => format!("{label} (meseta help {topic})"),
            None if address.contains("://") => format!("{label} ({address})"),
            None => format!("{label} (in Meseta's sources)"),
        }
    }

    fn to_text(&self) -> String {
        let mut text = String::new();
        let mut copied = 0;
        for (event, span) in parse(self.markdown).into_offset_iter() {
            let replacement = match event {
                _ if span.start < copied => continue,
                Event::Start(Tag::Link { dest_url, .. }) => {
                    self.link_as_text(&self.markdown[span.clone()], &dest_url)
                }
                Event::Start(Tag::Image { .. } | Tag::HtmlBlock) => String::new(),
                _ => continue,
            };
            text += &self.markdown[copied..span.start];
            text += &replacement;
            copied = span.end;
        }
        text + &self.markdown[copied..]
    }

    /// Returns the tag and the attributes of a link.
    fn link_as_element(&self, address: &str) -> String {
        let section =
            address.split_once('#').map(|(_, anchor)| format!("?section={anchor}")).unwrap_or_default();
        match self.linked_topic(address) {
            Some(topic) => format!("'a',{{href:{:?}}}", format!("#/help/{topic}{section}")),
            None if address.contains("://") => format!("'a',{{href:{address:?}}}"),
            None => "'span',{title:'In the sources of Meseta'}".to_owned(),
        }
    }

    /// Returns the module for browsers, and notes the diagrams in it. Screenshots are left out, because of their size.
    fn to_module(&self, diagrams: &mut BTreeSet<String>) -> String {
        let mut tree = String::new();
        let mut cell = "td";
        for event in parse(self.markdown) {
            // Rust's notation of a string is also valid in JavaScript.
            tree += &match event {
                Event::Start(Tag::Link { dest_url, .. }) => format!("[{},", self.link_as_element(&dest_url)),
                Event::Start(Tag::Image { dest_url, .. }) if dest_url.ends_with(".svg") => {
                    let path = self.resolve(&dest_url);
                    diagrams.insert(path.clone());
                    format!("['img',{{src:'ui/manual/{path}'}},")
                }
                Event::Start(Tag::Image { .. } | Tag::HtmlBlock) => "['span',{hidden:true},".to_owned(),
                Event::Start(Tag::Heading { level, .. }) => format!("['{level}',{{}},"),
                Event::Start(Tag::List(Some(first))) => format!("['ol',{{start:{first}}},"),
                Event::Start(Tag::TableCell) => format!("['{cell}',{{}},"),
                Event::Start(tag) => {
                    if tag == Tag::TableHead {
                        cell = "th";
                    }
                    format!("['{}',{{}},", element_of(&tag))
                }
                Event::End(tag) => {
                    if tag == TagEnd::TableHead {
                        cell = "td";
                    }
                    "],".to_owned()
                }
                Event::Text(text) => format!("{:?},", &*text),
                Event::Code(text) => format!("['code',{{}},{:?}],", &*text),
                Event::SoftBreak | Event::HardBreak | Event::InlineHtml(_) => "' ',".to_owned(),
                _ => continue,
            };
        }
        format!("export default [{tree}];\n")
    }
}

fn element_of(tag: &Tag<'_>) -> &'static str {
    match tag {
        Tag::Paragraph => "p",
        Tag::BlockQuote(_) => "blockquote",
        Tag::CodeBlock(_) => "pre",
        Tag::List(_) => "ul",
        Tag::Item => "li",
        Tag::Table(_) => "table",
        Tag::TableHead | Tag::TableRow => "tr",
        Tag::Emphasis => "em",
        Tag::Strong => "strong",
        _ => "span",
    }
}

/// Writes `manual_topics.rs` into a directory, and returns the expressions for the files of the web interface.
pub(crate) fn convert(output: &Path) -> io::Result<Vec<String>> {
    let summary = read(CONTENTS)?;
    let for_users = summary.split(END_OF_CONTENTS).next().unwrap_or_default();
    let contents = for_users.replace("\n# ", "\n## ").replacen("# Summary", "# Manual", 1);
    let mut all = BTreeSet::from(ATTACHMENTS.map(str::to_owned));
    all.insert(CONTENTS.to_owned());
    for event in parse(&contents) {
        if let Event::Start(Tag::Link { dest_url, .. }) = event {
            all.insert(dest_url.to_string());
        }
    }
    let web_file =
        |path: &str, content: &str| format!("WebFile {{ path: \"manual/{path}\", content: {content:?} }},\n");
    let mut topics = String::new();
    let mut web_files = Vec::new();
    let mut diagrams = BTreeSet::new();
    for path in &all {
        let name = topic_of(path);
        let source = if path == CONTENTS { contents.clone() } else { read(path)? };
        let is_page = path.ends_with(".md");
        let markdown = if is_page { source.clone() } else { format!("# {name}\n```\n{source}\n```") };
        let page = EmbeddedPage { path, markdown: &markdown, all: &all };
        let text = if is_page { page.to_text() } else { source };
        topics += &format!("ManualTopic {{ name: {name:?}, text: {text:?} }},\n");
        web_files.push(web_file(&format!("{name}.js"), &page.to_module(&mut diagrams)));
    }
    for path in &diagrams {
        web_files.push(web_file(path, &read(path)?));
    }
    fs::write(output.join("manual_topics.rs"), format!("&[\n{topics}]"))?;
    Ok(web_files)
}
