//! The full-screen view of `meseta tui`. It shows the lists of the other commands, and runs these commands for its actions.

mod pane;
mod screen;
mod source;

use std::io;
use std::process::{Command, Stdio};

use protocol::output::Stream;
use termion::event::Key;
use termion::style;

use self::pane::Pane;
pub use self::screen::{Poller, Screen};
use self::source::{MAX_ROWS, PaneContent, TaskScope, Topic};
use crate::commands::CommandError;
use crate::master_client::MasterClient;
use crate::output::units::cell;
use crate::output::{single_line, terminal_size};
use crate::tasks::TaskEntry;

const ALL_TASKS: TaskScope = TaskScope { name: None, agent: None, framework: None, only_active: false };
const TABS: &[(&str, Topic)] = &[
    ("Tasks", Topic::Tasks(ALL_TASKS)),
    ("Agents", Topic::Agents),
    ("Jobs", Topic::Jobs),
    ("Frameworks", Topic::Frameworks),
    ("Roles", Topic::Roles),
];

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
Agents:  d drains, r reactivates";

/// Lines of the screen that are no part of the content: tabs, title, heading and status.
const FRAME_LINES: usize = 4;

/// Meaning of the next key.
enum KeyMode {
    Browse,
    Filter,
    /// The answer to a question, after which a command with these arguments runs.
    Confirm(String, Vec<String>),
}

struct Browser {
    client: MasterClient,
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

/// Shows the cluster until the user quits.
pub fn run(client: MasterClient, cluster: String, cluster_flags: Vec<String>) -> Result<(), CommandError> {
    let pane = tab_pane(0);
    let (updates, screen) = (pane.topic.clone().watch(client.clone())?, Screen::open()?);
    let mut browser = Browser {
        client,
        cluster,
        cluster_flags,
        screen,
        tab: 0,
        pane,
        parents: Vec::new(),
        updates,
        action: None,
        mode: KeyMode::Browse,
        message: None,
        problem: None,
    };
    loop {
        browser.receive();
        browser.draw()?;
        for key in browser.screen.keys()? {
            let is_at_top = matches!(browser.mode, KeyMode::Browse) && browser.parents.is_empty();
            if key == Key::Ctrl('c') || (key == Key::Char('q') && is_at_top) {
                return Ok(());
            }
            browser.press(key)?;
        }
    }
}

fn tab_pane(tab: usize) -> Pane {
    Pane::new(TABS[tab].1.clone(), TABS[tab].0.to_owned())
}

fn content_height() -> usize {
    terminal_size().1.saturating_sub(FRAME_LINES).max(1)
}

impl Browser {
    fn receive(&mut self) {
        if let Some(update) = self.updates.take() {
            self.problem = update.as_ref().err().cloned();
            if let Ok(Some(content)) = update {
                self.pane.content = Some(content);
                self.pane.arrange();
            }
        }
        if let Some(Ok(text) | Err(text)) = self.action.as_ref().and_then(Poller::take) {
            self.message = Some(text);
        }
    }

    fn draw(&mut self) -> io::Result<()> {
        let tab = |(index, (name, _)): (usize, &(&str, Topic))| match index == self.tab {
            true => format!("{} {} {name} {}", style::Invert, index + 1, style::Reset),
            false => format!(" {} {name} ", index + 1),
        };
        let tabs = format!("{}  {}", TABS.iter().enumerate().map(tab).collect::<String>(), self.cluster);
        let hints = match self.pane.topic {
            Topic::Tasks(_) => {
                "Enter log  i details  s shell  x kill  a active/all  / filter  ? help  q quit"
            }
            Topic::Agents => "Enter tasks  i details  d drain  r reactivate  / filter  ? help  q quit",
            Topic::Jobs => "Enter tasks  i details  r restart  x stop  / filter  ? help  q quit",
            Topic::Frameworks => "Enter tasks  i details  / filter  ? help  q quit",
            Topic::Roles => "i details  / filter  ? help  q quit",
            Topic::Log(..) => "e stdout/stderr  / filter  End follow  Esc back",
            Topic::Text(_) => "Esc back",
        };
        let status = match &self.mode {
            KeyMode::Filter => format!("Filter: {}_", self.pane.filter),
            KeyMode::Confirm(question, _) => format!("{question} (y/n)"),
            KeyMode::Browse => {
                self.message.as_deref().or(self.problem.as_deref()).unwrap_or(hints).to_owned()
            }
        };
        let lines = [vec![tabs, single_line(&self.title())], self.pane.visible(content_height())].concat();
        self.screen.draw(lines, &status)
    }

    fn title(&self) -> String {
        let Pane { title, topic, content, filter, lines, .. } = &self.pane;
        let count = lines.len();
        let mut title = match (topic, content) {
            (_, None) => format!("{title}: loading"),
            (Topic::Text(_), _) => title.clone(),
            (Topic::Log(_, stream), _) => format!("{title}: {}, {count} lines", stream.name()),
            (Topic::Tasks(_), Some(PaneContent::Table(all))) if all.rows.len() == MAX_ROWS => {
                format!("{title}: {count} of the newest {MAX_ROWS}")
            }
            (Topic::Tasks(scope), _) if scope.only_active => format!("{title}: {count} active"),
            _ => format!("{title}: {count}"),
        };
        title.extend((!filter.is_empty()).then(|| format!(", matching '{filter}'")));
        title.extend(self.pane.sort_column().map(|column| format!(", sorted by {column}")));
        title
    }

    fn press(&mut self, key: Key) -> Result<(), CommandError> {
        self.message = None;
        match (std::mem::replace(&mut self.mode, KeyMode::Browse), key) {
            (KeyMode::Confirm(_, arguments), Key::Char('y')) => self.start(&arguments)?,
            (KeyMode::Confirm(..), _) | (KeyMode::Filter, Key::Char('\n')) => {}
            (mode, Key::Esc) if matches!(mode, KeyMode::Filter) || !self.pane.filter.is_empty() => {
                self.pane.filter.clear();
                self.pane.arrange();
            }
            (KeyMode::Filter, key) => {
                match key {
                    Key::Char(letter) if !letter.is_control() => self.pane.filter.push(letter),
                    Key::Backspace => drop(self.pane.filter.pop()),
                    key => self.pane.navigate(key, content_height()),
                }
                self.pane.arrange();
                self.mode = KeyMode::Filter;
            }
            (KeyMode::Browse, key) => self.browse(key)?,
        }
        Ok(())
    }

    fn browse(&mut self, key: Key) -> Result<(), CommandError> {
        match (key, &mut self.pane.topic) {
            (Key::Char('/'), _) => self.mode = KeyMode::Filter,
            (Key::Char('?'), topic) if !matches!(topic, Topic::Text(_)) => {
                self.open(Topic::Text(HELP.lines().map(Into::into).collect()), "Keys".to_owned())?
            }
            (Key::Char('\t'), _) => self.switch_to((self.tab + 1) % TABS.len())?,
            (Key::Char(digit @ '1'..='9'), _) => {
                self.switch_to((digit as usize - '1' as usize).min(TABS.len() - 1))?
            }
            (Key::Esc | Key::Char('q'), _) => {
                if let Some(parent) = self.parents.pop() {
                    self.pane = parent;
                    self.reload()?;
                }
            }
            (Key::Char('a'), Topic::Tasks(scope)) => {
                scope.only_active = !scope.only_active;
                self.reload()?;
            }
            (Key::Char('e'), Topic::Log(_, stream)) => {
                *stream = if *stream == Stream::Stdout { Stream::Stderr } else { Stream::Stdout };
                self.pane = Pane::new(self.pane.topic.clone(), self.pane.title.clone());
                self.reload()?;
            }
            (Key::Char(letter @ ('\n' | 'i' | 'l' | 's' | 'x' | 'd' | 'r')), _) => self.act(letter)?,
            (key, _) => self.pane.navigate(key, content_height()),
        }
        Ok(())
    }

    /// Handles a key that refers to the selected row.
    fn act(&mut self, letter: char) -> Result<(), CommandError> {
        let (Some(row), Some(table)) = (self.pane.selected().cloned(), &self.pane.table) else {
            return Ok(());
        };
        let (id, name) = (cell(row.json.get("id").unwrap_or(&row.json["name"])), &row.cells[1]);
        let framework = format!("--framework={}", cell(&row.json["framework_id"]));
        let confirm = |question, words: &[&str]| {
            KeyMode::Confirm(question, words.iter().map(ToString::to_string).collect())
        };
        match (letter, &self.pane.topic) {
            ('\n' | 'l', Topic::Tasks(_)) => {
                let task: TaskEntry = serde_json::from_value(row.json)?;
                self.open(Topic::Log(task.sandbox(), Stream::Stdout), task.id)?;
            }
            ('x', Topic::Tasks(_)) => {
                self.mode = confirm(format!("Kill task {id}?"), &["kill", &framework, "--", &id])
            }
            ('s', Topic::Tasks(_)) => {
                let mut shell = self.command(&["exec", "-it", &framework, "--", &id, "sh"].map(Into::into));
                let output =
                    self.screen.suspend(|| shell.stderr(Stdio::piped()).spawn()?.wait_with_output())?;
                self.message = last_line(&output.stderr);
            }
            ('\n', Topic::Agents) => self
                .open(Topic::Tasks(TaskScope { agent: Some(id), ..ALL_TASKS }), format!("Tasks on {name}"))?,
            ('d', Topic::Agents) => {
                self.mode = confirm(format!("Drain {name} and kill its tasks?"), &["drain", &id])
            }
            ('r', Topic::Agents) => {
                self.mode = confirm(format!("Reactivate {name}?"), &["agents", "reactivate", &id])
            }
            ('\n', Topic::Jobs) => self.open(
                Topic::Tasks(TaskScope { name: Some(id.clone()), ..ALL_TASKS }),
                format!("Tasks of {id}"),
            )?,
            ('x', Topic::Jobs) => self.mode = confirm(format!("Stop job {id}?"), &["stop", "--", &id]),
            ('r', Topic::Jobs) => self.mode = confirm(format!("Restart job {id}?"), &["restart", "--", &id]),
            ('\n', Topic::Frameworks) => self.open(
                Topic::Tasks(TaskScope { framework: Some(id), ..ALL_TASKS }),
                format!("Tasks of {name}"),
            )?,
            ('\n' | 'i', _) => {
                let lines =
                    table.columns.iter().zip(&row.cells).map(|(column, cell)| format!("{column:13}{cell}"));
                self.open(Topic::Text(lines.collect()), row.cells[0].clone())?;
            }
            _ => {}
        }
        Ok(())
    }

    fn command(&self, arguments: &[String]) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.args(&self.cluster_flags).args(arguments);
        command
    }

    /// Runs a command in the background. Its last line becomes the message.
    fn start(&mut self, arguments: &[String]) -> io::Result<()> {
        let mut command = self.command(arguments);
        self.message = Some("waiting for the cluster".to_owned());
        self.action = Some(Poller::once(move || {
            let output = command.output()?;
            Ok(last_line(&[output.stdout, output.stderr].concat()).unwrap_or_default())
        })?);
        Ok(())
    }

    fn switch_to(&mut self, tab: usize) -> io::Result<()> {
        (self.tab, self.pane, self.parents) = (tab, tab_pane(tab), Vec::new());
        self.reload()
    }

    fn open(&mut self, topic: Topic, title: String) -> io::Result<()> {
        self.parents.push(std::mem::replace(&mut self.pane, Pane::new(topic, title)));
        self.reload()
    }

    fn reload(&mut self) -> io::Result<()> {
        (self.updates, self.problem) = (self.pane.topic.clone().watch(self.client.clone())?, None);
        Ok(())
    }
}

fn last_line(output: &[u8]) -> Option<String> {
    String::from_utf8_lossy(output).lines().last().map(Into::into)
}
