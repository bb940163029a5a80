//! An ordinary framework that fills every offer with small tasks.

use std::time::Duration;

use libactor::sim::{Context, Host, Incarnation};
use libactor::{Pid, Random, Time};
use protocol::messages::{Call, Event, SchedulerCall};
use protocol::{CommandInfo, Filters, FrameworkInfo, Offer, Operation, Resources, TaskInfo};

use super::Message;
use super::leader_finder::{LeaderChange, LeaderFinder, MasterAddresses};

/// The ID of the framework.
pub const GREEDY: &str = "greedy";

/// A scheduler whose tasks have one CPU, and run for 5 to 15 seconds.
#[derive(Debug)]
pub(super) struct GreedyScheduler {
    finder: LeaderFinder,
    random: Random,
}

fn send(master: &Pid, call: Call, cx: &mut Context<Message>) {
    cx.send(master, Message::Scheduler(SchedulerCall { framework_id: Some(GREEDY.into()), call }));
}

fn subscribe(change: LeaderChange, cx: &mut Context<Message>) {
    let Some(leader) = change.flatten() else { return };
    let framework = FrameworkInfo { id: Some(GREEDY.into()), ..FrameworkInfo::new(GREEDY) };
    let call = Call::Subscribe {
        framework,
        suppressed_roles: Default::default(),
        offer_constraints: Default::default(),
    };
    send(&leader.pid, call, cx);
}

impl GreedyScheduler {
    pub(super) fn new(masters: &MasterAddresses, incarnation: Incarnation) -> Self {
        let finder = LeaderFinder::new(masters, false, incarnation.seed, incarnation.started_at);
        Self { finder, random: Random::new(!incarnation.seed) }
    }

    fn fill(&mut self, mut offer: Offer) -> Call {
        let size: Resources = "cpus:1;mem:32".parse().expect("resources must be valid");
        let mut tasks = Vec::new();
        while offer.resources.contains(&size) {
            offer.resources -= &size;
            let id = format!("{}-{}", offer.id, tasks.len());
            let command = CommandInfo::shell(format!("sleep {}", 5 + self.random.below(11)));
            tasks.push(TaskInfo::command(id.as_str(), offer.agent_id.clone(), size.clone(), command));
        }
        let filters = Filters { refuse: Duration::ZERO };
        Call::Accept { offer_ids: vec![offer.id], operations: vec![Operation::Launch { tasks }], filters }
    }
}

impl Host for GreedyScheduler {
    type Message = Message;

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        if let Some(change) = self.finder.message(now, &from, &message, cx) {
            return subscribe(change, cx);
        }
        match message {
            Message::Event(Event::Offers(offers)) => {
                for offer in offers {
                    send(&from, self.fill(offer), cx);
                }
            }
            Message::Event(Event::Update(status)) => {
                if let Some(call) = status.acknowledgement() {
                    send(&from, call, cx);
                }
            }
            _ => {}
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        subscribe(self.finder.exited(now, &pid, cx), cx);
    }

    fn deadline(&self) -> Option<Time> {
        self.finder.deadline()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        subscribe(self.finder.tick(now, cx), cx);
    }
}
