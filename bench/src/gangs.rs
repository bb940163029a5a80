//! B12 and B13: gangs and preemption. They call the master machine directly, in virtual time, and measure the real time.

use std::collections::VecDeque;
use std::time::Duration;

use access::Subject;
use allocator::Hierarchical;
use anyhow::bail;
use libactor::{Clock, Machine, Pid, Time};
use master::core::{Input, Master, MasterConfig, Output};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, Request, SchedulerCall};
use protocol::{
    AgentInfo, Capability, CommandInfo, Filters, FrameworkId, FrameworkInfo, Label, Offer, Operation,
    Resources, Source, StatusUpdate, TaskInfo, TaskState, TaskStatus, Uuid,
};

use crate::measurement::{Measurement, Results};
use crate::measurement::{median, millis};
use crate::setup::Scale;

const ROUNDS: usize = 5;
/// Number of outputs that are answered together. The mailbox of a real master is bounded too.
const WINDOW: usize = 1024;

/// A master whose agents obey kills at once, and whose frameworks acknowledge all updates.
struct GangBench {
    master: Master,
    now: Time,
    /// Offers that the frameworks have received.
    offers: Vec<Offer>,
}

fn pid(name: &str) -> Pid {
    format!("{name}@127.0.0.1:1").parse().expect("the address must be valid")
}

fn resources(text: &str) -> Resources {
    text.parse().expect("the resources must be valid")
}

impl GangBench {
    /// Creates a cluster with agents in three zones.
    fn new(agents: usize, total: &str) -> Self {
        let mut config = MasterConfig { preemption_notice: Some(Duration::ZERO), ..MasterConfig::default() };
        config.allocator.priorities.insert("urgent".into(), 1);
        let allocator = Box::new(Hierarchical::new(config.allocator(), 1));
        let now = Time::default();
        let mut bench = Self { master: Master::new(config, 1, now, allocator), now, offers: Vec::new() };
        for number in 0..agents {
            let agent = AgentInfo {
                attributes: format!("zone:z{}", number % 3).parse().expect("the attribute must be valid"),
                ..AgentInfo::new(format!("host-{number}"), 1, resources(total))
            };
            let call = AgentCall::Register { agent, version: "bench".into() };
            bench.feed(Input::Agent { from: pid(&format!("slave({number})")), node: None, call });
        }
        bench
    }

    /// Subscribes a framework with gangs, and one more label.
    fn subscribe(&mut self, role: &str, label: (&str, &str)) -> FrameworkId {
        let mut framework = FrameworkInfo { roles: [role.into()].into(), ..FrameworkInfo::new(role) };
        framework.capabilities.insert(Capability::GpuResources);
        for (key, value) in [("gangs", "true"), label] {
            framework.labels.push(Label { key: format!("meseta.{key}"), value: Some(value.to_owned()) });
        }
        let call = Call::Subscribe {
            suppressed_roles: framework.roles.clone(),
            framework,
            offer_constraints: Default::default(),
        };
        self.feed(Input::Scheduler {
            from: pid(role),
            subject: Subject::ADMIN,
            call: SchedulerCall { framework_id: None, call },
        });
        self.master.frameworks().keys().next_back().expect("the framework must be subscribed").clone()
    }

    fn call(&self, id: &FrameworkId, call: Call) -> Input {
        let from = self.master.frameworks()[id].pid.clone().expect("the framework must be connected");
        Input::Scheduler {
            from,
            subject: Subject::ADMIN,
            call: SchedulerCall { framework_id: Some(id.clone()), call },
        }
    }

    fn request(&self, id: &FrameworkId, members: usize, each: &str) -> Input {
        // Equal members are clones, as after the decoding of a call.
        let member = Request { agent_id: None, resources: resources(each), role: None };
        self.call(id, Call::Request { requests: vec![member; members] })
    }

    fn feed(&mut self, input: Input) {
        let mut out = Vec::new();
        self.master.handle(self.now, input, &mut out);
        self.execute(out);
    }

    fn execute(&mut self, outputs: Vec<Output>) {
        let mut outputs = outputs.into_iter();
        let mut out = Vec::new();
        let mut inputs = VecDeque::new();
        while outputs.len() > 0 {
            inputs.extend(outputs.by_ref().take(WINDOW).filter_map(|output| self.answer(output)));
            while let Some(input) = inputs.pop_front() {
                self.master.handle(self.now, input, &mut out);
                inputs.extend(out.drain(..).filter_map(|output| self.answer(output)));
            }
        }
    }

    fn answer(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Apply { ticket, operation } => Some(Input::Applied { ticket, operation }),
            Output::ToAgent { to, event: AgentEvent::KillTask { framework_id, task_id, .. } } => {
                let mut status = TaskStatus::new(task_id, TaskState::Killed, Source::Executor);
                status.uuid = Some(Uuid::from_random(1));
                let call =
                    AgentCall::Update(StatusUpdate { framework_id, status, latest_state: TaskState::Killed });
                Some(Input::Agent { from: to, node: None, call })
            }
            Output::ToScheduler { event: Event::Update(status), .. } => {
                // Only the first framework launches tasks.
                let id = self.master.frameworks().keys().next()?;
                Some(self.call(id, status.acknowledgement()?))
            }
            Output::ToScheduler { event: Event::Offers(offers), .. } => {
                self.offers.extend(offers);
                None
            }
            _ => None,
        }
    }

    /// Returns the time for these requests and two allocations, which must offer this number of CPUs.
    fn place(&mut self, requests: Vec<Input>, cpus: usize) -> anyhow::Result<Duration> {
        let clock = Clock::real();
        let start = clock.now();
        for request in requests {
            self.feed(request);
        }
        for _ in 0..2 {
            let mut out = Vec::new();
            self.master.tick(self.now, &mut out);
            self.execute(out);
            self.now = self.now + self.master.config().allocation_interval;
        }
        let time = clock.now().since(start);
        let offered = self.offers.iter().map(|offer| offer.resources.cpus().millis()).sum::<u64>() / 1000;
        if offered != cpus as u64 {
            bail!("the gangs were offered {offered} of {cpus} CPUs");
        }
        Ok(time)
    }
}

/// B12: places gangs on an empty cluster.
pub(super) fn run_placement(scale: Scale) -> Results {
    let agents = if scale == Scale::Quick { 500 } else { 5_000 };
    let mut results = Vec::new();
    for (metric, gangs, members, each, label) in [
        (format!("10 gangs of {agents} members"), 10, agents, "cpus:1;mem:128", ("gang_placement", "pack")),
        (
            format!("a gang of {} GPUs in one zone", 2 * agents),
            1,
            2 * agents,
            "cpus:1;gpus:1",
            ("gang_topology", "zone"),
        ),
    ] {
        let round = |_| {
            let mut bench = GangBench::new(agents, "cpus:10;mem:10240;gpus:8;ports:[31000-32000]");
            let ids: Vec<_> =
                (0..gangs).map(|number| bench.subscribe(&format!("role{number}"), label)).collect();
            bench.place(ids.iter().map(|id| bench.request(id, members, each)).collect(), gangs * members)
        };
        let times = (0..ROUNDS).map(round).collect::<Result<_, _>>()?;
        results.push(Measurement::new(
            "B12",
            format!("{agents} agents"),
            metric.as_str(),
            millis(median(times)),
            "ms",
        ));
    }
    Ok(results)
}

/// B13: fills a cluster with preemptible tasks, and requests nearly all of it.
pub(super) fn run_preemption(scale: Scale) -> Results {
    let agents = if scale == Scale::Quick { 1_000 } else { 10_000 };
    let each = "cpus:1;mem:128";
    let victims = agents / 10 * 39;
    let mut bench = GangBench::new(agents, "cpus:4;mem:4096;ports:[31000-32000]");
    let batch = bench.subscribe("batch", ("preemptible", "true"));
    let urgent = bench.subscribe("urgent", ("preemptible", "false"));
    bench.place(vec![bench.request(&batch, 4 * agents, each)], 4 * agents)?;
    for Offer { id, agent_id, .. } in std::mem::take(&mut bench.offers) {
        let task = |number| {
            TaskInfo::command(
                format!("{id}-{number}"),
                agent_id.clone(),
                resources(each),
                CommandInfo::shell("true"),
            )
        };
        let operations = vec![Operation::Launch { tasks: (0..4).map(task).collect() }];
        bench.feed(
            bench.call(&batch, Call::Accept { offer_ids: vec![id], operations, filters: Filters::default() }),
        );
    }
    let time = bench.place(vec![bench.request(&urgent, victims, each)], victims)?;
    let params =
        format!("{agents} agents, {} preempted tasks", bench.master.counters().value("tasks_preempted"));
    Ok(vec![Measurement::new("B13", params, "from the request to the offers", time.as_secs_f64(), "s")])
}
