//! `GET /ui/api/watch?queries=[...]`: the results of queries and their changes, as one line of JSON each.
//!
//! ```json
//! {"query":{"view":"summary"},"value":{"tasks":{"running":7}}}
//! {"query":{"view":"summary"},"patch":[[["tasks","running"],8]]}
//! ```
//!
//! Readers with the same query and permissions share a topic, whose task computes and encodes each result once. Updates of all
//! topics take turns, with pauses in proportion to their work: many different queries slow down pages, not the master.
//!
//! The event stream of the operator API would send the whole state, and then every change, to every browser.

use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use access::RequestSlot;
use bytes::Bytes;
use libactor::http::{self, HttpRequest, HttpResponse, StatusCode, StreamSender};
use libactor::sync::lock;
use serde_json::Value;

use super::on_other_thread;
use super::query::failure;
use super::sessions::GrantKind;
use super::source::ResultSource;
use super::topics::{Topic, TopicKey, line};
use crate::edge::Api;
use crate::edge::responses::only_get;
use crate::edge::subject::subject;

/// Path of the endpoint.
pub(crate) const PATH: &str = "/ui/api/watch";

const MAX_TOPICS: usize = 2048;
/// Number of topics that members of teams cannot occupy.
const RESERVED_TOPICS: usize = 256;
/// Maximum number of queries in a stream, and their size in bytes.
const MAX_QUERIES: usize = 24;
const MAX_QUERIES_BYTES: usize = 16 << 10;
/// Maximum size of the results of all topics of a member of a team, as JSON, in bytes.
const MAX_MEMBER_RESULT_BYTES: usize = 32 << 20;
/// Time between empty lines, by which a browser detects a lost connection. Sessions are checked as often.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Pause after an update, as a multiple of its duration: a queue of updates uses a tenth of one CPU.
const PAUSE_FACTOR: u32 = 9;
const MAX_PAUSE: Duration = Duration::from_secs(1);
const QUICK_UPDATE: Duration = Duration::from_millis(20);

/// Handles requests to [`PATH`].
pub(crate) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    if let Some(rejection) = only_get(&request) {
        return rejection;
    }
    let queries = request.query.get("queries").filter(|text| text.len() <= MAX_QUERIES_BYTES);
    let queries = queries.and_then(|text| serde_json::from_slice::<Vec<Value>>(text.as_bytes()).ok());
    let Some(queries) = queries.filter(|queries| queries.len() <= MAX_QUERIES) else {
        return HttpResponse::bad_request(format!(
            "Expecting 'queries': a JSON array with at most {MAX_QUERIES} objects and {MAX_QUERIES_BYTES} bytes"
        ));
    };
    let Some(permit) = api.live.streams.try_acquire(subject(&request)) else {
        return HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, "Too many browsers are connected");
    };
    let (sender, body) = http::stream(api.node.http_limits().stream());
    let sender = Arc::new(sender);
    for query in &queries {
        let subscribed = ResultSource::new(&api, &request, query)
            .and_then(|source| subscribe(&api, query.to_string(), source, &sender));
        if let Err(failure) = subscribed
            && sender.send(line(&query.to_string(), "value", &failure)).is_err()
        {
            break;
        }
    }
    let session = request.header("authorization").filter(|login| GrantKind::of(login).is_some());
    libactor::task::spawn(supervise(api, sender, session.map(str::to_owned), permit));
    HttpResponse::of(StatusCode::OK, "application/x-ndjson", body)
        .with_header("cache-control", "no-store")
        // Otherwise nginx collects the lines.
        .with_header("x-accel-buffering", "no")
}

fn subscribe(
    api: &Arc<Api>,
    query: String,
    source: ResultSource,
    reader: &Arc<StreamSender>,
) -> Result<(), Value> {
    let mut topics = lock(&api.live.topics);
    let audience = source.audience();
    let reserved =
        if audience.as_ref().is_some_and(|reader| !reader.is_admin()) { RESERVED_TOPICS } else { 0 };
    let is_full = topics.len() + reserved >= MAX_TOPICS;
    match topics.entry(TopicKey { query, audience }) {
        Entry::Occupied(entry) => {
            let topic = entry.into_mut();
            if topic.current.clone().is_none_or(|current| reader.send(current).is_ok()) {
                topic.readers.push(reader.clone());
            }
        }
        Entry::Vacant(_) if is_full => return Err(failure(503, "Too many pages are open; try again later")),
        Entry::Vacant(entry) => {
            libactor::task::spawn(update(api.clone(), entry.key().clone(), source));
            entry.insert(Topic { readers: vec![reader.clone()], current: None });
        }
    }
    Ok(())
}

/// Sends heartbeats, and ends a stream with its term or session.
async fn supervise(api: Arc<Api>, stream: Arc<StreamSender>, session: Option<String>, _permit: RequestSlot) {
    let is_logged_in = || match (&api.web.sessions, &session) {
        (Some(sessions), Some(session)) => sessions.log_in(session, api.node.clock().now()).is_some(),
        _ => true,
    };
    loop {
        let leads = tokio::select! {
            leads = api.live.pause(api.node.clock(), HEARTBEAT) => leads,
            () = stream.closed() => return,
        };
        if !leads || !is_logged_in() || stream.send(Bytes::from_static(b"\n")).is_err() {
            return stream.finish(None);
        }
    }
}

/// Updates a topic while it has readers.
async fn update(api: Arc<Api>, key: TopicKey, source: ResultSource) {
    let live = &api.live;
    let clock = api.node.clock();
    let mut previous: Option<String> = None;
    let mut published = None;
    let mut work = Duration::ZERO;
    while live.retain(&key) {
        source.prepare(&api).await;
        if published.is_none() || published != source.version(&api) {
            // A person waits for the first result, and a slow agent must not delay other pages.
            let takes_turn = previous.is_some() && !source.is_relayed();
            let turn = if takes_turn {
                Some(live.turns[usize::from(work > QUICK_UPDATE)].lock().await)
            } else {
                None
            };
            let member_turn = match source.member().filter(|_| previous.is_none() && !source.is_relayed()) {
                Some(member) => Some(live.first_results.acquire(member.principal).await),
                None => None,
            };
            let start = clock.now();
            let version = source.version(&api);
            if let Some(result) = source.read(&api).await {
                let api = api.clone();
                let key = key.clone();
                let is_member = source.member().is_some();
                let publish = move || {
                    let max_bytes = if is_member {
                        MAX_MEMBER_RESULT_BYTES.saturating_sub(api.live.bytes_of_other_topics(&key))
                    } else {
                        usize::MAX
                    };
                    let text = result.to_string();
                    let fits = text.len() <= max_bytes;
                    let result = if fits { result } else { failure(413, TOO_LARGE) };
                    let text = if fits { text } else { result.to_string() };
                    // A tree can be fifty times as large as its text, so only the text is retained.
                    if previous.as_ref() != Some(&text) {
                        let before = previous.and_then(|text| serde_json::from_slice(text.as_bytes()).ok());
                        api.live.publish(&key, before.as_ref(), &result);
                    }
                    PublishedText { text, fits }
                };
                let outcome = on_other_thread(source.member(), publish).await;
                // The reader may close other pages, which changes no version.
                published = version.filter(|_| outcome.as_ref().is_some_and(|outcome| outcome.fits));
                previous = outcome.map(|outcome| outcome.text);
            }
            drop(member_turn);
            work = clock.now().since(start);
            if turn.is_some() {
                live.pause(api.node.clock(), (work * PAUSE_FACTOR).min(MAX_PAUSE)).await;
            }
        }
        if !live.pause(api.node.clock(), source.interval).await {
            return;
        }
    }
}

/// The JSON that the readers of a topic have received.
struct PublishedText {
    text: String,
    /// Whether it is the result, and not the failure that replaces a result above the reader's limit.
    fits: bool,
}

const TOO_LARGE: &str = "Your pages show too much at once; close some, or use the command meseta";

#[cfg(test)]
mod tests {
    use access::Subject;

    use super::super::topics::LivePages;
    use super::*;

    #[test]
    fn results_count_against_their_reader() {
        let live = LivePages::new();
        let key = |query: &str, reader: &str| TopicKey {
            query: query.to_owned(),
            audience: Some(Subject::new("framework", Some(reader))),
        };
        let result = Value::from("x".repeat(1000));
        lock(&live.topics).insert(key("1", "eve"), Topic { readers: Vec::new(), current: None });
        live.publish(&key("1", "eve"), None, &result);
        assert!(live.bytes_of_other_topics(&key("2", "eve")) > 1000);
        assert_eq!(live.bytes_of_other_topics(&key("1", "eve")), 0);
        assert_eq!(live.bytes_of_other_topics(&key("2", "bob")), 0);
    }
}
