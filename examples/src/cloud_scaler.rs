//! Grows and shrinks a pool of equal agents by the demand of the queue. Two commands of the operator create and delete
//! the hosts, so the program works with any cloud. `docs/services/autoscaling.md` shows how to run it.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::job_file::{ALL_AGENTS, Constraint, Notation, PARTITION_ATTRIBUTE, Rule, attribute_words};
use api::mesos::{AgentSummary, DrainPhase};
use api::scaling::{AgentDemand, AgentNeed};
use clap::Parser;
use client::{Client, Cluster, Selection};
use protocol::notation::{ByteSize, Span};
use protocol::{AgentId, AgentInfo, Attributes, Resources};

/// The attribute that names the pool of an agent. The program never removes other agents.
const POOL_ATTRIBUTE: &str = "pool";

/// Adds agents for waiting tasks, and removes idle agents
#[derive(Parser)]
#[command(rename_all = "snake_case")]
struct PoolSettings {
    /// The masters [default: those of the meseta command]
    #[arg(long, value_delimiter = ',')]
    master: Option<Vec<String>>,
    /// Shell command that creates a host whose agent has the attributes in $AGENT_ATTRIBUTES
    #[arg(long)]
    add: String,
    /// Shell command that deletes the host $AGENT_HOST
    #[arg(long)]
    remove: String,
    /// Resources that each agent has for waiting tasks, such as 'cpus:8;mem:30000;gpus:1'
    #[arg(long)]
    resources: Resources,
    /// Attributes of each agent, which must include 'pool'
    #[arg(long, default_value = "pool:cloud")]
    attributes: Attributes,
    /// Model of the GPUs, as jobs name it
    #[arg(long, default_value = "")]
    gpu_type: String,
    /// Memory of each GPU
    #[arg(long)]
    gpu_mem: Option<ByteSize>,
    /// Maximum number of agents in the pool
    #[arg(long)]
    max_agents: u64,
    /// How long an agent must be idle before it is removed
    #[arg(long, default_value = "10m")]
    idle: Span,
    /// Interval between decisions; a task must also have waited for this long
    #[arg(long, default_value = "10s")]
    interval: Span,
    /// How long to wait for new agents, or for a drain, before exiting with an error
    #[arg(long, default_value = "15m")]
    timeout: Span,
}

struct AgentPool {
    settings: PoolSettings,
    client: Client,
    name: String,
    /// The description of an agent that `--add` would create.
    model: AgentInfo,
}

impl AgentPool {
    fn members(&self) -> Result<Vec<AgentSummary>> {
        let mut agents = self.client.summary()?.agents;
        agents.retain(|agent| {
            agent.attributes.0.get(POOL_ATTRIBUTE).map(ToString::to_string).as_ref() == Some(&self.name)
        });
        Ok(agents)
    }

    fn has_passed(&self, since: f64, span: Span) -> bool {
        let now = Duration::from_nanos(self.client.clock().now().time_of_day().as_nanos());
        now.as_secs_f64() - since >= span.0.as_secs_f64()
    }

    fn suits(&self, need: &AgentNeed) -> bool {
        let partitions = attribute_words(&self.model, PARTITION_ATTRIBUTE);
        let is_member = |name: &String| name == ALL_AGENTS || partitions.contains(name);
        let is_model = |name: &str| name.eq_ignore_ascii_case(&self.settings.gpu_type);
        (need.partitions.is_empty() || need.partitions.iter().any(is_member))
            && (partitions.is_empty() || partitions.iter().any(|name| !need.closed_partitions.contains(name)))
            && need.gpu_type.as_ref().is_none_or(|names| names.split('|').any(is_model))
            && need.gpu_mem_bytes <= self.settings.gpu_mem.map(|memory| memory.bytes())
    }

    /// Returns how many of these tasks one new agent could run.
    fn tasks_per_agent(&self, need: &AgentNeed) -> Result<u64> {
        let is_alone = need.exclusive || need.nodes > 1 || !need.ports.is_empty();
        let mut count = if is_alone { 1 } else { u64::MAX };
        for text in &need.constraints {
            let constraint = Constraint::read(text)?;
            if !constraint.admits(&self.model) {
                return Ok(0);
            }
            if let Rule::MaxPer(max) = constraint.rule {
                count = count.min(max as u64);
            }
        }
        let size: Resources = need.resources.all.parse()?;
        for resource in size.iter() {
            let available = self.model.resources.scalar(&resource.name).millis();
            count = count.min(available / size.scalar(&resource.name).millis().max(1));
        }
        Ok(count)
    }

    /// Returns the number of agents for the oldest need that the pool can meet. Later needs may fit beside it.
    fn missing_agents(&self, demand: &AgentDemand, room: u64) -> Result<u64> {
        for need in demand
            .needs
            .iter()
            .filter(|need| self.suits(need) && self.has_passed(need.since, self.settings.interval))
        {
            let each = self.tasks_per_agent(need)?;
            // A part of a gang would only cost money.
            let first_gang = need.tasks.saturating_sub(1) % u64::from(need.nodes) + 1;
            if each > 0 && first_gang <= room {
                let further = need.tasks.div_ceil(each).min(room).saturating_sub(first_gang);
                return Ok(first_gang + further - further % u64::from(need.nodes));
            }
        }
        Ok(0)
    }

    fn run_command(&self, script: &str, host: &str) -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("AGENT_HOST", host);
        let status = command.env("AGENT_ATTRIBUTES", self.model.attributes.to_string()).status()?;
        ensure!(status.success(), "'{script}' failed: {status}");
        Ok(())
    }

    fn wait_until(&self, condition: impl Fn(&[AgentSummary]) -> bool) -> Result<()> {
        let start = self.client.clock().now();
        while !condition(&self.members()?) {
            ensure!(self.client.clock().now().since(start) < self.settings.timeout.0, "--timeout has passed");
            self.pause();
        }
        Ok(())
    }

    fn grow(&self, present: &[AgentSummary], count: u64) -> Result<()> {
        println!("adding agents: {count}");
        for _ in 0..count {
            self.run_command(&self.settings.add, "")?;
        }
        let is_new = |agent: &&AgentSummary| present.iter().all(|old| old.id != agent.id);
        self.wait_until(|agents| agents.iter().filter(is_new).count() as u64 >= count)
            .context("the new agents have not registered; check their hosts and their attributes")
    }

    fn is_spare(&self, demand: &AgentDemand, id: &AgentId) -> bool {
        let idle = demand.idle.iter().find(|idle| idle.agent_id == *id);
        idle.is_some_and(|idle| idle.needed_for.is_none() && self.has_passed(idle.since, self.settings.idle))
    }

    fn remove(&self, agent: &AgentSummary) -> Result<()> {
        // A task may have started since the last request, and a drain would kill it.
        self.client.deactivate_agent(&agent.id)?;
        if !self.is_spare(&self.client.agent_demand()?, &agent.id) {
            return Ok(self.client.reactivate_agent(&agent.id)?);
        }
        self.client.drain_agent(&agent.id, None, false)?;
        let is_drained = |one: &AgentSummary| {
            one.drain_info.as_ref().is_some_and(|drain| drain.state == DrainPhase::Drained)
        };
        self.wait_until(|agents| agents.iter().filter(|one| one.id == agent.id).all(is_drained))
            .with_context(|| format!("{} has not been drained", agent.hostname))?;
        self.run_command(&self.settings.remove, &agent.hostname)?;
        // An agent that shuts down in an orderly way may have unregistered itself.
        if let Err(error) = self.client.mark_agent_gone(&agent.id) {
            ensure!(!self.client.is_agent_registered(&agent.id)?, error);
        }
        println!("removed {}", agent.hostname);
        Ok(())
    }

    fn decide(&self) -> Result<()> {
        let demand = self.client.agent_demand()?;
        let members = self.members()?;
        let missing =
            self.missing_agents(&demand, self.settings.max_agents.saturating_sub(members.len() as u64))?;
        if missing > 0 {
            return self.grow(&members, missing);
        }
        members
            .iter()
            .filter(|agent| self.is_spare(&demand, &agent.id))
            .try_for_each(|agent| self.remove(agent))
    }

    #[allow(clippy::disallowed_methods, reason = "the demand is polled, and the client has no runtime")]
    fn pause(&self) {
        std::thread::sleep(self.settings.interval.0);
    }
}

fn main() -> Result<()> {
    let settings = PoolSettings::parse();
    let cluster = Cluster::select(Selection { masters: settings.master.clone(), ..Selection::default() })?;
    let client = Client::new(cluster).with_leader_timeout(settings.timeout.0);
    let model = AgentInfo {
        attributes: settings.attributes.clone(),
        ..AgentInfo::new(String::new(), 0, settings.resources.clone())
    };
    let name = attribute_words(&model, POOL_ATTRIBUTE)
        .pop()
        .context("--attributes must name the pool, as in pool:cloud")?;
    let pool = AgentPool { settings, client, name, model };
    loop {
        pool.decide()?;
        pool.pause();
    }
}
