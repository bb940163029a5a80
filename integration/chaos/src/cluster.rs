//! The hosts and the daemons of a cluster. They have default flags, and therefore use TLS.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::masters::{MasterStatus, MemberRole};
use comparison::{AGENT_RESOURCES, HostNumber, RequestFailure};
use programs::RECORDER_VARIABLE;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::http::Method;

use crate::daemon::{LabDaemon, LabRole};
use crate::host::{LabHost, create_network};
use crate::requests::MasterAnswer;
use crate::seed::Toolkit;
use crate::system::output_of;

/// The positions of the agents among the daemons, and of their hosts among all hosts.
pub(crate) const AGENTS: Range<usize> = 0..HostNumber::ALL.len();
/// Time for a command that the operator repeats after a failure. A longer one would delay the repair of other faults.
pub(crate) const SHORT_COMMAND: Duration = Duration::from_secs(8);
/// Time for a command that must succeed.
pub(crate) const LONG_COMMAND: Duration = Duration::from_secs(180);

/// Returns the position of a host, and of its agent.
pub(crate) fn position(host: HostNumber) -> usize {
    usize::from(host.0 - 1)
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum MasterLayout {
    Single,
    ThreeApart,
    BesideAgents,
}

#[derive(Deserialize)]
struct ListedAgents {
    slaves: Vec<LabAgentEntry>,
}

#[derive(Deserialize)]
pub(crate) struct LabAgentEntry {
    pub(crate) id: String,
    pub(crate) hostname: String,
    active: bool,
    #[serde(default)]
    pub(crate) deactivated: bool,
}

pub(crate) struct LabCluster {
    pub(crate) root: PathBuf,
    pub(crate) tools: Toolkit,
    pub(crate) hosts: Vec<LabHost>,
    /// The agents, and then the masters.
    pub(crate) daemons: Vec<LabDaemon>,
    /// The ID of each master. A removed master cannot return with its old one.
    ids: Vec<usize>,
    /// The agents that have yet to trust the masters' new authority.
    pub(crate) distrustful: BTreeSet<usize>,
    /// The master that gets the requests. After a failure, further requests fail at once until the next search.
    leader: Cell<Option<usize>>,
}

impl LabCluster {
    /// Boots the hosts, but starts no daemon.
    pub(crate) fn new(
        root: &Path,
        cgroup_prefix: &str,
        layout: MasterLayout,
        tools: &Toolkit,
    ) -> Result<Self> {
        let master_hosts = match layout {
            MasterLayout::Single => AGENTS.end..AGENTS.end + 1,
            MasterLayout::ThreeApart => AGENTS.end..AGENTS.end + 3,
            MasterLayout::BesideAgents => AGENTS,
        };
        let names = HostNumber::ALL.iter().map(HostNumber::to_string).chain((1..).map(|id| format!("m{id}")));
        let hosts = names.zip(1..).map(|(name, number)| LabHost::new(root, cgroup_prefix, name, number));
        let mut hosts: Vec<_> = hosts.take(master_hosts.end).collect();
        let ids = Vec::from_iter(1..=master_hosts.len());
        let agents = AGENTS.map(|host| LabDaemon::new(LabRole::Agent, &hosts, host, &tools.program));
        let masters = master_hosts.map(|host| LabDaemon::new(LabRole::Master, &hosts, host, &tools.program));
        let daemons = agents.chain(masters).collect::<Result<_>>()?;
        create_network(root, &hosts)?;
        hosts.iter_mut().try_for_each(LabHost::power_on)?;
        let mut cluster = Self {
            root: root.to_owned(),
            tools: tools.clone(),
            hosts,
            daemons,
            ids,
            distrustful: BTreeSet::new(),
            leader: Cell::default(),
        };
        cluster.configure();
        Ok(cluster)
    }

    pub(crate) fn recorder_socket(&self) -> PathBuf {
        self.root.join("recorder")
    }

    /// Returns the positions of the masters among the daemons.
    pub(crate) fn masters(&self) -> Range<usize> {
        AGENTS.end..self.daemons.len()
    }

    pub(crate) fn id_of(&self, master: usize) -> usize {
        self.ids[master - AGENTS.end]
    }

    pub(crate) fn assign_new_id(&mut self, master: usize) {
        self.ids[master - AGENTS.end] += self.ids.len();
        self.configure();
    }

    /// Returns the entry of a master in `--peers`.
    pub(crate) fn member(&self, master: usize) -> String {
        format!("{}={}", self.id_of(master), self.daemons[master].address)
    }

    fn master_addresses(&self) -> String {
        Vec::from_iter(self.masters().map(|master| self.daemons[master].address.as_str())).join(",")
    }

    /// Sets the usual flags for the next start of each daemon.
    pub(crate) fn configure(&mut self) {
        let peers = Vec::from_iter(self.masters().map(|master| self.member(master))).join(",");
        for master in self.masters() {
            self.daemons[master].flags =
                vec![format!("--id={}", self.id_of(master)), format!("--peers={peers}")];
        }
        for agent in AGENTS {
            self.daemons[agent].flags = vec![
                format!("--master={}", self.master_addresses()),
                format!("--resources={AGENT_RESOURCES}"),
                format!("--runtime_dir={}", self.hosts[agent].runtime_dir().display()),
                format!("--cgroups_root={}", self.hosts[agent].cgroup),
                format!(
                    "--executor_environment_variables={RECORDER_VARIABLE}={}",
                    self.recorder_socket().display()
                ),
            ];
        }
    }

    pub(crate) fn host_of(&self, daemon: usize) -> &LabHost {
        &self.hosts[self.daemons[daemon].host]
    }

    pub(crate) fn is_reachable(&self, daemon: usize) -> bool {
        self.daemons[daemon].is_running() && self.host_of(daemon).is_reachable()
    }

    pub(crate) fn start(&mut self, daemon: usize) -> Result<()> {
        let daemon = &mut self.daemons[daemon];
        daemon.start(&self.hosts[daemon.host], &self.tools.libfaketime)
    }

    pub(crate) fn power_off(&mut self, host: usize) -> Result<()> {
        self.hosts[host].power_off()?;
        self.daemons.iter_mut().filter(|daemon| daemon.host == host).try_for_each(LabDaemon::kill)
    }

    pub(crate) fn power_on(&mut self, host: usize) -> Result<()> {
        self.hosts[host].power_on()?;
        let mut daemons = self.daemons.iter_mut().filter(|daemon| daemon.host == host);
        daemons.try_for_each(|daemon| daemon.start(&self.hosts[host], &self.tools.libfaketime))
    }

    /// Copies the disks for a diagnosis, because they vanish with the namespaces.
    pub(crate) fn save_disks(&self) -> Result<()> {
        self.daemons.iter().try_for_each(|daemon| daemon.save_disk("work"))
    }

    /// Sends a request to a master from its own host, even if that host is cut off.
    pub(crate) fn send_to(
        &self,
        master: usize,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<MasterAnswer, RequestFailure> {
        let daemon = &self.daemons[master];
        let client = self.host_of(master).client.get().filter(|_| daemon.is_running());
        client.ok_or(RequestFailure::Unavailable)?.send(
            method,
            &format!("http://{}{path}", daemon.address),
            body,
        )
    }

    fn status_of(&self, master: usize) -> Result<MasterStatus, RequestFailure> {
        self.send_to(master, Method::GET, api::masters::STATUS, "")?.parse()
    }

    /// Searches for the newest leader that users can reach.
    pub(crate) fn find_leader(&self) -> Result<usize, RequestFailure> {
        let reachable = self.masters().filter(|master| self.is_reachable(*master));
        let statuses = reachable.filter_map(|master| Some((master, self.status_of(master).ok()?)));
        let leaders = statuses.filter(|(_, status)| status.leader == Some(status.id));
        self.leader.set(leaders.max_by_key(|(_, status)| status.term).map(|(master, _)| master));
        self.known_leader()
    }

    pub(crate) fn known_leader(&self) -> Result<usize, RequestFailure> {
        self.leader.get().filter(|master| self.is_reachable(*master)).ok_or(RequestFailure::Unavailable)
    }

    pub(crate) fn send(
        &self,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<MasterAnswer, RequestFailure> {
        let result = self.send_to(self.known_leader()?, method, path, body);
        if matches!(result, Err(RequestFailure::Unavailable)) {
            self.leader.set(None);
        }
        result
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestFailure> {
        self.send(Method::GET, path, "")?.parse()
    }

    /// Runs a command of Meseta on the host of a daemon.
    pub(crate) fn run_beside(&self, daemon: usize, limit: Duration, arguments: &[&str]) -> Result<()> {
        let mut command = self.host_of(daemon).enter()?;
        command.args(["timeout", "--verbose", &limit.as_secs().to_string()]);
        output_of(command.arg(&self.daemons[daemon].program).args(arguments))?;
        Ok(())
    }

    /// Runs an administrator's command on the host of the leader.
    pub(crate) fn administer(&self, limit: Duration, arguments: &[&str]) -> Result<()> {
        let leader = self.find_leader()?;
        let masters = format!("--master={},{}", self.daemons[leader].address, self.master_addresses());
        self.run_beside(leader, limit, &[arguments, &[&masters]].concat())
    }

    pub(crate) fn listed_agents(&self) -> Result<Vec<LabAgentEntry>, RequestFailure> {
        Ok(self.read::<ListedAgents>("/slaves")?.slaves)
    }

    pub(crate) fn check_agents(&self) -> Result<()> {
        let listed = self.listed_agents()?;
        for agent in AGENTS {
            let name = &self.hosts[agent].name;
            let is_listed = listed.iter().any(|one| one.hostname == *name && (one.active || one.deactivated));
            ensure!(is_listed && self.is_reachable(agent), "the agent on {name} is not connected");
        }
        Ok(())
    }

    /// Checks that all agents accept tasks. While an agent is deactivated, the list does not show whether it is connected.
    pub(crate) fn check_activity(&self) -> Result<()> {
        let listed = self.listed_agents()?;
        for LabHost { name, .. } in &self.hosts[AGENTS] {
            let is_active = listed.iter().any(|one| one.hostname == *name && one.active && !one.deactivated);
            ensure!(is_active, "the agent on {name} is not active");
        }
        Ok(())
    }

    /// Checks that all masters vote and follow one leader, and that all agents are connected.
    pub(crate) fn check_nodes(&self) -> Result<()> {
        let leader = self.status_of(self.find_leader()?)?;
        let voters = leader.masters.iter().filter(|member| member.role != MemberRole::Learner).count();
        ensure!(
            voters == self.ids.len() && leader.change.is_none(),
            "{voters} masters vote: {:?}",
            leader.change
        );
        for master in self.masters() {
            let name = &self.daemons[master].name;
            ensure!(self.is_reachable(master), "{name} is unreachable");
            let status = self.status_of(master).with_context(|| format!("{name} has no status"))?;
            ensure!(status.leader == leader.leader && status.applied >= leader.commit, "{name} lags");
        }
        self.check_agents()
    }
}
