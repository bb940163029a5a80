//! The network of a job that names none, and the clients that can connect to its ports.
//!
//! A service joins the network `cluster`, and so does a job that may be its client. All other jobs stay in the network
//! of their host, where they start faster. The choice is stored in the job, and its updates retain it.
//!
//! In a stored job, an absent network thus always means that of the host. A batch job may be a client if it belongs
//! to an application, shares a segment with a service of its team, or mentions `meseta.internal`. Other batch jobs do
//! not join, because a network of their own also takes away the host's `localhost`. Names in the host's network would
//! not help them: the rules could not tell the tasks of different teams apart there.

use std::net::Ipv4Addr;

use api::job_file::{CommandLine, JobId, JobKind, JobSpec, TaskTemplate};
use api::jobs::PortExposure;
use protocol::directory::SERVICE_DOMAIN;
use protocol::private_text::digest_of;

use super::{Admission, Submission};

/// The names that would no longer lead to the host in another network.
const LOOPBACK_NAMES: [&str; 2] = ["localhost", "127.0.0.1"];

/// Reports whether a job's description relies on the ports or the addresses of its host.
fn relies_on_host(submission: &Submission) -> bool {
    let spec = &submission.spec;
    let ports = &spec.task.ports;
    if spec.kind() != JobKind::Service {
        return spec.gang().is_some() || !ports.is_empty();
    }
    let is_pool = submission.lease.is_some();
    let counts_requests = spec.autoscale().is_some_and(|rules| rules.needs_traffic());
    let has_port_of_host = ports.iter().enumerate().any(|(index, port)| {
        if port.service_port.is_some() {
            // The agents would pass the connections on without the load balancer that has to see them.
            counts_requests || spec.task.is_routed(index)
        } else {
            port.host_port.is_some() && port.container_port.is_none()
        }
    });
    let serves_host = spec.is_on_every_agent() && ports.iter().all(|port| port.service_port.is_none());
    is_pool || serves_host || has_port_of_host
}

/// Returns the widest circle of clients that can connect to the port at an index. `is_mapped`: a running task has
/// a port of its host for it, as routes need on some agents. `local_ip` is the address of a local cluster.
pub(crate) fn exposure(
    spec: &JobSpec,
    index: usize,
    is_mapped: bool,
    local_ip: Option<Ipv4Addr>,
) -> PortExposure {
    let task = &spec.task;
    let port = &task.ports[index];
    let is_shared = spec.service().is_some_and(|service| {
        service.discovery.open_to.iter().any(|team| team != spec.name.team().as_str())
    });
    let widest =
        if is_mapped || task.needs_host_port(index) || (port.service_port.is_some() && !port.loopback) {
            PortExposure::Hosts
        } else if task.is_routed(index) {
            PortExposure::Route
        } else if port.service_port.is_some() {
            PortExposure::Loopback
        } else if is_shared {
            PortExposure::NamedTeams
        } else {
            PortExposure::Team
        };
    // In the network of the host, the program chooses its addresses itself.
    let is_confined = task.network.is_some() && local_ip.is_some_and(|ip| ip.is_loopback());
    if is_confined { widest.min(PortExposure::Loopback) } else { widest }
}

impl Admission<'_> {
    /// Chooses the network for a job whose file names none.
    pub fn choose_network(&self, submission: &mut Submission) {
        let spec = &submission.spec;
        let previous = self.continued_spec(&spec.name).map(|old| &old.task);
        if previous.is_some_and(|old| old.network == spec.task.network) {
            return;
        }
        let is_member = previous.is_some_and(TaskTemplate::joins_cluster_network);
        if let Some(old) = previous.filter(|_| !is_member) {
            let mut kept = spec.clone();
            kept.task.network.clone_from(&old.network);
            kept.task.extra_networks.clone_from(&old.extra_networks);
            if kept.validate().is_ok() {
                submission.record_fingerprint();
                submission.spec = kept;
                return;
            }
        }
        if !is_member && !self.needs_names(submission) && !self.recovery.had_joined_network(spec) {
            return;
        }
        let mut joined = submission.clone();
        joined.record_joined_network();
        if spec.task.serves_actors() {
            // The program has opened these ports for clients on any computer, and each requires a key or a token.
            for port in joined.spec.task.ports.iter_mut().filter(|port| port.route.is_none()) {
                port.on_host |= port.inner_number().is_none();
            }
        }
        joined.spec.task.join_cluster_network();
        if joined.spec.validate().is_ok() && (is_member || self.has_agents_for(&joined, submission)) {
            *submission = joined;
        }
    }

    /// Returns the job that a submission would update. An ended batch job outside of applications only lends its name.
    fn continued_spec(&self, name: &JobId) -> Option<&JobSpec> {
        let old = &self.tables.find_current(name).filter(|_| !self.tables.is_unreadable(name))?.spec;
        let is_continued =
            old.kind() != JobKind::Batch || old.application.is_some() || self.tables.is_active(name);
        is_continued.then_some(old)
    }

    fn needs_names(&self, submission: &Submission) -> bool {
        let spec = &submission.spec;
        self.policy.separates_teams()
            && !relies_on_host(submission)
            && (spec.kind() == JobKind::Service
                || spec.application.is_some()
                || self.may_be_client(submission)
                || self.is_laptop_guest(submission))
    }

    /// On a local cluster, the host's `localhost` has its owner's private servers, which an image must not reach unasked.
    fn is_laptop_guest(&self, submission: &Submission) -> bool {
        self.queue.sites.network.port_settings().local_ip.is_some()
            && submission.spec.task.image.is_some()
            && !self.mentions(submission, &LOOPBACK_NAMES)
    }

    /// The services of other teams have only full names.
    fn may_be_client(&self, submission: &Submission) -> bool {
        (self.has_neighbor(&submission.spec) || self.mentions(submission, &[SERVICE_DOMAIN]))
            && !self.mentions(submission, &LOOPBACK_NAMES)
    }

    /// Reports whether the command, a variable or a script of a job contains one of the names.
    fn mentions(&self, submission: &Submission, names: &[&str]) -> bool {
        let task = &submission.spec.task;
        let command = match &task.command {
            Some(CommandLine::Shell(line)) => std::slice::from_ref(line),
            Some(CommandLine::Words(words)) => words.as_slice(),
            None => &[],
        };
        // Nearly every exception from a proxy names `localhost`.
        let values = task
            .env
            .iter()
            .filter(|(name, _)| !name.eq_ignore_ascii_case("no_proxy"))
            .map(|(_, value)| value);
        let texts = command.iter().chain(&task.args).chain(values).chain(task.scripts.values());
        // The output of `meseta job file` has only references to private texts.
        let stored =
            |text: &str| self.tables.environments.private_text(&submission.spec.name, digest_of(text)?);
        texts
            .map(|text| submission.private_text(text).or_else(|| stored(text)).unwrap_or(text))
            .any(|text| names.iter().any(|name| text.contains(name)))
    }

    /// Reports whether a job would share a segment with a service of its team.
    fn has_neighbor(&self, spec: &JobSpec) -> bool {
        let team = spec.name.team();
        let segments = spec.segments();
        let mut services =
            self.catalog.services_in(&team, "").filter_map(|name| self.tables.active_spec(name));
        services.any(|other| other.task.joins_cluster_network() && !other.segments().is_disjoint(&segments))
    }

    /// Reports whether agents provide the network, so that it would not be the reason why a job waits.
    fn has_agents_for(&self, joined: &Submission, original: &Submission) -> bool {
        let sites = &self.queue.sites;
        if sites.fleet.all().len() == 0 {
            // The agents have not yet registered with a new leader.
            return !self.tables.subnets.is_empty();
        }
        sites.has_cluster_network()
            && (self.require_fit(joined).is_ok() || self.require_fit(original).is_err())
    }
}
