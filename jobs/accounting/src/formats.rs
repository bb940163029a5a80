//! The types of this crate that other releases read.

use api::usage::EndedTask;
use libactor::codec::FormatList;

use crate::database::RecordBatch;
use crate::service::CopyRequest;

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    list.message::<CopyRequest>("meseta.master.CopyAccounting");
    list.message::<Option<RecordBatch>>("meseta.master.CopyAccounting: reply");
    list.json::<EndedTask>("accounting: record in the outbox");
    list.json::<api::jobs::JobRow>("accounting: row of a job");
    // Older releases insert rows by position, so a table cannot even get another column. Further tables do no harm.
    let code = include_str!("schema.sql").lines().filter_map(|line| line.split("--").next());
    let words: Vec<&str> = code.flat_map(str::split_whitespace).collect();
    for statement in words.join(" ").split("CREATE ").skip(1).map(str::trim) {
        // For example, `TABLE IF NOT EXISTS jobs`.
        let start = statement.split(' ').take(5).collect::<Vec<_>>().join(" ");
        list.constant(&format!("accounting: {start}"), statement);
    }
}
