//! `meseta top`: shows what agents and tasks use at the moment.

use std::collections::BTreeMap;
use std::process::ExitCode;

use protocol::AgentId;
use serde_json::{Value, json};
use termion::event::Key;
use tokio::task::JoinSet;

use super::leader::{CLUSTER_FLAGS, client, get, load_flags};
use super::{Command, CommandError, agents};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{MasterClient, query};
use crate::output::units::{cell, items, megabytes, size};
use crate::output::{self, LIST_FLAGS, ListedObject, Listing, REFRESH_INTERVAL};
use crate::runtime;
use crate::tasks::{self, TaskSelector, short_agent_id};
use crate::tui::{Poller, Screen};

pub const COMMAND: Command = Command {
    name: "top",
    synopsis: "[agents|tasks] [flags]",
    actions: &[("agents", "Only agents"), ("tasks", "Only tasks")],
    summary: "show the CPU and memory that agents and tasks use, live",
    flags: &[SELECTION, LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

const SELECTION: FlagGroup = FlagGroup {
    title: "Agents",
    flags: &[Flag::new(
        "agent",
        FlagKind::Text("AGENT"),
        "Only this agent or host (default: the 32 with the most tasks)",
    )],
};

/// Maximum number of agents that are measured. Each needs requests of its own.
const MAX_AGENTS: usize = 32;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let shown = match flags.words()[..] {
        [] if matches!(output::format(&flags), "table" | "wide") => 0..2,
        ["agents" | "agent"] => 0..1,
        [] | ["tasks" | "task"] => 1..2,
        _ => return Err(usage(COMMAND.expected(&flags))),
    };
    let mut meter = UsageMeter {
        client: client(&flags)?,
        agent: flags.text("agent").map(Into::into),
        cpu_times: BTreeMap::new(),
    };
    // The use of CPUs is the difference of two measurements.
    let first = runtime::block_on(meter.measure())?;
    if output::is_terminal() && matches!(output::format(&flags), "table" | "wide") {
        return live(&flags, meter, first, shown);
    }
    runtime::block_on(async {
        loop {
            meter.client.clock.sleep(REFRESH_INTERVAL).await;
            let text = render(&flags, &meter.measure().await?[shown.clone()], usize::MAX)?;
            if !output::write(&text)? || !flags.switch("watch") {
                return Ok(ExitCode::SUCCESS);
            }
        }
    })
}

fn live(
    flags: &Flags,
    mut meter: UsageMeter,
    mut lists: [Listing; 2],
    shown: std::ops::Range<usize>,
) -> Result<ExitCode, CommandError> {
    meter.client = meter.client.without_retries();
    let updates = Poller::repeat(REFRESH_INTERVAL, move || runtime::block_on(meter.measure()))?;
    let (mut screen, mut problem) = (Screen::open()?, String::new());
    loop {
        if let Some(update) = updates.take() {
            problem = update.map(|new| lists = new).err().unwrap_or_default();
        }
        let text = render(flags, &lists[shown.clone()], output::terminal_size().1 / 3)?;
        screen.draw(
            text.lines().map(Into::into).collect(),
            &format!("q quit   CPU, RSS: in use   CPUS, MEM: allocated   {problem}"),
        )?;
        if screen.keys()?.iter().any(|key| matches!(key, Key::Char('q') | Key::Esc | Key::Ctrl('c'))) {
            return Ok(ExitCode::SUCCESS);
        }
    }
}

/// Formats lists. All but the last one are limited to `max_rows`.
fn render(flags: &Flags, lists: &[Listing], max_rows: usize) -> Result<String, CommandError> {
    let mut texts = Vec::new();
    for mut list in lists.iter().cloned() {
        output::arrange(flags, &mut list)?;
        if texts.len() + 1 < lists.len() {
            list.rows.truncate(max_rows);
        }
        texts.push(output::render(flags, &list));
    }
    Ok(texts.join("\n"))
}

/// Values by the IDs of agent, framework and executor.
type ByExecutor<T> = BTreeMap<[String; 3], T>;

struct UsageMeter {
    client: MasterClient,
    agent: Option<String>,
    /// Time of the last measurement and the CPU time until then, in seconds.
    cpu_times: ByExecutor<(f64, f64)>,
}

impl UsageMeter {
    /// Stores the CPU times in the usage of an agent. Returns the CPUs and the bytes that its executors use.
    fn record(
        &mut self,
        agent_id: &Value,
        usage: Option<&Value>,
        before: &ByExecutor<(f64, f64)>,
    ) -> ByExecutor<(f64, u64)> {
        let mut executors = BTreeMap::new();
        for entry in usage.into_iter().flat_map(items) {
            let key = [agent_id, &entry["framework_id"], &entry["executor_id"]].map(cell);
            let number = |name: &str| entry["statistics"][name].as_f64().unwrap_or_default();
            let (time, spent) =
                (number("timestamp"), number("cpus_user_time_secs") + number("cpus_system_time_secs"));
            let earlier = before.get(&key).filter(|(then, _)| *then < time);
            let cpus = earlier.map_or(0.0, |(then, earlier)| (spent - earlier).max(0.0) / (time - then));
            self.cpu_times.insert(key.clone(), (time, spent));
            executors.insert(key, (cpus, number("mem_rss_bytes") as u64));
        }
        executors
    }

    /// Returns the agents and their tasks, the busiest first.
    async fn measure(&mut self) -> Result<[Listing; 2], CommandError> {
        let mut all = agents::listing(&mut self.client).await?;
        let is_named = |row: &ListedObject, name: &str| {
            AgentId::from(row.cells[0].as_str()).is_named(name) || row.json["hostname"] == name
        };
        if let Some(name) = &self.agent {
            tasks::check_agent_name(name, all.rows.iter().map(|row| row.cells[0].as_str()))?;
        }
        all.rows.retain(|row| self.agent.as_ref().is_none_or(|name| is_named(row, name)));
        all.sort_by("-tasks")?;
        let mut lists = [
            Listing::new(&["AGENT", "HOST", "STATE", "TASKS", "CPU", "RSS", "CPUS", "MEM", "GPUS"], &[]),
            Listing::new(
                &["TASK", "HOST", "STATE", "AGENT", "CPU", "RSS", "CPUS", "MEM", "GPUS"],
                &["FRAMEWORK"],
            ),
        ];
        if all.rows.len() > MAX_AGENTS {
            lists[0].notes.push(format!(
                "{MAX_AGENTS} of {} agents are measured; --agent selects another one",
                all.rows.len()
            ));
        }
        let mut requests = JoinSet::new();
        for ListedObject { json: agent, .. } in all.rows.into_iter().take(MAX_AGENTS) {
            let (mut client, id) = (self.client.without_retries(), cell(&agent["id"]));
            requests.spawn_local(async move {
                let usage =
                    get(&mut client, &query("/agents/usage", &[("agent_id", &id)]), &short_agent_id(&id))
                        .await;
                let tasks =
                    tasks::search(&mut client, TaskSelector { agent: Some(&id), ..TaskSelector::default() })
                        .await;
                (agent, usage, tasks)
            });
        }
        let before = std::mem::take(&mut self.cpu_times);
        for (agent, usage, tasks) in requests.join_all().await {
            let usage =
                usage.map_err(|error| lists[0].notes = vec![output::single_line(&error.to_string())]).ok();
            let executors = self.record(&agent["id"], usage.as_ref(), &before);
            for task in tasks? {
                let (json, state, agent) = (json!(task), task.short_state(), short_agent_id(&task.agent_id));
                let used = executors.get(&[task.agent_id, task.framework_id, task.executor_id]).copied();
                let amounts = &json["resources"];
                let rest = vec![
                    cell(&amounts["cpus"]),
                    megabytes(&amounts["mem"]),
                    cell(&amounts["gpus"]),
                    cell(&json["framework"]),
                ];
                push(&mut lists[1], [task.id, cell(&json["host"]), state, agent], used, rest, json);
            }
            let used = usage.map(|_| {
                executors.values().fold((0.0, 0_u64), |sum, one| (sum.0 + one.0, sum.1.saturating_add(one.1)))
            });
            let share = |name: &str, text: fn(&Value) -> String| {
                ["used", "total"].map(|part| text(&agent["resources"][part][name])).join("/")
            };
            let rest = vec![share("cpus", cell), share("mem", megabytes), share("gpus", cell)];
            let [id, host, state, count] =
                ["id", "hostname", "state", "tasks"].map(|name| cell(&agent[name]));
            push(&mut lists[0], [short_agent_id(&id), host, state, count], used, rest, agent);
        }
        for list in &mut lists {
            list.sort_by(list.columns[0])?;
            list.sort_by("-cpu")?;
        }
        Ok(lists)
    }
}

/// Adds a row with the CPUs and the bytes in use between its other cells.
fn push(
    list: &mut Listing,
    first: [String; 4],
    used: Option<(f64, u64)>,
    rest: Vec<String>,
    mut json: Value,
) {
    json["usage"] = json!(used.map(|(cpus, bytes)| json!({ "cpus": cpus, "mem_rss_bytes": bytes })));
    let used = used.map(|(cpus, bytes)| [format!("{:.0}%", cpus * 100.0), size(bytes)]).unwrap_or_default();
    list.push(first.into_iter().chain(used).chain(rest), json);
}
