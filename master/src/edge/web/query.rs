//! Queries of browsers, and the search, order and paging that all lists share.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use protocol::{AgentId, FrameworkId, Role};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const DEFAULT_ROWS: usize = 50;
/// Maximum number of rows in a result, and in the map of agents, whose rows are short.
const MAX_ROWS: usize = 200;
const MAX_MAP_ROWS: usize = 1000;
/// Maximum number of words in a search. Each is compared with all rows.
const MAX_WORDS: usize = 8;

/// A request for a part of the state. Filters that are absent match everything.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WebQuery {
    pub(super) view: ViewName,
    /// ID of a task.
    pub(super) task: Option<String>,
    pub(super) agent: Option<AgentId>,
    pub(super) framework: Option<FrameworkId>,
    /// A role with its descendants.
    pub(super) role: Option<Role>,
    /// Name of a job.
    pub(super) job: Option<String>,
    /// A name of the `counts` in the result.
    pub(super) state: Option<String>,
    /// Words that a row must all contain, in any case.
    #[serde(default)]
    pub(super) search: String,
    /// Name of a column, after `-` for descending order.
    #[serde(default)]
    sort: String,
    #[serde(default)]
    offset: usize,
    limit: Option<usize>,
    /// Path and parameters for [`ViewName::Endpoint`].
    #[serde(default)]
    pub(super) path: String,
    #[serde(default)]
    pub(super) parameters: BTreeMap<String, String>,
    /// A number that makes the query differ from those of other readers, so that its first result is a new one.
    #[serde(default, rename = "nonce")]
    _nonce: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ViewName {
    History,
    Audit,
    /// The response of another endpoint of the master.
    Endpoint,
    #[serde(untagged)]
    State(StateView),
}

/// Views that are computed from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StateView {
    Summary,
    Tasks,
    Task,
    /// Resources of the selected tasks over the last hour.
    Allocation,
    /// Measured use of the selected tasks over the last hour.
    Use,
    Agents,
    AgentMap,
    Agent,
    Frameworks,
    Framework,
    Roles,
    Offers,
    Events,
}

/// Value of the column by which a list is sorted.
#[derive(Clone, Copy, Debug)]
pub(super) enum SortKey<'a> {
    Number(u64),
    Text(&'a str),
}

/// Maximum length of a search, in bytes.
const MAX_SEARCH_BYTES: usize = 512;
/// Maximum number of a row's texts that are searched.
const MAX_SEARCHED_TEXTS: usize = 128;
/// Maximum part of a row that is searched, in bytes. A long text leaves half of the rest for the texts after it.
const MAX_SEARCHED_BYTES: usize = 8 << 10;

/// The part of a list that a browser shows.
#[derive(Serialize)]
struct ListPage<R> {
    /// Number of rows on all pages.
    total: usize,
    /// Position of the first row.
    offset: usize,
    /// Number of rows in each state, without the filter for a state.
    counts: BTreeMap<&'static str, usize>,
    rows: Vec<R>,
}

/// The result of a query that has failed.
#[derive(Serialize)]
struct FailedQuery<'a> {
    error: &'a str,
    /// The HTTP status that an endpoint would have.
    status: u16,
}

impl WebQuery {
    /// Returns the reason why the query exceeds a limit.
    pub(super) fn exceeded_limit(&self) -> Option<String> {
        if self.search.split_whitespace().count() > MAX_WORDS {
            return Some(format!("A search can have at most {MAX_WORDS} words"));
        }
        if self.search.len() > MAX_SEARCH_BYTES {
            return Some(format!("A search can have at most {MAX_SEARCH_BYTES} bytes"));
        }
        let most = if self.view == ViewName::State(StateView::AgentMap) { MAX_MAP_ROWS } else { MAX_ROWS };
        let is_valid = self.limit.is_none_or(|limit| (1..=most).contains(&limit));
        (!is_valid).then(|| format!("A page can have 1 to {most} rows"))
    }

    pub(super) fn column(&self) -> &str {
        self.sort.trim_start_matches('-')
    }

    /// Reports whether each word of the search is in the first texts of a row, which a framework may have chosen.
    pub(super) fn finds<'a>(&self, texts: impl IntoIterator<Item = &'a str> + Clone) -> bool {
        self.search.split_whitespace().all(|word| {
            let is_word = |part: &[u8]| part.eq_ignore_ascii_case(word.as_bytes());
            let mut remaining = MAX_SEARCHED_BYTES;
            texts.clone().into_iter().take(MAX_SEARCHED_TEXTS).any(|text| {
                let start = &text.as_bytes()[..text.len().min(remaining / 2)];
                remaining -= start.len();
                start.windows(word.len()).any(is_word)
            })
        })
    }

    /// Returns the requested page of rows, each given with its state and key, and the number of rows in each state. Only
    /// the page itself is sorted, so that the time is linear in the number of rows.
    pub(super) fn page<'a, T, R: Serialize>(
        &self,
        rows: impl Iterator<Item = (&'static str, SortKey<'a>, T)>,
        describe: impl Fn(&T) -> R,
    ) -> Value {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut selected = Vec::new();
        for (state, key, row) in rows {
            *counts.entry(state).or_default() += 1;
            if self.state.as_ref().is_none_or(|wanted| wanted == state) {
                selected.push((key, selected.len(), row));
            }
        }
        let descends = self.sort.starts_with('-');
        let order = |one: &(SortKey<'_>, usize, T), other: &(SortKey<'_>, usize, T)| {
            let order = compare(one.0, other.0).then(one.1.cmp(&other.1));
            if descends { order.reverse() } else { order }
        };
        let total = selected.len();
        let limit = self.limit.unwrap_or(DEFAULT_ROWS);
        // A list can shrink while its last page is shown.
        let offset = self.offset.min(total.saturating_sub(1) / limit * limit);
        if offset + limit < total {
            selected.select_nth_unstable_by(offset + limit, order);
            selected.truncate(offset + limit);
        }
        if offset > 0 {
            selected.select_nth_unstable_by(offset, order);
        }
        selected[offset..].sort_unstable_by(order);
        let rows: Vec<_> = selected[offset..].iter().map(|(_, _, row)| describe(row)).collect();
        to_result(ListPage { total, offset, counts, rows })
    }
}

/// Reports whether a value passes an optional filter.
pub(super) fn passes<T: PartialEq>(filter: &Option<T>, value: &T) -> bool {
    filter.as_ref().is_none_or(|wanted| wanted == value)
}

fn compare(one: SortKey<'_>, other: SortKey<'_>) -> Ordering {
    /// Splits a text into numbers and other bytes, so that `node9` comes before `node10`.
    fn parts(text: &[u8]) -> impl Iterator<Item = (u8, usize, &[u8])> {
        text.chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit()).map(|part| {
            if part[0].is_ascii_digit() {
                (b'0', part.len(), part)
            } else {
                (part[0].to_ascii_lowercase(), 0, &part[..0])
            }
        })
    }
    match (one, other) {
        (SortKey::Number(one), SortKey::Number(other)) => one.cmp(&other),
        (SortKey::Text(one), SortKey::Text(other)) if one == other => Ordering::Equal,
        (SortKey::Text(one), SortKey::Text(other)) => {
            // Names mostly have a long common start, which needs no splitting.
            let one = one.as_bytes();
            let other = other.as_bytes();
            let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
            let start =
                one[..common].iter().rposition(|byte| !byte.is_ascii_digit()).map_or(0, |last| last + 1);
            parts(&one[start..]).cmp(parts(&other[start..]))
        }
        (SortKey::Number(_), SortKey::Text(_)) => Ordering::Less,
        (SortKey::Text(_), SortKey::Number(_)) => Ordering::Greater,
    }
}

/// Returns the result of a query that has failed.
pub(super) fn failure(status: u16, reason: &str) -> Value {
    serde_json::to_value(FailedQuery { error: reason, status }).expect("a text and a number are valid JSON")
}

/// Converts a result to the untyped form in which it is compared with the previous one.
pub(super) fn to_result(result: impl Serialize) -> Value {
    serde_json::to_value(result).unwrap_or_else(|error| failure(500, &format!("Invalid result: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_reads_a_bounded_part_of_each_row() {
        let query = |search: &str| -> WebQuery {
            serde_json::from_value(serde_json::json!({ "view": "tasks", "search": search })).unwrap()
        };
        assert!(query(&"a".repeat(MAX_SEARCH_BYTES + 1)).exceeded_limit().is_some());
        let long = format!("start{}end", "a".repeat(MAX_SEARCHED_BYTES));
        assert!(query("START other").finds([long.as_str(), "other"]));
        assert!(!query("end").finds([long.as_str()]));
    }
}
