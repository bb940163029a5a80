//! The machine together with the HTTP clients that wait for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use access::{SharedPolicy, Subject, TimeShares};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use libactor::panics::contain;
use libactor::sync::lock;
use libactor::turns::Turn;
use libactor::{Machine, RequestId, Time};
use tokio::sync::oneshot;

use super::JobsConfig;
use super::logins::HolderIndex;
use super::watches::{WaitingWatch, WaitingWatches};
use crate::core::limits::DECODED_JOBS_PER_TURN;
use crate::core::{
    CertificateCondition, CertificateNeeds, Input, Jobs, MasterContact, Output, SchedulerPanic,
};
use crate::http::{Adapter, Caller, Errand, ErrandReply, client_error, subject_of};

pub(super) enum ServerInput {
    Core(Input),
    /// The shared policy is another one. It does not travel here, so that an old one never follows a newer one.
    PolicyChanged,
    /// The masters have other addresses or another authority.
    Contact(MasterContact),
    /// A secret was set or removed.
    Secrets(Arc<crate::core::SecretIndex>),
    /// Asks for the certificates that the routes need.
    ListCertificates(oneshot::Sender<CertificateNeeds>),
    /// The result of a review of the certificates.
    Certificates {
        conditions: BTreeMap<String, CertificateCondition>,
        authority: Option<String>,
    },
    /// A request of Meseta's own API.
    Native(Errand),
    /// A request for the adapter at a position of [`JobsConfig::adapters`].
    Adapted {
        adapter: usize,
        request: Box<HttpRequest>,
        client: oneshot::Sender<HttpResponse>,
    },
    /// A request, with the place that its client occupies until the scheduler has handled it.
    InTurn {
        request: Box<ServerInput>,
        turn: Turn<Option<String>>,
    },
}

pub(super) struct JobsServer {
    pub(super) jobs: Jobs,
    pub(super) holders: Arc<Mutex<HolderIndex>>,
    policy: SharedPolicy,
    time_shares: TimeShares,
    courier: Arc<crate::delivery::Courier>,
    address: SocketAddr,
    adapters: Vec<Box<dyn Adapter>>,
    pub(super) watches: WaitingWatches,
    /// Responses that wait until the state that they show is durable.
    responses: BTreeMap<RequestId, ErrandReply>,
    last_request: u64,
    /// The panic after which this machine must be discarded.
    pub(super) panic: Option<SchedulerPanic>,
}

impl JobsServer {
    pub(super) fn new(
        mut jobs: Jobs,
        config: &JobsConfig,
        address: SocketAddr,
        time_shares: TimeShares,
    ) -> Self {
        jobs.set_policy(&config.policy.current());
        jobs.settings.output_time = config.output_time;
        jobs.settings.defaults = config.defaults;
        jobs.settings.default_role.clone_from(&config.default_role);
        jobs.settings.default_user.clone_from(&config.default_user);
        jobs.settings.delivery_abilities = config.courier.abilities();
        Self {
            holders: Arc::new(Mutex::new(HolderIndex::of(&jobs))),
            jobs,
            policy: config.policy.clone(),
            time_shares,
            courier: config.courier.clone(),
            address,
            adapters: config.adapters.iter().map(|factory| (factory.create)()).collect(),
            watches: WaitingWatches::default(),
            responses: BTreeMap::new(),
            last_request: 0,
            panic: None,
        }
    }

    /// Runs an errand, or lets it wait for a change of its job.
    fn attend(&mut self, mut errand: Errand, since: Time, now: Time, out: &mut Vec<Output>) {
        let waited = now.since(since);
        let remaining = match contain(|| errand.remaining_wait(&self.jobs, waited)) {
            Ok(remaining) => remaining,
            Err(panic) => return report_panic(errand.on_panic.take(), &panic.message),
        };
        if let Some(remaining) = remaining {
            self.watches.add(&mut self.jobs, WaitingWatch { errand, since }, now + remaining);
            return;
        }
        let responds_at_once = errand.timing.responds_at_once;
        let on_panic = errand.on_panic.take();
        let subject = errand.subject.clone();
        let run = |server: &mut Self| {
            errand.run(&mut server.jobs, &server.policy.current(), Some(server.courier.clone()))
        };
        let delivery = match self.contain_request(now, &subject, run) {
            Ok(delivery) => delivery,
            Err(panic) => return report_panic(on_panic, &panic.message),
        };
        if responds_at_once {
            delivery();
        } else {
            self.deliver_when_durable(delivery, now, out);
        }
    }

    /// Runs a request. The machine survives its panic if the request has changed nothing, so that
    /// a client cannot restart the scheduler again and again with a query or with an invalid job.
    fn contain_request<T>(
        &mut self,
        now: Time,
        subject: &Subject,
        request: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, SchedulerPanic> {
        let edits = self.jobs.at(now).edits();
        let time_shares = self.time_shares.clone();
        time_shares.measure(subject, || contain(|| request(self))).map_err(|panic| {
            let panic = self.jobs.describe_panic(&panic, now);
            if self.jobs.edits() != edits {
                self.panic = Some(panic.clone());
            }
            panic
        })
    }

    fn deliver_when_durable(&mut self, delivery: ErrandReply, now: Time, out: &mut Vec<Output>) {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        self.responses.insert(id, delivery);
        self.jobs.handle(now, Input::Confirm(id), out);
    }

    /// Executes the outputs for HTTP clients.
    fn serve_clients(&mut self, out: &[Output]) {
        for output in out {
            if let Output::Notify(event) = output {
                for adapter in &mut self.adapters {
                    self.jobs.focus.try_view(|| adapter.publish(&self.jobs, &self.policy.current(), event));
                }
            } else if let Output::Persist(changes) = output {
                lock(&self.holders).apply(&self.jobs, changes);
            } else if let Output::Durable(id) = output
                && let Some(delivery) = self.responses.remove(id)
            {
                delivery();
            }
        }
    }
}

fn report_panic(client: Option<oneshot::Sender<String>>, message: &str) {
    if let Some(client) = client {
        // An error means that the client has left.
        drop(client.send(client_error(message)));
    }
}

impl Machine for JobsServer {
    type Input = ServerInput;
    type Output = Output;

    fn handle(&mut self, now: Time, input: ServerInput, out: &mut Vec<Output>) {
        let earlier = out.len();
        match input {
            ServerInput::Core(input) => self.jobs.handle(now, input, out),
            ServerInput::PolicyChanged => self.jobs.at(now).set_policy(&self.policy.current()),
            ServerInput::Contact(contact) => self.jobs.at(now).set_contact(contact),
            ServerInput::Secrets(secrets) => self.jobs.at(now).set_secrets(secrets),
            // An error means that the term is ending.
            ServerInput::ListCertificates(manager) => {
                drop(manager.send(self.jobs.at(now).certificate_needs()))
            }
            ServerInput::Certificates { conditions, authority } => {
                self.jobs.routing.ingress.record_certificates(conditions, authority);
            }
            ServerInput::InTurn { request, turn: _turn } => return self.handle(now, *request, out),
            ServerInput::Native(mut errand) => {
                let policy = self.policy.current();
                let subject = errand.subject.clone();
                match self
                    .contain_request(now, &subject, |server| errand.resolve_watch(&mut server.jobs, &policy))
                {
                    Ok(()) => self.attend(errand, now, now, out),
                    Err(panic) => report_panic(errand.on_panic.take(), &panic.message),
                }
            }
            ServerInput::Adapted { adapter, request, client } => {
                let respond = |server: &mut Self| {
                    let policy = server.policy.current();
                    let mut caller = Caller::new(&mut server.jobs, &policy, subject_of(&request));
                    caller.courier = Some(server.courier.clone());
                    server.adapters[adapter].respond(caller, &request, server.address)
                };
                // A failure to send means that the client has left.
                match self.contain_request(now, &subject_of(&request), respond) {
                    Ok(response) => {
                        self.deliver_when_durable(Box::new(move || drop(client.send(response))), now, out)
                    }
                    Err(panic) => {
                        let text = client_error(&panic.message);
                        drop(client.send(HttpResponse::text(StatusCode::INTERNAL_SERVER_ERROR, text)));
                    }
                }
            }
        }
        self.serve_clients(&out[earlier..]);
    }

    fn deadline(&self) -> Option<Time> {
        if !self.jobs.tables().have_all_jobs() {
            return Some(Time::default());
        }
        let of_adapters = self.adapters.iter().filter_map(|adapter| adapter.deadline());
        of_adapters.chain(self.watches.deadline()).chain(self.jobs.deadline()).min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        let earlier = out.len();
        for adapter in &mut self.adapters {
            adapter.tick(now);
        }
        self.jobs.tick(now, out);
        self.jobs.decode_jobs(DECODED_JOBS_PER_TURN);
        for WaitingWatch { errand, since } in self.watches.take_affected(&mut self.jobs, now) {
            if self.panic.is_none() && !errand.is_abandoned() {
                self.attend(errand, since, now, out);
            }
        }
        self.serve_clients(&out[earlier..]);
    }

    fn check(&self) {
        self.jobs.check();
        self.watches.check();
    }
}
