//! Reports copied results and output to the scheduler, which keeps the originals until then.

use api::job_file::JobId;
use api::jobs::FetchedData;
use client::Client;
use protocol::TaskId;

use crate::output::print_note;

/// Reports that this process has copied the data of some tasks of a job. A failure only leaves the originals protected.
pub(super) fn report_fetched(client: &Client, job: &JobId, data: FetchedData, tasks: &[TaskId]) {
    // The copy of somebody who may only read the job does not replace that of its owner.
    if let Err(error) = client.report_fetched(&job.exact(), data, tasks)
        && !error.is_denied()
        && !error.is_not_found()
    {
        print_note(&format!("cannot report the copy, so the hosts of '{job}' keep the original: {error}"));
    }
}
