//! The flags for a job's title, and for its options in the queue.

use api::job_file::{JobFile, ValueError, Written, format_time};
use clap::Args;
use protocol::notation::Span;
use protocol::{QosName, TeamName, UnixTime};

use super::{BATCH, RESOURCES, TASK, set_optional};
use crate::exit::usage;
use crate::output::units::now;

/// A part of [`TaskFlags`](super::TaskFlags).
#[derive(Clone, Debug, Default, Args)]
pub(super) struct QueueFlags {
    /// Free text that several jobs may share; without --name, the job's name is derived from it
    #[arg(long, value_name = "TEXT", help_heading = TASK)]
    title: Option<String>,
    /// Note to show with the job
    #[arg(long, value_name = "TEXT", help_heading = TASK)]
    comment: Option<String>,
    /// Run only on hosts in one of these partitions
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = RESOURCES)]
    partition: Vec<String>,
    /// Quality of service that your site has defined; it sets the class and the limits
    #[arg(long, value_name = "NAME", help_heading = BATCH)]
    qos: Option<QosName>,
    /// Charge the job to this shared team, which gets no access to it
    #[arg(long, value_name = "TEAM", help_heading = RESOURCES)]
    account: Option<TeamName>,
    /// Give each task a whole host
    #[arg(long, help_heading = BATCH)]
    exclusive: bool,
    /// Earliest start: a delay such as 2h, or a time such as 2026-12-18T22:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_begin, help_heading = BATCH)]
    begin: Option<Written<UnixTime>>,
    /// Wait until your earlier jobs with the same title have ended
    #[arg(long, help_heading = BATCH)]
    singleton: bool,
    /// Do not run a task again after it was preempted or lost with its host
    #[arg(long, help_heading = BATCH)]
    no_requeue: bool,
    /// With --nodes, succeed as soon as rank 0 does, and stop the other ranks; for the workers of Ray or Spark
    #[arg(long, help_heading = BATCH)]
    end_with_rank_0: bool,
    /// With --nodes, wait for every rank even if the job's file sets end_with_rank_0
    #[arg(long, conflicts_with = "end_with_rank_0", help_heading = BATCH)]
    wait_all_ranks: bool,
}

fn parse_begin(text: &str) -> Result<Written<UnixTime>, ValueError> {
    let Ok(delay) = text.parse::<Written<Span>>() else { return text.parse() };
    format_time(UnixTime(((now() + delay.0.as_secs_f64()) * 1e9) as u64)).parse()
}

impl QueueFlags {
    /// Applies these flags, and the value of `--nodes`.
    pub(super) fn apply(&self, spec: &mut JobFile, nodes: Option<u32>) -> anyhow::Result<()> {
        set_optional(&mut spec.title, &self.title);
        let options = &mut spec.queue;
        set_optional(&mut options.comment, &self.comment);
        set_optional(&mut options.begin, &self.begin);
        set_optional(&mut options.qos, &self.qos);
        set_optional(&mut options.account, &self.account);
        options.exclusive |= self.exclusive;
        options.singleton |= self.singleton;
        options.no_requeue |= self.no_requeue;
        if !self.partition.is_empty() {
            options.partitions.clone_from(&self.partition);
        }
        spec.end_with_rank_0 |= self.end_with_rank_0;
        set_optional(&mut spec.nodes, &nodes);
        if self.wait_all_ranks {
            if spec.nodes.is_none() || spec.steps.is_some() {
                return Err(usage("--wait_all_ranks needs --nodes, and a command that runs on every node"));
            }
            spec.end_with_rank_0 = false;
        }
        Ok(())
    }
}
