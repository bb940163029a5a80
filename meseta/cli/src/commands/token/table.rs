//! Shows tokens as a table.

use std::time::Duration;

use protocol::UnixTime;
use protocol::notation::Span;
use serde_json::Value;

use crate::output::Listing;
use crate::output::units::{cell, date, items};

/// Units of remaining times, in seconds.
const UNITS: [u64; 4] = [24 * 3600, 3600, 60, 1];

/// Formats the tokens of a master's response.
pub fn listing(response: &Value, now: UnixTime) -> Listing {
    let mut listing = Listing::new(&["ID", "PRINCIPAL", "ROLE", "EXPIRES", "USES LEFT"], &["CREATED"]);
    for token in items(&response["tokens"]) {
        let [id, principal, role, uses] =
            ["id", "principal", "role", "remaining_uses"].map(|name| cell(&token[name]));
        let (expires, created) = (expiry(token["expires"].as_f64(), now), date(token["created"].as_f64()));
        listing.push([id, principal, role, expires, uses, created], token.clone());
    }
    listing.within(response.clone(), "tokens")
}

/// Describes the end of a token's validity, given in seconds since 1970.
fn expiry(expires: Option<f64>, now: UnixTime) -> String {
    let Some(expires) = expires else { return "never".to_owned() };
    let left = expires - now.as_secs_f64();
    if left <= 0.0 {
        return "expired".to_owned();
    }
    let left = Duration::try_from_secs_f64(left).map_or(u64::MAX, |left| left.as_secs().max(1));
    let unit = UNITS.into_iter().find(|unit| left >= *unit).unwrap_or(1);
    format!("in {}", Span(Duration::from_secs(left / unit * unit)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tokens_are_shown_as_a_table() {
        let token = |id: &str, role: &str, expires: Value, uses: Value| json!({ "id": id, "principal": "p", "role": role, "created": 1.0, "expires": expires, "remaining_uses": uses });
        let tokens = json!({ "tokens": [
            token("aaaaaaaa", "admin", Value::Null, Value::Null),
            token("bbbbbbbb", "agent", json!(100.0 + 3.0 * 3600.0 + 5.0), json!(2)),
            token("cccccccc", "viewer", json!(99.0), Value::Null),
        ]});
        let expected = "\
ID        PRINCIPAL  ROLE    EXPIRES  USES LEFT
aaaaaaaa  p          admin   never    -
bbbbbbbb  p          agent   in 3hrs  2
cccccccc  p          viewer  expired  -
";
        assert_eq!(listing(&tokens, UnixTime(100_000_000_000)).text(), expected);
    }
}
