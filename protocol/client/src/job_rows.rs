//! The lists of batch jobs, nodes and fair shares.

use api::jobs::{self, JobRow, JobRowPage, NodeList, NodeQuery, QosReport, RowFilter, RowState, ShareList};
use protocol::Ranges;

use crate::{Client, ClientError, Request};

/// Appends all pages of one source. A long list of jobs needs several requests.
fn collect_pages(
    filter: &RowFilter,
    all: &mut JobRowPage,
    fetch: impl Fn(&RowFilter) -> Result<JobRowPage, ClientError>,
) -> Result<(), ClientError> {
    let mut chunks: Vec<_> = filter.jobs.chunks(RowFilter::MAX_VALUES).collect();
    if chunks.is_empty() {
        chunks.push(&[]);
    }
    for chunk in chunks {
        let known: Ranges =
            all.rows.iter().flat_map(|row| row.numbers().iter().collect::<Vec<_>>()).collect();
        let is_new = |row: &JobRow| !known.contains(&row.numbers());
        let mut query = RowFilter { jobs: chunk.to_vec(), ..filter.clone() };
        loop {
            let page = fetch(&query)?;
            all.rows.extend(page.rows.into_iter().filter(is_new));
            all.warnings.extend(page.warnings);
            query.after = page.next;
            if query.after.is_none() {
                break;
            }
        }
    }
    Ok(())
}

impl Client {
    /// Returns the unfinished and the ended batch jobs that match a filter, in the order of their numbers.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_rows(&self, filter: &RowFilter) -> Result<JobRowPage, ClientError> {
        let mut all = JobRowPage::default();
        // A row moves from the scheduler to accounting in one write. In this order, the requests cannot both miss it.
        if RowState::UNFINISHED.into_iter().any(|state| filter.admits_state(state)) {
            collect_pages(filter, &mut all, |query| {
                self.ask_scheduler(&Request::get(jobs::ROWS).with_query(query))
            })?;
        }
        if filter.states.is_empty() || filter.states.iter().any(|state| state.has_ended()) {
            let ended = collect_pages(filter, &mut all, |query| {
                self.ask_accounting(Request::get(api::usage::JOBS).with_query(query))
            });
            match ended {
                // The token's own job has not ended, so the scheduler has listed it.
                Err(error)
                    if error.is_denied() && self.login().job_token().is_some() && !all.rows.is_empty() => {}
                result => result?,
            }
        }
        all.rows.sort_by_key(|row| row.number);
        all.warnings.sort();
        all.warnings.dedup();
        Ok(all)
    }

    /// Returns all agents in the order of their host names, with the partitions and this client's limits.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_nodes(&self) -> Result<NodeList, ClientError> {
        let mut all: NodeList = self.ask_scheduler(&Request::get(jobs::NODES))?;
        while let Some(offset) = all.next {
            let page: NodeList =
                self.ask_scheduler(&Request::get(jobs::NODES).with_query(&NodeQuery { offset }))?;
            all.nodes.extend(page.nodes);
            all.next = page.next;
        }
        all.nodes.sort_by(|one, other| one.host.cmp(&other.host));
        Ok(all)
    }

    /// Returns the qualities of service, which come with the first page of the agents.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_qos(&self) -> Result<Vec<QosReport>, ClientError> {
        let page: NodeList = self.ask_scheduler(&Request::get(jobs::NODES))?;
        Ok(page.qos)
    }

    /// Returns the fair shares of the teams and users that this client may see.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn job_shares(&self) -> Result<ShareList, ClientError> {
        self.ask_scheduler(&Request::get(jobs::SHARES))
    }
}
