//! The calls of accounting.

use std::time::Duration;

use api::usage::{self, EndedTaskPage, TaskCursor, UsageFilter, UsageGrouping, UsageReport};
use serde::de::DeserializeOwned;

use crate::{Client, ClientError, Request};

/// Time for a response. A report may read the records of a whole year.
const REPORT_TIMEOUT: Duration = Duration::from_secs(300);

impl Client {
    pub(crate) fn ask_accounting<T: DeserializeOwned>(&self, request: Request) -> Result<T, ClientError> {
        self.send(&request.with_timeout(REPORT_TIMEOUT))?.json()
    }

    /// Returns the sums of the ended tasks that this client may see.
    ///
    /// # Errors
    /// The code is `invalid_request` if the report would have too many rows.
    pub fn usage_report(
        &self,
        filter: &UsageFilter,
        grouping: UsageGrouping,
    ) -> Result<UsageReport, ClientError> {
        self.ask_accounting(Request::get(usage::REPORT).with_query(filter).with_query(&grouping))
    }

    /// Returns the ended tasks that this client may see, as one page.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn ended_tasks(&self, filter: &UsageFilter) -> Result<EndedTaskPage, ClientError> {
        let request = Request::get(usage::TASKS).with_query(filter);
        let page_after = |after| self.ask_accounting(request.clone().with_query(&TaskCursor { after }));
        let mut all: EndedTaskPage = page_after(None)?;
        while all.next.is_some() {
            let page = page_after(all.next)?;
            all.tasks.extend(page.tasks);
            all.warnings.extend(page.warnings);
            all.next = page.next;
        }
        all.warnings.sort();
        all.warnings.dedup();
        Ok(all)
    }
}
