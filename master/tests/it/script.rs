//! The language of the golden scripts.
//!
//! `s1`, `a1` ... are actors, `h1` ... streams of HTTP clients: `h1 subscribe`, then `call h1 0000 revive` (`call -
//! 0000 revive` without the header), and `operator teardown 0000`. Responses are numbered in the order of the requests.
//! IDs of the master are written without its own ID: `0000`, `S0`, `O0`.
//!
//! | line | effect |
//! |---|---|
//! | `+15s` | advances the time |
//! | `hold`, `flow` | stops and resumes applying registry operations immediately |
//! | `apply`, `apply all` | applies the next held operation, or all of them |
//! | `at_most 2 3 1` | restarts with a master that accepts at most 2 frameworks with 3 tasks each, and 1 agent |
//! | `remember 2 3` | restarts with a master that remembers 2 completed frameworks, and 3 completed tasks of each |
//! | `set limit=50 rate=1/600s` | restarts with these settings |
//! | `acls {"run_tasks": []}` | restarts with these ACLs |
//! | `policy {"remove_user": {"name": "bob"}}` | changes teams or users |
//! | `as framework alice`, `as admin` | sends the following calls of schedulers and operators with this level and principal |
//! | `failover` | replaces the master: held operations are lost, and the next master starts with the registry. IDs of the n-th master are then written as `m1-0000` |
//! | `failover ahead 9s` | the same, and the clock of the next master is ahead |
//! | `why 0000 cpus:4 prod` | asks why a framework gets no such offers for a role; resources and role are optional |
//! | `follow 0000` | shows the changes of the cluster for a planning framework since the last such line |
//! | `watch` | shows the changes for event subscribers from now on |
//! | `heartbeats` | shows heartbeats from now on |
//! | `silent a1` | stops the agent from answering pings; answered pings are not shown |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use access::{Acls, Subject};
use allocator::Hierarchical;
use api::cluster::ClusterQuery;
use libactor::{Machine, Pid, Time};
use master::core::agents::{AgentClaim, OtherRelease, RefusedAgent};
use master::core::explain::Question;
use master::core::observer::Observer;
use master::core::{Bounds, Input, Master, MasterConfig, Output, RequestId, Response, Ticket};
use protocol::messages::{AgentCall, AgentEvent, Event, SchedulerCall};
use protocol::{Resources, Role, Task};
use registry::{Operation, State, codec};

use crate::commands::duration;
use crate::feed::{Follower, update_lines};
use crate::output_lines::{
    agent_event_line, change_line, event_lines, explanation_lines, operation_line, short,
};
use crate::settings::settings;

/// A master and its simulated surroundings.
pub(crate) struct Script {
    pub(crate) master: Master,
    pub(crate) now: Time,
    config: MasterConfig,
    /// The durable registry.
    registry: State,
    prefix: String,
    /// ID prefixes of the previous masters.
    former_prefixes: Vec<String>,
    hold: bool,
    held: VecDeque<(Ticket, Operation)>,
    silent: BTreeSet<String>,
    asks: u64,
    /// Sender of the calls of schedulers and operators.
    subject: Subject,
    watch: bool,
    heartbeats: bool,
    /// State that is known from changes alone.
    observer: Observer,
    follower: Follower,
    /// The cursor of the last line `follow`.
    cursor: Option<String>,
}

pub(crate) const START: Duration = Duration::from_secs(1_000_000);

/// Creates a master with the real allocator.
pub(crate) fn new_master(config: MasterConfig, now: Time) -> Master {
    nth_master(config, now, 1)
}

fn nth_master(config: MasterConfig, now: Time, seed: u64) -> Master {
    let allocator = Hierarchical::new(config.allocator(), 1);
    Master::new(config, seed, now, Box::new(allocator))
}

/// Returns the address of an actor. Those whose names start with `x` are on another host.
pub(crate) fn pid(name: &str) -> Pid {
    if name.starts_with('h') {
        return Pid::stream(name, "10.0.0.1:5050".parse().expect("a valid address"));
    }
    let host = if name.starts_with('x') { 2 } else { 1 };
    format!("{name}@10.0.0.{host}:5051").parse().expect("a valid name")
}

type Lines = Result<Vec<String>, String>;

impl Script {
    pub(crate) fn new() -> Self {
        let now = Time::default() + START;
        let master = new_master(MasterConfig::default(), now);
        let prefix = format!("{}-", master.info().id);
        Self {
            observer: Observer::of(&master),
            follower: Follower::default(),
            cursor: None,
            master,
            now,
            config: MasterConfig::default(),
            registry: State::default(),
            prefix,
            former_prefixes: Vec::new(),
            hold: false,
            held: VecDeque::new(),
            silent: BTreeSet::new(),
            asks: 0,
            subject: Subject::ADMIN,
            watch: false,
            heartbeats: false,
        }
    }

    /// Restarts with ACLs.
    fn restrict(&mut self, json: &str) -> Result<(), String> {
        let acls = json.parse::<Acls>().map_err(|error| error.to_string())?;
        self.restart(MasterConfig {
            rules: access::AccessPolicy::mesos(acls).rules,
            ..MasterConfig::default()
        });
        Ok(())
    }

    fn restart(&mut self, config: MasterConfig) {
        self.master = new_master(config.clone(), self.now);
        self.config = config;
        self.follower = Follower::default();
        self.observer = Observer::of(&self.master);
    }

    /// Starts the next master.
    fn failover(&mut self) -> Vec<String> {
        self.held.clear();
        let former_prefixes = std::mem::take(&mut self.prefix);
        self.former_prefixes.push(former_prefixes);
        self.master = nth_master(self.config.clone(), self.now, 1 + self.former_prefixes.len() as u64);
        self.master.recover(self.now, Arc::new(self.registry.clone()));
        self.prefix = format!("{}-", self.master.info().id);
        self.observer = Observer::of(&self.master);
        self.master.check();
        self.tick()
    }

    /// Applies an operation to the registry, then reports it to the master.
    fn apply(&mut self, ticket: Ticket, operation: Operation) -> Vec<String> {
        // Each operation is encoded and decoded, as it would be with several masters.
        let bytes = codec::encode_operations(std::slice::from_ref(&operation));
        assert_eq!(codec::decode_operations(&bytes).as_deref(), Ok(std::slice::from_ref(&operation)));
        self.registry.apply(&operation);
        self.input(Input::Applied { ticket, operation })
    }

    fn ask(&mut self) -> RequestId {
        self.asks += 1;
        RequestId(self.asks)
    }

    /// Executes a line of a script.
    pub(crate) fn feed(&mut self, line: &str) -> Lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let Some(done) = self.setting(&words) {
            return done.map(|()| Vec::new());
        }
        let lines = match words.as_slice() {
            ["apply"] => match self.held.pop_front() {
                Some((ticket, operation)) => self.apply(ticket, operation),
                None => vec!["  nothing is held".to_owned()],
            },
            ["apply", "all"] => self.apply_all(),
            ["failover"] => self.failover(),
            ["failover", "ahead", by] => {
                self.now = self.now + duration(by)?;
                self.failover()
            }
            ["whitelist", hosts @ ..] => {
                let hosts = hosts.iter().map(ToString::to_string).collect();
                self.input(Input::Whitelist { hosts })
            }
            ["refused", id, age] => self.refuse(id, age),
            ["masters", addresses @ ..] => {
                self.input(Input::MasterAddresses(addresses.iter().map(ToString::to_string).collect()))
            }
            ["exit", name] => self.input(Input::Exited { pid: pid(name) }),
            ["silence", name] => self.input(Input::Unresponsive { pid: pid(name) }),
            ["policy", json @ ..] => self.change_policy(&json.join(" "))?,
            ["follow", id] => self.follow(id),
            ["show"] => self.show(),
            ["count_operations"] => self.operation_counts(),
            ["counters", names @ ..] => names
                .iter()
                .map(|name| format!("  {name} = {}", self.master.counters().value(name)))
                .collect(),
            ["counters_of", id, names @ ..] => {
                let id = self.full(id).into();
                let counters = &self.master.frameworks().get(&id).ok_or("no such framework")?.counters;
                names.iter().map(|name| format!("  {name} = {}", counters.value(name))).collect()
            }
            ["call", stream, id, rest @ ..] => {
                let stream_id = (*stream != "-").then(|| (*stream).to_owned());
                let framework_id = self.full(id).into();
                let call = self.scheduler_call(rest)?;
                let request_id = self.ask();
                let subject = self.subject.clone();
                self.input(Input::Call { request_id, subject, framework_id, stream_id, call })
            }
            ["operator", rest @ ..] => {
                let request = self.operator_request(rest)?;
                let ask = self.ask();
                self.input(Input::Operator { request_id: ask, subject: self.subject.clone(), request })
            }
            ["why", about, rest @ ..] => self.why(about, rest)?,
            [time] if time.starts_with('+') => self.advance(duration(&time[1..])?),
            [agent, rest @ ..] if agent.starts_with(['a', 'x']) => {
                let call = self.agent_call(rest)?;
                self.input(Input::Agent { from: pid(agent), node: None, call })
            }
            [scheduler, "subscribe", rest @ ..] => {
                let call = self.subscribe(rest)?;
                self.input(Input::Scheduler { from: pid(scheduler), subject: self.subject.clone(), call })
            }
            [scheduler, id, rest @ ..] => {
                let call = self.scheduler_call(rest)?;
                let call = SchedulerCall { framework_id: Some(self.full(id).into()), call };
                self.input(Input::Scheduler { from: pid(scheduler), subject: self.subject.clone(), call })
            }
            _ => return Err("unknown command".to_owned()),
        };
        Ok(lines.into_iter().map(|line| self.abbreviate(line)).collect())
    }

    fn refuse(&mut self, id: &str, age: &str) -> Vec<String> {
        let release = if age == "older" { OtherRelease::Older } else { OtherRelease::Newer };
        let claim = AgentClaim::Id(self.full(id).into());
        self.input(Input::Refused(vec![RefusedAgent { claim, release }]))
    }

    fn change_policy(&mut self, json: &str) -> Lines {
        let change = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let policy = &mut Arc::make_mut(&mut self.registry.access).policy;
        policy.apply(&change).map_err(|rejection| rejection.to_string())?;
        let directory = policy.directory.clone();
        Ok(self.input(Input::Directory(directory)))
    }

    fn why(&mut self, about: &str, rest: &[&str]) -> Lines {
        let about = if about.starts_with(char::is_numeric) { self.full(about) } else { about.into() };
        let needed = rest.first().map_or(Ok(Resources::new()), |text| text.parse());
        let needed = needed.map_err(|error| format!("{error}"))?;
        let question = Question { about, role: rest.get(1).map(|role| Role::from(*role)), needed };
        let ask = self.ask();
        Ok(self.input(Input::Explain { request_id: ask, subject: self.subject.clone(), question }))
    }

    fn follow(&mut self, id: &str) -> Vec<String> {
        let query = ClusterQuery { framework_id: Some(self.full(id).into()), after: self.cursor.clone() };
        let request_id = self.ask();
        self.input(Input::ReadFeed { request_id, subject: self.subject.clone(), query })
    }

    fn apply_all(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some((ticket, operation)) = self.held.pop_front() {
            lines.extend(self.apply(ticket, operation));
        }
        lines
    }

    fn abbreviate(&self, line: String) -> String {
        let line = line.replace(&self.prefix, "");
        let former_prefixes = self.former_prefixes.iter().enumerate();
        former_prefixes.fold(line, |line, (index, prefix)| line.replace(prefix, &format!("m{}-", index + 1)))
    }

    fn operation_counts(&self) -> Vec<String> {
        use protocol::OperationState::{Error, Finished, GoneByOperator, Pending};
        let line = |state| format!("  {state:?} = {}", self.master.counters().operations(None, Some(state)));
        [Pending, Finished, Error, GoneByOperator].map(line).into()
    }

    /// Handles lines that change how the following ones are executed.
    fn setting(&mut self, words: &[&str]) -> Option<Result<(), String>> {
        let numbers = |words: &[&str]| -> Result<Vec<usize>, String> {
            words.iter().map(|word| word.parse().map_err(|_| "expected a number".to_owned())).collect()
        };
        match words {
            ["hold"] => self.hold = true,
            ["flow"] => self.hold = false,
            ["watch"] => self.watch = true,
            ["heartbeats"] => self.heartbeats = true,
            ["silent", agent] => drop(self.silent.insert((*agent).to_owned())),
            ["offer_timeout", seconds] => {
                return Some(duration(seconds).map(|timeout| {
                    self.restart(MasterConfig { offer_timeout: Some(timeout), ..MasterConfig::default() });
                }));
            }
            ["at_most", rest @ ..] => {
                return Some(numbers(rest).map(|most| {
                    let bounds =
                        Bounds { frameworks: most[0], tasks_per_framework: most[1], agents: most[2] };
                    self.restart(MasterConfig { bounds, ..MasterConfig::default() });
                }));
            }
            ["acls", json @ ..] => return Some(self.restrict(&json.join(" "))),
            ["as", level, principal @ ..] => self.subject = Subject::new(level, principal.first().copied()),
            ["set", rest @ ..] => return Some(settings(rest).map(|config| self.restart(config))),
            ["remember", rest @ ..] => {
                return Some(numbers(rest).map(|most| {
                    self.restart(MasterConfig {
                        max_completed_frameworks: most[0],
                        max_completed_tasks_per_framework: most[1],
                        max_unreachable_tasks_per_framework: most[1],
                        ..MasterConfig::default()
                    });
                }));
            }
            _ => return None,
        }
        Some(Ok(()))
    }

    fn input(&mut self, input: Input) -> Vec<String> {
        let mut out = Vec::new();
        self.master.handle(self.now, input, &mut out);
        self.check(&out);
        let mut lines = self.execute(out);
        // Allocations that are due now belong to the output of this input.
        if self.master.deadline().is_some_and(|due| due <= self.now) {
            lines.extend(self.tick());
        }
        lines
    }

    fn tick(&mut self) -> Vec<String> {
        let mut out = Vec::new();
        self.master.tick(self.now, &mut out);
        self.check(&out);
        self.execute(out)
    }

    fn check(&mut self, out: &[Output]) {
        self.master.check();
        self.follower.check(&mut self.master);
        self.observer.follow(&self.master, out);
        assert_eq!(
            self.observer,
            Observer::of(&self.master),
            "every change of the state is reported: {out:#?}"
        );
    }

    fn advance(&mut self, by: Duration) -> Vec<String> {
        let end = self.now + by;
        let mut lines = Vec::new();
        while let Some(due) = self.master.deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            let new = self.tick();
            if !new.is_empty() {
                lines.push(format!("@{}s", self.now.since(Time::default() + START).as_secs_f64()));
                lines.extend(new);
            }
        }
        self.now = end;
        lines
    }

    fn execute(&mut self, out: Vec<Output>) -> Vec<String> {
        let mut lines = Vec::new();
        for output in out {
            match output {
                Output::ToScheduler { event: Event::Heartbeat, .. } if !self.heartbeats => {}
                Output::ToScheduler { to, event } => lines.extend(event_lines(&to, event)),
                Output::ToAgent { to, event: AgentEvent::Ping { connected: true } }
                    if !self.silent.contains(to.name()) =>
                {
                    lines.extend(self.input(Input::Agent { from: to, node: None, call: AgentCall::Pong }));
                }
                Output::ToAgent { to, event } => lines.push(agent_event_line(&to, event)),
                Output::Respond { response: Response::Explained(explanations), .. } => {
                    lines.extend(explanations.iter().flat_map(explanation_lines));
                }
                Output::Respond { response: Response::Cluster(changes), .. } => {
                    lines.extend(update_lines(&changes));
                    self.cursor = Some(changes.cursor);
                }
                Output::Respond { request_id, response } => {
                    lines.push(format!("answer {} {response:?}", request_id.0));
                }
                Output::Changed(change) if self.watch => lines.push(change_line(&change)),
                Output::Changed(_) => {}
                Output::Link { pid } => lines.push(format!("link {}", short(&pid))),
                Output::Unlink { pid } => lines.push(format!("unlink {}", short(&pid))),
                Output::YieldLeadership => lines.push("yield leadership".to_owned()),
                Output::GiveUp { reason } => lines.push(format!("give up '{reason}'")),
                Output::Apply { ticket, operation } => {
                    lines.push(operation_line(&operation));
                    if self.hold {
                        self.held.push_back((ticket, operation));
                    } else {
                        lines.extend(self.apply(ticket, operation));
                    }
                }
            }
        }
        lines
    }

    fn show(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (id, agent) in self.master.agents() {
            let state = if agent.connected { "connected" } else { "disconnected" };
            let state = if self.master.is_deactivated(agent) {
                format!("{state} deactivated")
            } else {
                state.to_owned()
            };
            let state = match self.master.draining(agent).map(|draining| draining.drain.drained) {
                Some(true) => format!("{state} drained"),
                Some(false) => format!("{state} draining"),
                None => state,
            };
            lines.push(format!("  agent {id} {state} used={} offered={}", agent.used, agent.offered));
            lines.extend(agent.orphans.keys().map(|(owner, task)| format!("    orphan {owner}/{task}")));
        }
        for (id, framework) in self.master.frameworks() {
            let state = if framework.pid.is_some() { "connected" } else { "disconnected" };
            lines.push(format!("  framework {id} {state}"));
            let task = |task: &Task| format!("{} {} @{}", task.task_id, task.state, task.agent_id);
            lines.extend(BTreeMap::from_iter(&framework.tasks).values().map(|one| {
                let role = if one.role.is_default() { String::new() } else { format!(" for {}", one.role) };
                format!("    task {}{role}", task(&one.task))
            }));
            lines.extend(
                framework.unreachable.iter().map(|(_, one)| format!("    unreachable {}", task(&one.task))),
            );
            lines.extend(framework.completed.iter().map(|(_, one)| format!("    completed {}", task(one))));
        }
        lines.extend(self.master.weights().iter().map(|(role, weight)| format!("  weight {role} {weight}")));
        lines.extend(self.master.quotas().iter().map(|(role, quota)| format!("  quota {role} {quota:?}")));
        let maintenance = self.master.maintenance();
        lines.extend(maintenance.draining().map(|one| format!("  scheduled {}/{}", one.hostname, one.ip)));
        let answers = self.master.maintenance_status().draining.into_iter().flat_map(|(_, answers)| answers);
        lines
            .extend(answers.map(|one| format!("  answer of {} accepted={}", one.framework_id, one.accepted)));
        lines.extend(maintenance.down.iter().map(|one| format!("  down {}/{}", one.hostname, one.ip)));
        lines.extend(self.master.recovered_agents().map(|(id, _)| format!("  recovered {id}")));
        lines.extend(self.master.unreachable_agents().map(|(id, _)| format!("  unreachable {id}")));
        lines.extend(self.master.gone_agents().map(|(id, _)| format!("  gone {id}")));
        lines.extend(
            self.master.completed_frameworks().map(|framework| format!("  completed {}", framework.id)),
        );
        lines
    }

    /// Adds the master's ID to an abbreviated one; a word that starts with `=` is taken literally.
    pub(crate) fn full(&self, word: &str) -> String {
        if let Some(literal) = word.strip_prefix('=') {
            return literal.to_owned();
        }
        for prefix in ["direct:", "loan:"] {
            if let Some((agent, role)) = word.strip_prefix(prefix).and_then(|rest| rest.split_once('/')) {
                return format!("{prefix}{}/{role}", self.full(agent));
            }
        }
        for (index, prefix) in self.former_prefixes.iter().enumerate() {
            if let Some(rest) = word.strip_prefix(&format!("m{}-", index + 1)) {
                return format!("{prefix}{rest}");
            }
        }
        let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let short = (word.len() == 4 && digits(word)) || word.strip_prefix(['S', 'O']).is_some_and(digits);
        if short { format!("{}{word}", self.prefix) } else { word.to_owned() }
    }
}
