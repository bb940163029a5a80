//! Widgets that all full-screen views use.

use std::ops::Range;

use ratatui::Frame;
use ratatui::layout::{Constraint, Flex, Layout, Rect};
use ratatui::style::{Color, Stylize as _};
use ratatui::text::Span;
use ratatui::widgets::{Cell, Paragraph, Row, Table};

use crate::output::{Listing, Tone, has_colors, single_line};

/// Number of spaces between two columns.
const COLUMN_GAP: u16 = 2;

/// Returns a table with some rows of a list, for an area of this width. The columns are as wide as all rows need,
/// so that they do not move during scrolling.
pub fn table(listing: &Listing, rows: Range<usize>, is_wide: bool, width: u16) -> Table<'_> {
    let columns = listing.shown_columns(is_wide);
    // ratatui would narrow all columns to make them fit. The first ones matter most, so the last ones are cut.
    let mut room = width;
    let mut widths = Vec::new();
    for (index, name) in columns.iter().enumerate() {
        if room == 0 {
            break;
        }
        let cells = listing.rows.iter().map(|row| Span::raw(&row.cells[index]).width());
        let needed = u16::try_from(cells.fold(name.len(), usize::max)).unwrap_or(u16::MAX);
        widths.push(Constraint::Length(needed.min(room)));
        room = room.saturating_sub(needed.saturating_add(COLUMN_GAP));
    }
    let has_colors = has_colors();
    let rows = listing.rows[rows].iter().map(|row| {
        Row::new(columns.iter().zip(&row.cells).map(|(column, text)| {
            let tone = Tone::of_cell(column, text).filter(|_| has_colors);
            Cell::new(text.as_str()).fg(tone.map_or(Color::Reset, color))
        }))
    });
    let header = Row::new(columns.iter().copied()).bold();
    Table::new(rows, widths).header(header).column_spacing(COLUMN_GAP).flex(Flex::Start)
}

fn color(tone: Tone) -> Color {
    match tone {
        Tone::Healthy => Color::Green,
        Tone::Changing => Color::Yellow,
        Tone::Failed => Color::Red,
    }
}

/// Draws a text in the last line of the screen. Returns the area above it.
pub fn render_status(frame: &mut Frame<'_>, status: &str) -> Rect {
    let [content, line] = Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(frame.area());
    frame.render_widget(Paragraph::new(single_line(status)).reversed(), line);
    content
}
