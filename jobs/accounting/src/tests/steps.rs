//! The records of steps in the rows of jobs.

use api::jobs::RowFilter;
use protocol::step_history::{StepHistory, StepRecord};
use serde_json::json;

use super::{MARCH, database, everything};
use crate::database::RecordBatch;
use crate::job_rows::ArchivedRow;

#[test]
fn steps_are_listed_only_on_request_and_shorten_the_pages() {
    let (_directory, mut database) = database([]);
    let steps = StepHistory { records: vec![StepRecord::default(); 100], ..StepHistory::default() };
    let row = |number: u64| {
        let row = json!({ "number": number, "job_number": number, "team": "eve", "ended_at": MARCH, "steps": steps });
        ArchivedRow { revision: number, document: row.to_string() }
    };
    let mut batch = RecordBatch { rows: (1..=150).map(row).collect(), ..RecordBatch::default() };
    batch.coverage.complete = 150;
    database.insert(&batch).unwrap();

    let page = everything().rows(&database, &RowFilter::default()).unwrap();
    assert_eq!(page.rows.iter().filter(|row| row.steps.is_none()).count(), 150);
    let page = everything().rows(&database, &RowFilter { steps: true, ..RowFilter::default() }).unwrap();
    assert_eq!(page.rows[0].steps.as_deref(), Some(&steps));
    assert_eq!(page.next, Some(100));
    let copied = database.batch_after(0).unwrap();
    assert!(copied.coverage.complete < 150);
    assert_eq!(copied.rows[0], row(1));
}
