//! The simulated scheduler of jobs: its machine, one session, and the store in the real replicas. As in a
//! master's process, it starts from the store again whenever the leader changes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use api::cluster::ClusterQuery;
use api::job_file::JobId;
use driver::DriverEvent;
use jobs::core::{DeliveryFailure, Input, Jobs, Output, Requester, Submission};
use jobs::storage::{PREFIX, RecordStorage};
use libactor::detect::Leader;
use libactor::sim::{Context, Host, Incarnation};
use libactor::{Machine, Pid, Random, RequestId, Time};
use protocol::FrameworkId;
use protocol::store::{StoreEntry, Transaction};
use registry::replication::{self, MembersRequest, ReplicaResponse};
use registry::{ADMINISTRATORS, State, StoreWrite};
use scheduler_driver::core::{self as session, Session, SessionConfig};

use super::Message;
use super::leader_finder::{LeaderChange, LeaderFinder, MasterAddresses};
use super::teams::{TeamsWorld, use_jobs};
use super::testbed;

/// Request IDs from this one on belong to the scheduler of jobs.
pub(super) const FIRST_REQUEST: u64 = 1 << 63;
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

pub(super) fn address() -> Pid {
    "jobs@10.0.2.1:6000".parse().expect("address must be valid")
}

/// The surroundings of the scheduler, which outlive its process.
#[derive(Debug, Default)]
pub struct JobsWorld {
    /// Job files with their times. A user repeats the first one until it is acknowledged.
    pub files: VecDeque<(Time, Submission)>,
    /// Number of the files that have left `files`, and thus the number of the first one there.
    pub acknowledged_files: u64,
    /// The attached job whose client renews the lease once a second, whenever a scheduler runs.
    pub renewed: Option<JobId>,
    /// Present in a testbed, whose users send requests instead, and whose store loses no responses.
    pub programs: Option<testbed::SharedWorld>,
    /// Number of starts from the store.
    pub terms: u64,
    /// Number of seconds in which a scheduler has run without some of its waiting jobs.
    pub partial_seconds: u64,
    /// The jobs of which a webhook has accepted an event. It fails at random.
    pub notified: BTreeSet<JobId>,
    /// The requests for single array tasks, and the rows of ended ones.
    pub parts: super::job_parts::JobParts,
    /// The load and the secret of a service, which are reported once a second.
    pub services: Option<Rc<RefCell<super::service_inputs::ServiceInputs>>>,
    /// The teams whose people send requests once a second.
    pub teams: Option<Rc<RefCell<TeamsWorld>>>,
}

impl JobsWorld {
    /// Removes the file with this number, unless the response to an earlier repetition has done so.
    fn acknowledge_file(&mut self, number: u64) {
        if number == self.acknowledged_files {
            self.files.pop_front();
            self.acknowledged_files += 1;
        }
    }
}

/// Reads the records of the scheduler from a registry.
fn stored_entries(state: &State) -> Vec<StoreEntry> {
    let page = state.store.get(ADMINISTRATORS).map(|keys| keys.list(PREFIX, "")).unwrap_or_default();
    assert!(!page.more, "the records must fit into a page");
    page.entries
}

/// The process of the scheduler.
#[derive(Debug)]
pub struct JobsHost {
    world: Rc<RefCell<JobsWorld>>,
    finder: LeaderFinder,
    leader: Option<Leader>,
    random: Random,
    term: Option<(Jobs, RecordStorage)>,
    session: Option<(FrameworkId, Session)>,
    /// The pending request to the store, with its deadline.
    request: Option<(RequestId, Time)>,
    next_second: Time,
    /// Number of the waiting jobs that are decoded in the next second. It doubles each time.
    portion: usize,
    /// The position in the master's changes of the cluster. Absent until the first update of a term.
    cursor: Option<String>,
    next_query: Time,
    /// The responses to users that wait for a write.
    responses: BTreeMap<RequestId, Message>,
}

impl JobsHost {
    pub(super) fn new(
        world: Rc<RefCell<JobsWorld>>,
        masters: &MasterAddresses,
        incarnation: Incarnation,
    ) -> Self {
        let finder = LeaderFinder::new(masters, false, incarnation.seed, incarnation.started_at);
        let random = Random::new(!incarnation.seed);
        Self {
            world,
            finder,
            leader: None,
            random,
            term: None,
            session: None,
            request: None,
            next_second: incarnation.started_at,
            portion: 1,
            cursor: None,
            next_query: incarnation.started_at,
            responses: BTreeMap::new(),
        }
    }

    /// Returns the machine, while a term lasts.
    pub fn machine(&self) -> Option<&Jobs> {
        self.term.as_ref().map(|(jobs, _)| jobs)
    }

    /// Returns the machine if it belongs to this leader and no write is pending, so that the API would show its state.
    pub(super) fn durable_machine(&self, master: &Pid) -> Option<&Jobs> {
        let is_current = self.leader.as_ref().is_some_and(|leader| leader.pid == *master);
        self.machine().filter(|_| is_current && self.serves_requests() && self.request.is_none())
    }

    fn serves_requests(&self) -> bool {
        self.cursor.is_some() && self.machine().is_some_and(|jobs| jobs.tables().have_all_jobs())
    }

    /// Passes the secrets of a testbed to the machine.
    fn follow_secrets(&mut self) {
        if let Some(world) = &self.world.borrow().programs
            && let Some((jobs, _)) = &mut self.term
        {
            jobs.set_secrets(world.borrow().secrets.index());
        }
    }

    fn serve(&mut self, now: Time, number: u64, path: &str, body: String, cx: &mut Context<Message>) {
        self.follow_secrets();
        let serves_requests = self.serves_requests();
        let Some((jobs, _)) = self.term.as_mut().filter(|_| serves_requests) else { return };
        let result = testbed::respond(jobs.at(now), path, body);
        self.responses.insert(RequestId(number), Message::ApiResponse { number, result });
        self.step(now, Some(Input::Confirm(RequestId(number))), cx);
    }

    fn end_term(&mut self) {
        self.responses.clear();
        self.term = None;
        self.cursor = None;
        self.session = None;
        self.request = None;
    }

    fn follow(&mut self, change: LeaderChange) {
        if let Some(leader) = change {
            self.leader = leader;
            self.end_term();
        }
    }

    fn ask(&mut self, now: Time, request: MembersRequest, cx: &mut Context<Message>) {
        let Some(leader) = &self.leader else { return };
        let replica =
            format!("{}@{}", replication::NAME, leader.pid.address()).parse().expect("address must be valid");
        let id = RequestId(self.random.next_u64() | FIRST_REQUEST);
        self.request = Some((id, now + STORE_TIMEOUT));
        cx.send(&replica, Message::MembershipRequest { id, request });
    }

    fn query_cluster(&mut self, now: Time, cx: &mut Context<Message>) {
        self.next_query = now + self.machine().map_or(SECOND, Jobs::cluster_interval);
        if let Some((leader, jobs)) = self.leader.as_ref().zip(self.machine()) {
            let query =
                ClusterQuery { framework_id: jobs.own_framework().cloned(), after: self.cursor.clone() };
            cx.send(&leader.pid, Message::ClusterQuery(query));
        }
    }

    fn write(&mut self, now: Time, transaction: Transaction, cx: &mut Context<Message>) {
        self.ask(
            now,
            MembersRequest::WriteStore(StoreWrite {
                owner: ADMINISTRATORS.into(),
                quota: u64::MAX,
                transaction,
            }),
            cx,
        );
    }

    fn responded(&mut self, now: Time, response: ReplicaResponse, cx: &mut Context<Message>) {
        let is_reliable = self.world.borrow().programs.is_some();
        match (response, &mut self.term) {
            (ReplicaResponse::Registry(state), _) => {
                let (storage, tables) = RecordStorage::load_running(stored_entries(&state));
                assert!(tables.are_readable(), "the records must be readable");
                self.portion = 1;
                self.world.borrow_mut().parts.load(&state);
                self.term =
                    Some((Jobs::recover(tables, 86_400 * SECOND, self.random.next_u64(), now), storage));
                self.world.borrow_mut().terms += 1;
                self.follow_secrets();
                self.query_cluster(now, cx);
            }
            // Some responses are lost, so that the scheduler fails between a write and its effects.
            (ReplicaResponse::Written(Ok(revision)), Some((_, storage)))
                if is_reliable || !self.random.chance(20) =>
            {
                match (storage.committed(revision), storage.bytes()) {
                    (Some(transaction), _) => self.write(now, transaction, cx),
                    (None, bytes) => {
                        self.world.borrow_mut().parts.finish_write();
                        self.step(now, Some(Input::Persisted { bytes }), cx);
                    }
                }
            }
            _ => self.end_term(),
        }
    }

    /// Feeds the machine, or without an input lets it tick.
    fn step(&mut self, now: Time, input: Option<Input>, cx: &mut Context<Message>) {
        // A check takes longer than the step, so a testbed has one only for each write.
        let is_checked =
            self.world.borrow().programs.is_none() || matches!(input, Some(Input::Persisted { .. }));
        let outputs = self.term.as_mut().map(|(jobs, _)| advance(jobs, now, input));
        if let Some(jobs) = self.machine().filter(|_| is_checked) {
            jobs.check();
        }
        for output in outputs.into_iter().flatten() {
            match output {
                Output::Persist(changes) => {
                    self.world.borrow_mut().parts.start_write(&changes);
                    let transaction =
                        self.term.as_mut().expect("outputs must belong to a term").1.write(changes);
                    self.write(now, transaction, cx);
                }
                Output::Subscribe(framework) => {
                    let id = framework.id.clone().expect("the machine must choose the ID");
                    let suppressed_roles = framework.roles.clone();
                    let seed = self.random.next_u64();
                    let config = SessionConfig {
                        framework,
                        implicit_acknowledgements: false,
                        reconciles: false,
                        is_elected: false,
                        suppressed_roles,
                        offer_constraints: Default::default(),
                        seed,
                    };
                    self.session = Some((id, Session::new(config)));
                    self.drive(now, Some(session::Input::Start), cx);
                    self.drive(now, Some(session::Input::MasterDetected { master: self.leader.clone() }), cx);
                }
                Output::Call(call) => self.drive(now, Some(session::Input::Call(call)), cx),
                Output::Durable(id) if self.responses.contains_key(&id) => {
                    let response = self.responses.remove(&id).expect("the response must wait");
                    cx.send(&super::operator::address(), response);
                }
                Output::Durable(RequestId(number)) => self.world.borrow_mut().acknowledge_file(number),
                Output::Teardown => {
                    assert!(self.world.borrow().programs.is_some(), "the framework must stay");
                    self.drive(now, Some(session::Input::Stop { failover: false }), cx);
                    self.session = None;
                }
                Output::Disk(_) => panic!("the simulated jobs have no network disks"),
                Output::Deliver(notification) => {
                    let result = if self.random.chance(200) {
                        Err(DeliveryFailure { reason: "down".to_owned(), rejects_content: false })
                    } else {
                        self.world
                            .borrow_mut()
                            .notified
                            .extend(notification.events.into_iter().filter_map(|event| event.job));
                        Ok(())
                    };
                    self.step(now, Some(Input::Delivered(notification.receiver, result)), cx);
                }
                Output::Notify(_) => {}
            }
        }
    }

    /// Feeds the session, or without an input lets it tick.
    fn drive(&mut self, now: Time, input: Option<session::Input>, cx: &mut Context<Message>) {
        let Some((id, session)) = &mut self.session else { return };
        let id = id.clone();
        let outputs = advance(session, now, input);
        session.check();
        for output in outputs {
            match output {
                session::Output::Link { pid } => cx.link(&pid),
                session::Output::Unlink { pid } => cx.unlink(&pid),
                session::Output::Send { to, call } => cx.send(&to, Message::Scheduler(call)),
                session::Output::Callback(callback) => {
                    self.step(now, Some(Input::Driver(id.clone(), callback)), cx);
                    self.drive(now, Some(DriverEvent::CallbackReturned.into()), cx);
                }
                session::Output::SaveId(_) | session::Output::Failed(_) => {}
                session::Output::Terminate(_) => self.session = None,
            }
        }
    }

    fn every_second(&mut self, now: Time, cx: &mut Context<Message>) {
        if self.request.is_some_and(|(_, deadline)| deadline <= now) {
            self.end_term();
        }
        if self.term.is_none() && self.request.is_none() {
            self.ask(now, MembersRequest::Registry, cx);
        }
        if self.cursor.is_none() {
            return;
        }
        self.follow_secrets();
        let file = self.world.borrow().files.front().cloned();
        let number = self.world.borrow().acknowledged_files;
        let Some((jobs, _)) = &mut self.term else { return };
        if let Some(name) = &self.world.borrow().renewed
            && jobs.is_active(name)
        {
            jobs.at(now).renew(name).expect("the job must have a lease");
        }
        // Small and slow portions let messages and faults reach a machine with incomplete tables.
        if !jobs.tables().have_all_jobs() {
            jobs.at(now).decode_jobs(self.portion);
            assert!(jobs.tables().are_readable(), "the records must be readable");
            self.portion *= 2;
            self.world.borrow_mut().partial_seconds += 1;
            return;
        }
        if let Some(inputs) = &self.world.borrow().services {
            inputs.borrow_mut().act(jobs.at(now), self.world.borrow().terms);
        }
        if let Some(teams) = &self.world.borrow().teams {
            use_jobs(jobs.at(now), &mut teams.borrow_mut(), &mut self.random);
        }
        self.world.borrow_mut().parts.act(jobs.at(now));
        if let Some((_, mut submission)) = file.filter(|(at, _)| *at <= now) {
            if jobs
                .tables()
                .find_current(&submission.spec.name)
                .is_none_or(|version| version.spec != submission.spec)
            {
                let variables = [("INHERITED".to_owned(), "password".to_owned())].into();
                let environment = submission
                    .spec
                    .task
                    .is_shared()
                    .then_some(api::jobs::SubmitterEnvironment { variables, ..Default::default() });
                submission.inherit(environment, jobs.digest_key).expect("the environment must be valid");
                jobs.at(now).submit(vec![submission], Requester::SCHEDULER).expect("the file must be valid");
                self.world.borrow_mut().parts.act(jobs);
            }
            self.step(now, Some(Input::Confirm(RequestId(number))), cx);
        }
    }
}

fn advance<M: Machine>(machine: &mut M, now: Time, input: Option<M::Input>) -> Vec<M::Output> {
    let mut out = Vec::new();
    match input {
        Some(input) => machine.handle(now, input, &mut out),
        None => machine.tick(now, &mut out),
    }
    out
}

impl Host for JobsHost {
    type Message = Message;

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        if let Some(change) = self.finder.message(now, &from, &message, cx) {
            return self.follow(change);
        }
        match message {
            Message::Event(event) => self.drive(now, Some(session::Input::Master { from, event }), cx),
            Message::ClusterChanges { query, changes } => {
                let is_leader = self.leader.as_ref().is_some_and(|leader| leader.pid == from);
                if is_leader && self.term.is_some() && query.after == self.cursor {
                    self.cursor = Some(changes.cursor.clone());
                    self.step(now, Some(Input::Cluster(*changes)), cx);
                }
            }
            Message::MembershipResponse { id, response } => {
                if self.request.take_if(|(pending, _)| *pending == id).is_some() {
                    self.responded(now, response, cx);
                }
            }
            Message::ApiRequest { number, path, body } => self.serve(now, number, path, body, cx),
            other => panic!("the scheduler of jobs does not accept {other:?}"),
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        let change = self.finder.exited(now, &pid, cx);
        self.follow(change);
        self.drive(now, Some(session::Input::Exited { pid }), cx);
    }

    fn deadline(&self) -> Option<Time> {
        let of_session = self.session.as_ref().and_then(|(_, session)| session.deadline());
        // As in the real shell, the machine starts with its first update.
        let of_machine = self.cursor.as_ref().and(self.machine()).and_then(Jobs::deadline);
        [Some(self.next_second), Some(self.next_query), self.finder.deadline(), of_session, of_machine]
            .into_iter()
            .flatten()
            .min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        let change = self.finder.tick(now, cx);
        self.follow(change);
        if self.next_second <= now {
            self.next_second = now + SECOND;
            self.every_second(now, cx);
        }
        self.drive(now, None, cx);
        if self.cursor.is_some() && self.machine().and_then(Jobs::deadline).is_some_and(|due| due <= now) {
            self.step(now, None, cx);
        }
        if self.next_query <= now {
            self.query_cluster(now, cx);
        }
    }
}
