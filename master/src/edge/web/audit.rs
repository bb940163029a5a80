//! Reads the end of the audit log.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use serde_json::Value;

use super::query::{SortKey, WebQuery};

/// Size of the part that is shown, in bytes: about 7,000 requests.
const TAIL_BYTES: u64 = 1 << 20;

/// Returns a page of the log.
pub(super) fn read(path: &Path, query: &WebQuery) -> io::Result<Value> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    let mut tail = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut tail)?;
    let tail = String::from_utf8_lossy(&tail);
    let lines = tail.lines().filter(|line| query.finds([*line]));
    // The first and the last line can be incomplete.
    let entries: Vec<Value> = lines.filter_map(|line| serde_json::from_slice(line.as_bytes()).ok()).collect();
    let rows = entries.iter().map(|entry| {
        let state = match entry.get("status").and_then(Value::as_u64) {
            Some(401 | 403 | 429) => "denied",
            Some(400..) => "failed",
            _ => "accepted",
        };
        // Times are no integers, so they leave the order of the file.
        let key = &entry[query.column()];
        (state, key.as_str().map_or(SortKey::Number(key.as_u64().unwrap_or(0)), SortKey::Text), entry)
    });
    Ok(query.page(rows, |&entry| entry))
}
