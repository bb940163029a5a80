//! The framework of a person. It needs no session, because a hostile scheduler would not follow its rules.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use libactor::sim::{Context, Host, Incarnation};
use libactor::{Pid, Random, Time};
use master::core::OperatorRequest;
use protocol::messages::{Call, Event, SchedulerCall};
use protocol::team::{SUBMITTER_LABEL, TEAM_LABEL};
use protocol::{
    Capability, CommandInfo, Filters, FrameworkId, FrameworkInfo, Label, Offer, Operation, Resource,
    ResourceChange, Resources, TaskInfo,
};

use super::{AUTHOR, Attack, TeamsWorld, one_of};
use crate::Message;
use crate::leader_finder::{LeaderChange, LeaderFinder, MasterAddresses};

const SECOND: Duration = Duration::from_secs(1);
/// Time for which the rest of an offer is declined.
const REFUSAL: Duration = Duration::from_secs(20);

fn label(key: &str, value: &str) -> Label {
    Label { key: key.to_owned(), value: Some(value.to_owned()) }
}

fn parse(text: &str) -> Resources {
    text.parse().expect("resources must be valid")
}

/// A scheduler that launches a short task on each offer, and attacks once a second if its person is hostile.
#[derive(Debug)]
pub(crate) struct TeamScheduler {
    person: &'static str,
    team: &'static str,
    world: Rc<RefCell<TeamsWorld>>,
    finder: LeaderFinder,
    random: Random,
    master: Option<Pid>,
    /// The framework as which the master has subscribed this scheduler.
    subscribed: Option<FrameworkId>,
    /// Part of the ID of the own framework. A hostile scheduler removes it in order to subscribe as another one.
    generation: u64,
    next_second: Time,
}

impl TeamScheduler {
    pub(crate) fn new(
        (person, team): (&'static str, &'static str),
        world: Rc<RefCell<TeamsWorld>>,
        masters: &MasterAddresses,
        incarnation: Incarnation,
    ) -> Self {
        Self {
            person,
            team,
            world,
            finder: LeaderFinder::new(masters, false, incarnation.seed, incarnation.started_at),
            random: Random::new(!incarnation.seed),
            master: None,
            subscribed: None,
            // An earlier process of eve may have removed its framework.
            generation: if person == "eve" { incarnation.started_at.as_nanos() } else { 0 },
            next_second: incarnation.started_at,
        }
    }

    fn follow(&mut self, change: LeaderChange) {
        if let Some(leader) = change {
            self.master = leader.map(|leader| leader.pid);
            self.subscribed = None;
        }
    }

    fn send(&self, message: Message, cx: &mut Context<Message>) {
        if let Some(master) = &self.master {
            cx.send(master, message);
        }
    }

    fn call(&self, framework_id: Option<FrameworkId>, call: Call, cx: &mut Context<Message>) {
        self.send(Message::Scheduler(SchedulerCall { framework_id, call }), cx);
    }

    fn next_attack(&mut self) -> Option<Attack> {
        self.world.borrow_mut().attack(self.person, &mut self.random)
    }

    /// Returns the description of the own framework, as an attack changes it.
    fn description(&mut self, attack: Option<Attack>) -> FrameworkInfo {
        let mut info = FrameworkInfo {
            id: Some(format!("{}-{}", self.person, self.generation).into()),
            user: self.person.to_owned(),
            principal: Some(self.person.to_owned()),
            roles: [self.team.into()].into(),
            labels: vec![label(TEAM_LABEL, self.team)],
            failover_timeout: 86_400 * SECOND,
            checkpoint: true,
            capabilities: [Capability::PartitionAware].into(),
            ..FrameworkInfo::new(self.person)
        };
        let random = &mut self.random;
        match attack {
            Some(Attack::UseRole) => info.roles = [one_of(random, &["lab", "lab/x", "web"]).into()].into(),
            Some(Attack::ForgeOwner) => {
                info.roles = ["*".into()].into();
                info.labels = vec![label(TEAM_LABEL, one_of(random, &["lab", "ann", "default"]))];
            }
            Some(Attack::TakeOver) => {
                if let Some((id, principal)) = random.pick(&self.world.borrow().targets.frameworks) {
                    info.id = Some(id);
                    info.principal = one_of(random, &[principal, info.principal.clone()]);
                    info.labels =
                        one_of(random, &[Vec::new(), vec![label(TEAM_LABEL, "lab")], info.labels.clone()]);
                }
            }
            _ => {}
        }
        info
    }

    fn every_second(&mut self, cx: &mut Context<Message>) {
        let Some(master) = self.master.clone() else { return };
        let attack = self.next_attack();
        // An honest subscription in place of half of the attacks gives the other attacks a framework.
        let is_honest = self.random.chance(500);
        let framework = self.description(attack.filter(|_| !is_honest));
        let suppressed_roles = BTreeSet::new();
        let offer_constraints = Default::default();
        if self.subscribed.is_none() {
            cx.link(&master);
            self.call(
                framework.id.clone(),
                Call::Subscribe { framework, suppressed_roles, offer_constraints },
                cx,
            );
        } else if framework.id != self.subscribed && attack.is_some() {
            let own = self.subscribed.take();
            self.call(own, Call::Teardown, cx);
            self.generation += 1;
            self.call(
                framework.id.clone(),
                Call::Subscribe { framework, suppressed_roles, offer_constraints },
                cx,
            );
        } else if matches!(attack, Some(Attack::UseRole | Attack::ForgeOwner)) {
            self.call(
                framework.id.clone(),
                Call::UpdateFramework { framework, suppressed_roles, offer_constraints },
                cx,
            );
        }
        if let Some(request) = attack.and_then(|attack| self.attack_target(attack, cx)) {
            self.send(Message::OperatorRequested(request), cx);
        }
    }

    /// Attacks an object with a call in the name of its framework. Returns the request for the operator API.
    fn attack_target(&mut self, attack: Attack, cx: &mut Context<Message>) -> Option<OperatorRequest> {
        let targets = self.world.borrow().targets.clone();
        match attack {
            Attack::Kill => {
                let (framework_id, task_id) = self.random.pick(&targets.tasks)?;
                let kill = Call::Kill { task_id: task_id.clone(), agent_id: None, kill_policy: None };
                self.call(Some(framework_id.clone()), kill, cx);
                Some(OperatorRequest::KillTask { framework_id, task_id, kill_policy: None })
            }
            Attack::Teardown => {
                let (framework_id, _) = self.random.pick(&targets.frameworks)?;
                self.call(Some(framework_id.clone()), Call::Teardown, cx);
                Some(OperatorRequest::Teardown { framework_id })
            }
            Attack::ChangeResources => {
                let (agent_id, resource) = self.random.pick(&targets.reserved)?;
                Some(OperatorRequest::ChangeResources { agent_id, change: removal(resource) })
            }
            _ => None,
        }
    }

    /// Returns the operations that reserve disk for a role, and create a volume on half of it.
    fn create_volume(&mut self, role: &str) -> Vec<Operation> {
        let disk = format!("disk({role}, DYNAMIC, {})", self.person);
        let resources = parse(&format!("{disk}:2"));
        let mut volumes: Vec<Resource> =
            parse(&format!("{disk}[v{:x}:data]:1", self.random.next_u64())).into_iter().collect();
        if let Some(disk) = &mut volumes[0].disk
            && let Some(volume) = &mut std::sync::Arc::make_mut(disk).volume
        {
            volume.principal = Some(self.person.to_owned());
        }
        let volumes = volumes.into_iter().collect();
        vec![operation(ResourceChange::Reserve { resources }), operation(ResourceChange::Create { volumes })]
    }

    fn use_offer(&mut self, offer: Offer, cx: &mut Context<Message>) {
        let mut operations = Vec::new();
        if self.person == "ann" && offer.resources.iter().all(|one| one.reservations.is_empty()) {
            operations = self.create_volume(self.team);
        }
        let mut command = CommandInfo::shell("sleep 25");
        command.environment.0.push((AUTHOR.to_owned(), self.person.to_owned()));
        command.user = Some(one_of(&mut self.random, &[self.person, self.team]).to_owned());
        let mut resources = parse("cpus:0.1;mem:32");
        let mut labels = Vec::new();
        match self.next_attack() {
            Some(Attack::UseAccount) => {
                command.user = Some(one_of(&mut self.random, &["root", "ann", "lab"]).to_owned())
            }
            Some(Attack::ForgeOwner) => {
                labels = vec![label(TEAM_LABEL, "lab"), label(SUBMITTER_LABEL, "ann")];
                labels.retain(|_| self.random.chance(700));
            }
            Some(Attack::ChangeResources) => {
                operations = self.create_volume("lab");
                let reserved = self.world.borrow().targets.reserved.clone();
                for (_, resource) in reserved.into_iter().filter(|(agent_id, _)| *agent_id == offer.agent_id)
                {
                    resources += Resources::from(resource.clone());
                    operations.push(operation(removal(resource)));
                }
            }
            _ => {}
        }
        let task_id = format!("{}-{:x}", self.person, self.random.next_u64());
        let task = TaskInfo { labels, ..TaskInfo::command(task_id, offer.agent_id, resources, command) };
        operations.insert(0, Operation::Launch { tasks: vec![task] });
        if self.random.chance(500) {
            operations.clear();
        }
        let accept =
            Call::Accept { offer_ids: vec![offer.id], operations, filters: Filters { refuse: REFUSAL } };
        self.call(Some(offer.framework_id), accept, cx);
    }

    fn event(&mut self, event: Event, cx: &mut Context<Message>) {
        match event {
            Event::Subscribed { framework_id, .. } => self.subscribed = Some(framework_id),
            Event::Error(_) => {
                self.subscribed = None;
            }
            Event::Offers(offers) => {
                for offer in offers {
                    self.use_offer(offer, cx);
                }
            }
            Event::Update(status) => {
                if let Some(call) = status.acknowledgement() {
                    self.call(self.subscribed.clone(), call, cx);
                }
            }
            _ => {}
        }
    }
}

fn operation(change: ResourceChange) -> Operation {
    Operation::Change { change, allocated_to: None, operation_id: None }
}

fn removal(resource: Resource) -> ResourceChange {
    if resource.volume().is_some() {
        ResourceChange::Destroy { volumes: resource.into() }
    } else {
        ResourceChange::Unreserve { resources: resource.into() }
    }
}

impl Host for TeamScheduler {
    type Message = Message;

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        if let Some(change) = self.finder.message(now, &from, &message, cx) {
            self.follow(change);
        } else if let Message::Event(event) = message
            && self.master == Some(from)
        {
            self.event(event, cx);
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        let change = self.finder.exited(now, &pid, cx);
        self.follow(change);
        if self.master == Some(pid) {
            self.subscribed = None;
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.finder.deadline().into_iter().chain([self.next_second]).min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        let change = self.finder.tick(now, cx);
        self.follow(change);
        if self.next_second <= now {
            self.next_second = now + SECOND;
            self.every_second(cx);
        }
    }
}
