//! The types of this crate that later releases read.

use api::usage::EndedTask;
use libactor::codec::FormatList;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    list.json::<EndedTask>("accounting: record in the outbox");
    list.json::<api::jobs::JobRow>("accounting: row of a job");
    // Existing databases keep their tables, so a changed statement needs a migration.
    let code = include_str!("schema.sql").lines().filter_map(|line| line.split("--").next());
    let words: Vec<&str> = code.flat_map(str::split_whitespace).collect();
    for statement in words.join(" ").split("CREATE ").skip(1).map(str::trim) {
        // For example, `TABLE IF NOT EXISTS jobs`.
        let start = statement.split(' ').take(5).collect::<Vec<_>>().join(" ");
        list.constant(&format!("accounting: {start}"), statement);
    }
}
