//! Flags, values and cells that several commands for operators share.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use api::mesos::{Amounts, NumberOrText};
use clap::Args;
use client::{Client, ClientError, ClusterStatus};
use protocol::notation::Span;

use crate::connection::ConnectionArgs;
use crate::output::units::pairs;
use crate::output::{ListArgs, Listing};

/// The flags of a verb that prints a list from a cluster.
#[derive(Clone, Debug, Args)]
pub struct ViewArgs {
    #[command(flatten)]
    pub list: ListArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

impl ViewArgs {
    /// Connects to the cluster, and prints the list that `fetch` returns.
    pub fn show(
        &self,
        mut fetch: impl FnMut(&Client) -> anyhow::Result<Listing>,
    ) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        self.list.show(|| fetch(&client))
    }
}

/// Parses the value of a flag that limits a wait.
pub fn time_limit(text: &str) -> anyhow::Result<Duration> {
    let Span(duration) = text.parse()?;
    ensure!(!duration.is_zero(), "expected a duration above zero");
    Ok(duration)
}

/// Formats resources, without those whose amount is zero.
pub fn resources(amounts: &Amounts) -> String {
    pairs(amounts.0.iter().filter(|(_, amount)| **amount != NumberOrText::Number(0.0)))
}

/// Asks the masters for their status until one of them leads. After `timeout`, returns the last result.
pub fn await_leader(client: &Client, timeout: Duration) -> Result<ClusterStatus, ClientError> {
    let may_change = |status: &Result<ClusterStatus, ClientError>| match status {
        Ok(status) => status.leader().is_none(),
        Err(error) => error.is_unreachable(),
    };
    client.poll(timeout, || client.status(), may_change)
}

/// Makes a request for each item, all at the same time. Returns the results in the order of the items.
pub fn in_parallel<T: Sync, R: Send>(items: &[T], request: impl Fn(&T) -> R + Sync) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| request(item))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a request must not panic")).collect()
    })
}
