//! Headers whose value is a list. A client may send the items in one line, separated by commas, or in several lines (RFC 9110).

use hyper::header::{GetAll, HeaderValue};

use super::HeaderMap;

/// The list-valued headers that routes or the server read.
const LIST_HEADERS: [&str; 5] =
    ["accept", "accept-encoding", "content-encoding", "if-none-match", "message-accept"];

/// Joins the lines of each list-valued header, so that no reader sees only the first one.
pub(super) fn join_lines(headers: &mut HeaderMap) {
    for name in LIST_HEADERS {
        if let Some(joined) = joined(&headers.get_all(name)) {
            headers.insert(name, joined);
        }
    }
}

/// Returns one value for several lines, or `None` if there is nothing to join.
fn joined(lines: &GetAll<'_, HeaderValue>) -> Option<HeaderValue> {
    lines.iter().nth(1)?;
    let lines: Vec<&[u8]> = lines.iter().map(HeaderValue::as_bytes).collect();
    let joined = HeaderValue::from_bytes(&lines.join(&b", "[..]));
    Some(joined.expect("valid values and commas must form a valid value"))
}

/// Returns the items of a list.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_of_lists_are_joined() {
        let mut headers = HeaderMap::new();
        for (name, value) in [("accept", "a/b"), ("host", "x"), ("accept", "c/d, e/f"), ("host", "y")] {
            headers.append(name, HeaderValue::from_static(value));
        }
        join_lines(&mut headers);
        assert_eq!(Vec::from_iter(headers.get_all("accept")), ["a/b, c/d, e/f"]);
        assert_eq!(Vec::from_iter(headers.get_all("host")), ["x", "y"]);
        assert_eq!(Vec::from_iter(items(" a,, b ,")), ["a", "b"]);
    }
}
