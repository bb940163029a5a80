//! The view of `meseta cluster tui`. It shows the lists of the other commands, and runs these commands for its actions.

use std::io;
use std::process::{Command, Stdio};

use api::tasks::{FoundTask, TaskQuery};
use client::{Client, TaskSandbox};
use protocol::output::Stream;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::{Constraint, Layout};
use ratatui::text::Line;
use ratatui::widgets::Tabs;
use serde::Deserialize as _;

use super::pane::{Pane, RowIdentity};
use super::source::{MAX_ROWS, PaneContent, Topic, all_tasks};
use crate::output::{ListedObject, single_line};
use crate::tui::{Key, Poller, Screen, render_status};

const HELP: &str = "\
Tab, 1-9         switch between the lists
Up, Down, j, k   move; also PgUp, PgDn, Home, End; Left and Right in logs
/                filter by a text, or by COLUMN=VALUE
o                sort by the next column
i                show all details of the selected row
Enter            open the log of a task, or the tasks of another object
Esc              clear the filter, or go back
q                go back, or quit

Tasks:   s opens a shell, x kills, a hides or shows those that have ended
Logs:    e switches between stdout and stderr, End follows new lines
Jobs:    r restarts, x stops
Hosts:   d drains, r reactivates";

/// A list at the top level of the browser.
struct Tab {
    title: &'static str,
    topic: fn() -> Topic,
}

const TABS: &[Tab] = &[
    Tab { title: "Tasks", topic: || Topic::Tasks(all_tasks()) },
    Tab { title: "Hosts", topic: || Topic::Agents },
    Tab { title: "Jobs", topic: || Topic::Jobs },
    Tab { title: "Frameworks", topic: || Topic::Frameworks },
    Tab { title: "Roles", topic: || Topic::Roles },
];

/// Meaning of the next key.
enum KeyMode {
    Browse,
    Filter,
    /// The answer to a question, after which a command runs.
    Confirm {
        question: String,
        arguments: Vec<String>,
    },
}

struct Browser {
    client: Client,
    /// Name of the context, or the addresses of the masters.
    cluster: String,
    /// Flags with which other commands reach the same cluster.
    cluster_flags: Vec<String>,
    screen: Screen,
    tab: usize,
    pane: Pane,
    /// Panes to go back to, the most recent last.
    parents: Vec<Pane>,
    updates: Poller<Option<PaneContent>>,
    action: Option<Poller<String>>,
    mode: KeyMode,
    /// Result of the last action, until the next key.
    message: Option<String>,
    /// Reason why the content is out of date.
    problem: Option<String>,
}

/// Shows a cluster under the name `cluster` until the user quits. Other commands reach it with `cluster_flags`.
///
/// # Errors
/// The terminal fails, or a thread cannot be started.
pub(super) fn browse(client: Client, cluster: String, cluster_flags: Vec<String>) -> anyhow::Result<()> {
    let pane = tab_pane(0);
    let mut browser = Browser {
        updates: pane.topic.clone().watch(client.clone())?,
        screen: Screen::open()?,
        client,
        cluster,
        cluster_flags,
        tab: 0,
        pane,
        parents: Vec::new(),
        action: None,
        mode: KeyMode::Browse,
        message: None,
        problem: None,
    };
    loop {
        browser.receive();
        browser.draw()?;
        let is_at_top = matches!(browser.mode, KeyMode::Browse) && browser.parents.is_empty();
        match browser.screen.key()? {
            None => {}
            Some(Key::Interrupt) => return Ok(()),
            Some(Key::Pressed(KeyCode::Char('q'))) if is_at_top => return Ok(()),
            Some(Key::Pressed(key)) => browser.press(key)?,
        }
    }
}

fn tab_pane(tab: usize) -> Pane {
    Pane::new((TABS[tab].topic)(), TABS[tab].title.to_owned())
}

fn hints(topic: &Topic) -> &'static str {
    match topic {
        Topic::Tasks(_) => "Enter log  i details  s shell  x kill  a active/all  / filter  ? help  q quit",
        Topic::Agents => "Enter tasks  i details  d drain  r reactivate  / filter  ? help  q quit",
        Topic::Jobs => "Enter tasks  i details  r restart  x stop  / filter  ? help  q quit",
        Topic::Frameworks => "Enter tasks  i details  / filter  ? help  q quit",
        Topic::Roles => "i details  / filter  ? help  q quit",
        Topic::Log(..) => "e stdout/stderr  / filter  End follow  Esc back",
        Topic::Text(_) => "Esc back",
    }
}

impl Browser {
    fn receive(&mut self) {
        if let Some(update) = self.updates.take() {
            self.problem = update.as_ref().err().map(|error| format!("{error:#}"));
            if let Ok(Some(content)) = update {
                self.pane.content = Some(content);
                self.pane.arrange();
            }
        }
        if let Some(result) = self.action.as_ref().and_then(Poller::take) {
            self.message = Some(result.unwrap_or_else(|error| format!("{error:#}")));
        }
    }

    fn draw(&mut self) -> io::Result<()> {
        let status = match &self.mode {
            KeyMode::Filter => format!("Filter: {}_", self.pane.filter),
            KeyMode::Confirm { question, .. } => format!("{question} (y/n)"),
            KeyMode::Browse => {
                let news = self.message.as_deref().or(self.problem.as_deref());
                news.unwrap_or(hints(&self.pane.topic)).to_owned()
            }
        };
        let title = single_line(&self.title());
        let numbered = TABS.iter().enumerate().map(|(index, tab)| format!(" {} {} ", index + 1, tab.title));
        let cluster = format!("  {}", single_line(&self.cluster));
        let tabs = Tabs::new(numbered.chain([cluster])).select(self.tab).divider("").padding("", "");
        self.screen.draw(|frame| {
            let rows = [Constraint::Length(1), Constraint::Length(1), Constraint::Fill(1)];
            let [tab_line, title_line, content] = Layout::vertical(rows).areas(render_status(frame, &status));
            frame.render_widget(tabs, tab_line);
            frame.render_widget(Line::raw(title), title_line);
            self.pane.render(frame, content);
        })
    }

    fn title(&self) -> String {
        let Pane { title, topic, content, filter, invalid_filter, .. } = &self.pane;
        let count = self.pane.count();
        let is_cut = matches!(content, Some(PaneContent::Table(all)) if all.rows.len() == MAX_ROWS);
        let mut title = match topic {
            _ if content.is_none() => format!("{title}: loading"),
            Topic::Text(_) => title.clone(),
            Topic::Log(_, stream) => format!("{title}: {}, {count} lines", stream.name()),
            Topic::Tasks(_) if is_cut => format!("{title}: {count} of the newest {MAX_ROWS}"),
            Topic::Tasks(query) if !query.all => format!("{title}: {count} active"),
            _ => format!("{title}: {count}"),
        };
        if let Some(problem) = invalid_filter {
            title.push_str(&format!(", {problem}"));
        } else if !filter.is_empty() {
            title.push_str(&format!(", matching '{filter}'"));
        }
        if let Some(column) = self.pane.sort_column() {
            title.push_str(&format!(", sorted by {column}"));
        }
        title
    }

    fn press(&mut self, key: KeyCode) -> anyhow::Result<()> {
        self.message = None;
        match std::mem::replace(&mut self.mode, KeyMode::Browse) {
            KeyMode::Confirm { arguments, .. } if key == KeyCode::Char('y') => self.start(&arguments)?,
            KeyMode::Confirm { .. } => {}
            KeyMode::Filter => self.edit_filter(key),
            KeyMode::Browse if key == KeyCode::Esc && !self.pane.filter.is_empty() => self.edit_filter(key),
            KeyMode::Browse => self.browse(key)?,
        }
        Ok(())
    }

    fn edit_filter(&mut self, key: KeyCode) {
        match key {
            KeyCode::Esc => self.pane.filter.clear(),
            KeyCode::Backspace => drop(self.pane.filter.pop()),
            KeyCode::Char(letter) => self.pane.filter.push(letter),
            other => self.pane.navigate(other),
        }
        self.pane.arrange();
        if !matches!(key, KeyCode::Esc | KeyCode::Enter) {
            self.mode = KeyMode::Filter;
        }
    }

    fn browse(&mut self, key: KeyCode) -> anyhow::Result<()> {
        match key {
            KeyCode::Char('/') => self.mode = KeyMode::Filter,
            KeyCode::Char('?') if !matches!(self.pane.topic, Topic::Text(_)) => {
                self.open(Topic::Text(HELP.lines().map(Into::into).collect()), "Keys".to_owned())?;
            }
            KeyCode::Tab => self.switch_to((self.tab + 1) % TABS.len())?,
            KeyCode::Char(digit @ '1'..='9') => {
                self.switch_to((digit as usize - '1' as usize).min(TABS.len() - 1))?;
            }
            KeyCode::Esc | KeyCode::Char('q') => {
                if let Some(parent) = self.parents.pop() {
                    self.pane = parent;
                    self.reload()?;
                }
            }
            KeyCode::Char('a') => {
                if let Topic::Tasks(query) = &mut self.pane.topic {
                    query.all = !query.all;
                    self.reload()?;
                }
            }
            KeyCode::Char('e') => {
                if let Topic::Log(_, stream) = &mut self.pane.topic {
                    *stream = if *stream == Stream::Stdout { Stream::Stderr } else { Stream::Stdout };
                    self.pane = Pane::new(self.pane.topic.clone(), self.pane.title.clone());
                    self.reload()?;
                }
            }
            KeyCode::Enter | KeyCode::Char('i' | 'l' | 's' | 'x' | 'd' | 'r') => self.act(key)?,
            other => self.pane.navigate(other),
        }
        Ok(())
    }

    /// Handles a key that refers to the selected row.
    fn act(&mut self, key: KeyCode) -> anyhow::Result<()> {
        let Some(row) = self.pane.selected().cloned() else { return Ok(()) };
        let identity = RowIdentity::of(&row);
        let Some(id) = identity.argument() else { return Ok(()) };
        let name = &row.cells[1];
        let selected = Some(id.to_owned());
        match self.pane.topic {
            _ if key == KeyCode::Char('i') => self.open_details(&row)?,
            Topic::Tasks(_) => self.act_on_task(key, &FoundTask::deserialize(&row.json)?)?,
            Topic::Agents if key == KeyCode::Enter => {
                self.open(
                    Topic::Tasks(TaskQuery { agent: selected, ..all_tasks() }),
                    format!("Tasks on {name}"),
                )?;
            }
            Topic::Agents if key == KeyCode::Char('d') => {
                self.confirm(format!("Drain {name} and kill its tasks?"), &["host", "drain", "--", id]);
            }
            Topic::Agents if key == KeyCode::Char('r') => {
                self.confirm(format!("Reactivate {name}?"), &["host", "reactivate", "--", id]);
            }
            Topic::Jobs if key == KeyCode::Enter => {
                self.open(
                    Topic::Tasks(TaskQuery { name: selected, ..all_tasks() }),
                    format!("Tasks of {id}"),
                )?;
            }
            Topic::Jobs if key == KeyCode::Char('x') => {
                self.confirm(format!("Stop job {id}?"), &["stop", "--", id]);
            }
            Topic::Jobs if key == KeyCode::Char('r') => {
                self.confirm(format!("Restart job {id}?"), &["restart", "--", id]);
            }
            Topic::Frameworks if key == KeyCode::Enter => {
                let query = TaskQuery { framework: selected, ..all_tasks() };
                self.open(Topic::Tasks(query), format!("Tasks of {name}"))?;
            }
            Topic::Roles if key == KeyCode::Enter => self.open_details(&row)?,
            _ => {}
        }
        Ok(())
    }

    fn act_on_task(&mut self, key: KeyCode, task: &FoundTask) -> io::Result<()> {
        let id = task.id.to_string();
        let framework = format!("--framework={}", task.framework_id);
        match key {
            KeyCode::Enter | KeyCode::Char('l') => {
                self.open(Topic::Log(TaskSandbox::of(task), Stream::Stdout), id)?;
            }
            KeyCode::Char('x') => {
                self.confirm(format!("Kill task {id}?"), &["task", "kill", &framework, "--", &id])
            }
            KeyCode::Char('s') => {
                let mut shell =
                    self.command(&["exec", "-it", &framework, "--", &id, "sh"].map(Into::into))?;
                let output =
                    self.screen.suspend(|| shell.stderr(Stdio::piped()).spawn()?.wait_with_output())?;
                self.message = last_line(&output.stderr);
            }
            _ => {}
        }
        Ok(())
    }

    fn open_details(&mut self, row: &ListedObject) -> io::Result<()> {
        let columns = self.pane.table.iter().flat_map(|table| &table.columns);
        let lines = columns.zip(&row.cells).map(|(column, cell)| format!("{column:13}{cell}")).collect();
        self.open(Topic::Text(lines), row.cells[0].clone())
    }

    fn confirm(&mut self, question: String, arguments: &[&str]) {
        let arguments = arguments.iter().map(ToString::to_string).collect();
        self.mode = KeyMode::Confirm { question, arguments };
    }

    fn command(&self, arguments: &[String]) -> io::Result<Command> {
        let mut command = Command::new(crate::own_program()?);
        command.args(&self.cluster_flags).args(arguments);
        Ok(command)
    }

    /// Runs a command in the background. Its last line becomes the message.
    fn start(&mut self, arguments: &[String]) -> io::Result<()> {
        let mut command = self.command(arguments)?;
        self.message = Some("waiting for the cluster".to_owned());
        self.action = Some(Poller::once(move || {
            let output = command.output()?;
            Ok(last_line(&[output.stdout, output.stderr].concat()).unwrap_or_default())
        })?);
        Ok(())
    }

    fn switch_to(&mut self, tab: usize) -> io::Result<()> {
        self.tab = tab;
        self.pane = tab_pane(tab);
        self.parents.clear();
        self.reload()
    }

    fn open(&mut self, topic: Topic, title: String) -> io::Result<()> {
        self.parents.push(std::mem::replace(&mut self.pane, Pane::new(topic, title)));
        self.reload()
    }

    fn reload(&mut self) -> io::Result<()> {
        self.updates = self.pane.topic.clone().watch(self.client.clone())?;
        self.problem = None;
        Ok(())
    }
}

fn last_line(output: &[u8]) -> Option<String> {
    String::from_utf8_lossy(output).lines().last().map(Into::into)
}
