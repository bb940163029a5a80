//! A table or a text with its filter, order and position.

use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, TableState};
use serde::Deserialize;

use super::source::{PaneContent, Topic};
use crate::output::{ListedObject, Listing, UnknownColumn};
use crate::tui::table;

/// Number of columns by which a text moves sideways.
const SHIFT_COLUMNS: u16 = 20;

/// The fields that identify a listed object. Jobs and roles have only a name.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct RowIdentity {
    id: Option<String>,
    name: Option<String>,
    /// The framework of a task, within which its ID is unique.
    framework_id: Option<String>,
}

impl RowIdentity {
    pub(super) fn of(row: &ListedObject) -> Self {
        Self::deserialize(&row.json).unwrap_or_default()
    }

    /// Returns the argument by which commands select the object.
    pub(super) fn argument(&self) -> Option<&str> {
        self.id.as_deref().or(self.name.as_deref())
    }
}

/// One view of the browser.
pub(super) struct Pane {
    pub(super) topic: Topic,
    pub(super) title: String,
    pub(super) filter: String,
    /// Index of the column that the table is sorted by.
    sort: Option<usize>,
    /// Absent until the first update.
    pub(super) content: Option<PaneContent>,
    /// The table after filtering and sorting.
    pub(super) table: Option<Listing>,
    /// The text after filtering.
    lines: Vec<String>,
    /// Reason why the filter is not applied.
    pub(super) invalid_filter: Option<UnknownColumn>,
    /// Selected row of a table.
    cursor: usize,
    /// First visible line. `None`: the end of the text stays visible.
    top: Option<usize>,
    /// First visible column of a text.
    left: u16,
    /// Number of lines that the last frame had room for.
    height: usize,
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
            lines: Vec::new(),
            invalid_filter: None,
            cursor: 0,
            top,
            left: 0,
            height: 1,
        }
    }

    /// Returns the number of rows or lines that pass the filter.
    pub(super) fn count(&self) -> usize {
        self.table.as_ref().map_or(self.lines.len(), |table| table.rows.len())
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
                let sorted = self.sort_column().map_or(Ok(()), |name| table.sort_by(name));
                self.invalid_filter = filtered.and(sorted).err();
                let selected = self.selected().map(RowIdentity::of);
                let position = table.rows.iter().position(|row| Some(RowIdentity::of(row)) == selected);
                self.cursor = position.unwrap_or(self.cursor).min(table.rows.len().saturating_sub(1));
                self.table = Some(table);
            }
        }
    }

    pub(super) fn sort_column(&self) -> Option<&'static str> {
        self.table.as_ref()?.columns.get(self.sort?).copied()
    }

    /// Handles the keys that move and sort.
    pub(super) fn navigate(&mut self, key: KeyCode) {
        let position = if self.table.is_some() { self.cursor } else { self.first_visible() };
        match key {
            KeyCode::Up | KeyCode::Char('k') => self.move_to(position.saturating_sub(1)),
            KeyCode::Down | KeyCode::Char('j') => self.move_to(position + 1),
            KeyCode::PageUp => self.move_to(position.saturating_sub(self.height)),
            KeyCode::PageDown | KeyCode::Char(' ') => self.move_to(position + self.height),
            KeyCode::Home | KeyCode::Char('g') => self.move_to(0),
            KeyCode::End | KeyCode::Char('G') => self.move_to(usize::MAX),
            KeyCode::Left => self.left = self.left.saturating_sub(SHIFT_COLUMNS),
            KeyCode::Right => self.left = self.left.saturating_add(SHIFT_COLUMNS),
            KeyCode::Char('o') => {
                // After the last column comes the original order, and then the first column again.
                self.sort = Some(self.sort_column().and(self.sort).map_or(0, |column| column + 1));
                self.arrange();
            }
            _ => {}
        }
    }

    fn move_to(&mut self, position: usize) {
        if self.table.is_some() {
            self.cursor = position.min(self.count().saturating_sub(1));
        } else {
            self.top = Some(position).filter(|top| *top < self.last_top());
        }
    }

    /// Returns the first visible line when the end is visible.
    fn last_top(&self) -> usize {
        self.count().saturating_sub(self.height)
    }

    fn first_visible(&self) -> usize {
        self.top.unwrap_or(usize::MAX).min(self.last_top())
    }

    /// Draws the visible part, and scrolls to the cursor for that.
    pub(super) fn render(&mut self, frame: &mut Frame<'_>, area: Rect) {
        let [_heading, body] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(area);
        self.height = usize::from(body.height).max(1);
        let top = self.first_visible();
        let Some(listing) = &self.table else {
            let lines: Vec<Line<'_>> = self.lines.iter().skip(top).take(self.height).map(Line::raw).collect();
            frame.render_widget(Paragraph::new(lines).scroll((0, self.left)), body);
            return;
        };
        let top = top.min(self.cursor).max((self.cursor + 1).saturating_sub(self.height));
        self.top = Some(top);
        let rows = top..listing.rows.len().min(top + self.height);
        let widget = table(listing, rows, false, area.width).row_highlight_style(Style::new().reversed());
        frame.render_stateful_widget(widget, area, &mut TableState::new().with_selected(self.cursor - top));
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;

    #[test]
    fn cursor_stays_on_its_object_when_the_list_changes() {
        let mut pane = Pane::new(Topic::Agents, String::new());
        let mut terminal = Terminal::new(TestBackend::new(10, 3)).unwrap();
        for (ids, key, expected) in [
            ("ab", KeyCode::Down, Some("b")),
            ("xyab", KeyCode::Null, Some("b")),
            ("x", KeyCode::End, Some("x")),
            ("", KeyCode::Down, None),
        ] {
            let mut table = Listing::new(&["ID"], &[]);
            for id in ids.chars() {
                table.push([id.to_string()], &serde_json::json!({ "id": id }));
            }
            pane.content = Some(PaneContent::Table(table));
            pane.arrange();
            pane.navigate(key);
            assert_eq!(pane.selected().map(|row| row.cells[0].as_str()), expected);
            terminal.draw(|frame| pane.render(frame, frame.area())).unwrap();
            assert!(terminal.backend().to_string().contains(expected.unwrap_or_default()));
        }
    }
}
