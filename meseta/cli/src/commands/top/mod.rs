//! `meseta cluster top`: shows what agents and tasks use at the moment.

mod meter;

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::{Constraint, Layout};

use self::meter::{UsageLists, UsageMeter};
use super::common::ViewArgs;
use crate::output::{self, Format, Listing, REFRESH_INTERVAL, pause};
use crate::tui::{Key, Poller, Screen, render_status, table};

/// Arguments of `meseta cluster top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Show only one list [default: both in table output, and only tasks in other formats]
    #[arg(value_name = "LIST")]
    only: Option<UsageList>,
    /// Show only the host with this name or ID [default: the 32 hosts with the most tasks]
    #[arg(long)]
    host: Option<String>,
    #[command(flatten)]
    view: ViewArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum UsageList {
    Hosts,
    Tasks,
}

impl TopArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mut meter = UsageMeter::new(self.view.connection.connect()?, self.host.clone());
        // The use of CPUs is the difference of two measurements, so scripts do not get the first one.
        let first = meter.measure()?;
        if output::is_terminal() && self.view.list.format().is_table() {
            return self.live(meter.without_retries(), first);
        }
        loop {
            pause(REFRESH_INTERVAL);
            let lists = self.select(meter.measure()?)?;
            let texts: Vec<String> = lists.iter().map(|list| self.view.list.render(list)).collect();
            if !output::write(&texts.join("\n"))? || !self.view.list.watch {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }

    /// Returns the lists to show, filtered and sorted.
    fn select(&self, UsageLists { agents, tasks }: UsageLists) -> anyhow::Result<Vec<Listing>> {
        let mut lists = match self.only {
            None if self.view.list.format().is_table() => vec![agents, tasks],
            Some(UsageList::Hosts) => vec![agents],
            None | Some(UsageList::Tasks) => vec![tasks],
        };
        for list in &mut lists {
            self.view.list.arrange(list)?;
        }
        Ok(lists)
    }

    fn live(&self, mut meter: UsageMeter, first: UsageLists) -> anyhow::Result<ExitCode> {
        let mut lists = self.select(first)?;
        let mut problem = String::new();
        let updates = Poller::repeat(REFRESH_INTERVAL, move || meter.measure())?;
        let mut screen = Screen::open()?;
        loop {
            match updates.take() {
                Some(Ok(update)) => {
                    lists = self.select(update)?;
                    problem.clear();
                }
                Some(Err(error)) => problem = format!("{error:#}"),
                None => {}
            }
            screen.draw(|frame| self.render(frame, &lists, &problem))?;
            if let Some(Key::Interrupt | Key::Pressed(KeyCode::Char('q') | KeyCode::Esc)) = screen.key()? {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }

    /// Draws the lists below each other. All but the last one get at most a third of the screen.
    fn render(&self, frame: &mut Frame<'_>, lists: &[Listing], problem: &str) {
        let mut rest = render_status(
            frame,
            &format!("q quit   CPU, RSS, GPU, VRAM: in use   CPUS, MEM, GPUS: allocated   {problem}"),
        );
        let is_wide = self.view.list.format() == Format::Wide;
        for (index, list) in lists.iter().enumerate() {
            let room = if index + 1 < lists.len() { rest.height / 3 } else { rest.height };
            let rows = u16::try_from(list.rows.len()).unwrap_or(u16::MAX).min(room);
            let notes = u16::try_from(list.notes.len()).unwrap_or(u16::MAX);
            let parts =
                [Constraint::Max(rows.saturating_add(1)), Constraint::Length(notes), Constraint::Fill(1)];
            let [table_area, notes_area, below] = Layout::vertical(parts).areas(rest);
            let mut widget = table(list, 0..usize::from(rows), is_wide, rest.width);
            if !self.view.list.headers {
                widget = widget.header(ratatui::widgets::Row::default());
            }
            frame.render_widget(widget, table_area);
            frame.render_widget(list.notes.join("\n"), notes_area);
            [_, rest] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(below);
        }
    }
}
