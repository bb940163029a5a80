//! Builds values from the events of the YAML parser, and resolves aliases and `<<`.

use std::collections::BTreeMap;
use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, StrInput};

use super::{ComposeFile, MergeTag, YamlNode, YamlValue};
use crate::limits::MAX_DEPTH;
use crate::remarks::RemarkLog;

/// Returns the documents of a file, or `None` after a problem.
pub(super) fn parse(text: &str, file: &Rc<ComposeFile>, log: &RemarkLog) -> Option<Vec<YamlNode>> {
    let mut reader =
        YamlReader { parser: Parser::new_from_str(text), file, log, line: 0, anchors: BTreeMap::new() };
    let mut documents = Vec::new();
    loop {
        match reader.next_event()? {
            Event::StreamEnd { .. } => return Some(documents),
            Event::StreamStart { .. } | Event::DocumentStart { .. } | Event::DocumentEnd { .. } => {}
            event => documents.push(reader.node(event, 0)?),
        }
    }
}

struct YamlReader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    file: &'a Rc<ComposeFile>,
    log: &'a RemarkLog,
    /// The line of the last event.
    line: usize,
    anchors: BTreeMap<usize, YamlNode>,
}

fn scalar(text: &str, is_quoted: bool) -> YamlValue {
    match text {
        "" | "~" | "null" | "Null" | "NULL" if !is_quoted => YamlValue::Null,
        "True" | "TRUE" | "False" | "FALSE" if !is_quoted => {
            YamlValue::Text { text: text.to_lowercase(), is_quoted }
        }
        _ => YamlValue::Text { text: text.to_owned(), is_quoted },
    }
}

impl<'a> YamlReader<'a> {
    fn fail<T>(&self, message: &str) -> Option<T> {
        self.log.refuse(self.file.remark(self.line, format!("invalid YAML: {message}")));
        None
    }

    fn next_event(&mut self) -> Option<Event<'a>> {
        match self.parser.next() {
            Some(Ok((event, span))) => {
                self.line = span.start.line();
                Some(event)
            }
            Some(Err(error)) => {
                self.line = error.marker().line();
                self.fail(&error.info())
            }
            None => self.fail("the file ends unexpectedly"),
        }
    }

    fn check_depth(&self, depth: usize) -> Option<()> {
        if depth > MAX_DEPTH { self.fail("the values are nested too deeply") } else { Some(()) }
    }

    fn node(&mut self, event: Event<'a>, depth: usize) -> Option<YamlNode> {
        self.check_depth(depth)?;
        self.log.charge(&self.file.path, size_of::<YamlNode>())?;
        let line = self.line;
        let (value, anchor, tag) = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, depth),
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                (scalar(&value, !matches!(style, ScalarStyle::Plain { .. })), anchor_id, tag)
            }
            Event::SequenceStart { anchor_id, tag, .. } => (self.list(depth + 1)?, anchor_id, tag),
            Event::MappingStart { anchor_id, tag, .. } => (self.map(depth + 1)?, anchor_id, tag),
            _ => return self.fail("expected a value"),
        };
        let mut node = YamlNode::new(self.file, line, value);
        node.tag = match tag.as_deref().filter(|tag| !tag.is_yaml_core_schema()).map(|tag| tag.suffix()) {
            None | Some("merge") => MergeTag::Merge,
            Some("override") => MergeTag::Override,
            Some("reset") => MergeTag::Reset,
            Some(other) => {
                return self.fail(&format!("'!{other}' is an unknown tag: put the value in quotes"));
            }
        };
        if anchor != 0 {
            self.log.charge(&self.file.path, node.bytes())?;
            self.anchors.insert(anchor, node.clone());
        }
        Some(node)
    }

    fn alias(&self, anchor: usize, depth: usize) -> Option<YamlNode> {
        let Some(node) = self.anchors.get(&anchor) else { return self.fail("the anchor contains itself") };
        self.check_depth(depth + node.depth())?;
        self.log.charge(&self.file.path, node.bytes())?;
        Some(node.clone())
    }

    fn list(&mut self, depth: usize) -> Option<YamlValue> {
        let mut items = Vec::new();
        loop {
            match self.next_event()? {
                Event::SequenceEnd { .. } => return Some(YamlValue::List(items)),
                event => items.push(self.node(event, depth)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Option<YamlValue> {
        let mut map = BTreeMap::new();
        let mut merged = Vec::new();
        loop {
            let key = match self.next_event()? {
                Event::MappingEnd { .. } => break,
                event => self.node(event, depth)?,
            };
            let Some(name) = key.text() else { return self.fail("a key is not a string: put it in quotes") };
            if map.contains_key(name) {
                return self.fail(&format!("the key '{name}' appears twice: remove one of them"));
            }
            let event = self.next_event()?;
            let node = self.node(event, depth)?;
            if name != "<<" {
                map.insert(name.to_owned(), YamlNode { line: key.line, ..node });
            } else if let YamlValue::List(items) = node.value {
                merged.extend(items);
            } else {
                merged.push(node);
            }
        }
        for node in merged {
            let YamlValue::Map(mut defaults) = node.value else { return self.fail("'<<' needs a mapping") };
            defaults.retain(|name, _| !map.contains_key(name));
            map.extend(defaults);
        }
        Some(YamlValue::Map(map))
    }
}
