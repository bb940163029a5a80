//! A table or a text with its filter, order and position.

use termion::event::Key;

use super::screen::highlight;
use super::source::{PaneContent, Topic};
use crate::output::{ListedObject, Listing, has_colors};

/// Number of columns by which a text moves sideways.
const SHIFT_COLUMNS: usize = 20;

pub(super) struct Pane {
    pub(super) topic: Topic,
    pub(super) title: String,
    pub(super) filter: String,
    /// Index of the column that the table is sorted by.
    sort: Option<usize>,
    pub(super) content: Option<PaneContent>,
    /// The table after filtering and sorting.
    pub(super) table: Option<Listing>,
    heading: String,
    pub(super) lines: Vec<String>,
    /// Selected row of a table.
    cursor: usize,
    /// First visible line. `None`: the end of the text stays visible.
    top: Option<usize>,
    /// First visible column of a text.
    left: usize,
}

impl Pane {
    pub(super) fn new(topic: Topic, title: String) -> Self {
        let top = (!matches!(topic, Topic::Log(..))).then_some(0);
        Self {
            topic,
            title,
            filter: String::new(),
            sort: None,
            content: None,
            table: None,
            heading: String::new(),
            lines: Vec::new(),
            cursor: 0,
            top,
            left: 0,
        }
    }

    pub(super) fn selected(&self) -> Option<&ListedObject> {
        self.table.as_ref()?.rows.get(self.cursor)
    }

    /// Applies filter and order to the content. The cursor stays on its object.
    pub(super) fn arrange(&mut self) {
        match self.content.clone() {
            None => {}
            Some(PaneContent::Lines(mut lines)) => {
                let wanted = self.filter.to_lowercase();
                lines.retain(|line| line.to_lowercase().contains(&wanted));
                self.lines = lines;
            }
            Some(PaneContent::Table(mut table)) => {
                let filtered =
                    self.filter.split_whitespace().try_for_each(|condition| table.filter(condition));
                let arranged = filtered.and(self.sort_column().map_or(Ok(()), |name| table.sort_by(name)));
                let identity = |row: &ListedObject| (row.cells[0].clone(), row.json["framework_id"].clone());
                let selected = self.selected().map(identity);
                let position = table.rows.iter().position(|row| Some(identity(row)) == selected);
                self.cursor = position.unwrap_or(self.cursor).min(table.rows.len().saturating_sub(1));
                self.lines = table.lines(false, has_colors());
                let heading = self.lines.remove(0);
                (self.heading, self.table) = (arranged.err().unwrap_or(heading), Some(table));
            }
        }
    }

    pub(super) fn sort_column(&self) -> Option<&'static str> {
        self.table.as_ref()?.columns.get(self.sort?).copied()
    }

    /// Handles the keys that move and sort. `height` is the number of visible lines.
    pub(super) fn navigate(&mut self, key: Key, height: usize) {
        let last_top = self.lines.len().saturating_sub(height);
        let position =
            if self.table.is_some() { self.cursor } else { self.top.unwrap_or(last_top).min(last_top) };
        let position = match key {
            Key::Up | Key::Char('k') => position.saturating_sub(1),
            Key::Down | Key::Char('j') => position + 1,
            Key::PageUp => position.saturating_sub(height),
            Key::PageDown | Key::Char(' ') => position + height,
            Key::Home | Key::Char('g') => 0,
            Key::End | Key::Char('G') => usize::MAX,
            Key::Left => return self.left = self.left.saturating_sub(SHIFT_COLUMNS),
            Key::Right => return self.left += SHIFT_COLUMNS,
            Key::Char('o') => {
                self.sort = Some(self.sort_column().and(self.sort).map_or(0, |column| column + 1));
                return self.arrange();
            }
            _ => return,
        };
        match self.table {
            Some(_) => self.cursor = position.min(self.lines.len().saturating_sub(1)),
            None => self.top = Some(position).filter(|top| *top < last_top),
        }
    }

    /// Returns the heading, and up to `height` lines.
    pub(super) fn visible(&mut self, height: usize) -> Vec<String> {
        let last_top = self.lines.len().saturating_sub(height);
        let mut top = self.top.unwrap_or(last_top).min(last_top);
        if self.table.is_some() {
            top = top.min(self.cursor).max((self.cursor + 1).saturating_sub(height));
            self.top = Some(top);
        }
        let lines =
            self.lines.iter().enumerate().skip(top).take(height).map(|(index, line)| match self.table {
                Some(_) if index == self.cursor => highlight(line),
                Some(_) => line.clone(),
                None => line.chars().skip(self.left).collect(),
            });
        std::iter::once(self.heading.clone()).chain(lines).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_stays_on_its_object_when_the_list_changes() {
        let mut pane = Pane::new(Topic::Agents, String::new());
        for (ids, key, expected) in [
            ("ab", Key::Down, Some("b")),
            ("xyab", Key::Null, Some("b")),
            ("x", Key::End, Some("x")),
            ("", Key::Down, None),
        ] {
            let mut table = Listing::new(&["ID"], &[]);
            ids.chars().for_each(|id| table.push([id.to_string()], serde_json::Value::Null));
            pane.content = Some(PaneContent::Table(table));
            pane.arrange();
            pane.navigate(key, 2);
            assert_eq!(pane.selected().map(|row| row.cells[0].as_str()), expected);
            assert!(pane.visible(2).concat().contains(expected.unwrap_or_default()));
        }
    }
}
